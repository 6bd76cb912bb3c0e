//! Runs the contract suite on the storage engine, with spans in heads, in blocks and in merged blocks. Also compares
//! the engine with the in-memory reference implementation.

use crate::open_engine;
use tests::contract_suite::{self, FlushMode, StoreUnderTest};
use tests::short_or_long;

/// Opens a store in a new directory. Settling flushes its heads, and merges its blocks if `merges` is true.
async fn store(merges: bool) -> StoreUnderTest {
    store_with_flags(merges, &[]).await
}

async fn store_with_flags(merges: bool, flags: &[&str]) -> StoreUnderTest {
    let directory = tempfile::tempdir().expect("a directory");
    let engine = open_engine(directory.path(), flags);
    let settled = engine.clone();
    let settle = move || {
        let engine = settled.clone();
        async move {
            engine.force_flush().await.expect("a flush");
            if merges {
                engine.force_merge().await.expect("a merge");
            }
        }
    };
    StoreUnderTest::new(engine.clone(), engine)
        .with_flush(settle)
        .keep_alive(directory)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn engine_keeps_the_contract() {
    contract_suite::run(|| store(false)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn engine_keeps_the_contract_when_it_merges() {
    // Merges only matter in the modes that produce several blocks.
    let modes = short_or_long::<&[FlushMode]>(
        &[FlushMode::BlockPerWrite],
        &[FlushMode::BlockPerWrite, FlushMode::Mixed],
    );
    contract_suite::run_in(modes, || store(true)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn engine_agrees_with_the_memory_store() {
    contract_suite::differential(|| store(false), 1_000, short_or_long(1, 8)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn engine_agrees_with_the_memory_store_when_it_merges() {
    contract_suite::differential(|| store(true), 2_001, short_or_long(1, 8)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn engine_keeps_the_contract_with_tiny_blocks_and_thresholds() {
    let flags = [
        "--storage.maxTraceDuration=1ms",
        "--storage.maxColumnsPerBlock=2",
        "--storage.pageCacheBytes=64KiB",
        "--storage.headerCacheBytes=64KiB",
    ];
    contract_suite::run_in(&[FlushMode::TinyBlocks], || store_with_flags(false, &flags)).await;
}
