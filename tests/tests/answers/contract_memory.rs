//! Runs the contract suite on the in-memory reference implementation.

use common_memory_store::MemoryStore;
use std::sync::Arc;
use tests::contract_suite::{self, StoreUnderTest};

async fn store() -> StoreUnderTest {
    let memory = Arc::new(MemoryStore::new());
    StoreUnderTest::new(memory.clone(), memory)
}

#[tokio::test]
async fn memory_store_keeps_the_contract() {
    contract_suite::run(store).await;
}

#[tokio::test]
async fn memory_store_agrees_with_itself() {
    contract_suite::differential(store, 1, 3).await;
}
