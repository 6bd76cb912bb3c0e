//! The contract suite on the storage engine, on its heads, on its blocks and on merged blocks, and the engine against
//! the in-memory reference implementation.

use crate::engine;
use tests::contract_suite::{self, Mode, Store};
use tests::effort;

/// A store in a new directory. Settling flushes its heads, and merges its blocks where `merges` says so.
async fn store(merges: bool) -> Store {
    let directory = tempfile::tempdir().expect("a directory");
    let engine = engine(directory.path(), &[]);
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
    Store::new(engine.clone(), engine).settle_with(settle).keep(directory)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn engine_keeps_the_contract() {
    contract_suite::run(|| store(false)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn engine_keeps_the_contract_when_it_merges() {
    // Only where there are several blocks do merges make a difference.
    let modes = effort::<&[Mode]>(&[Mode::BlockPerWrite], &[Mode::BlockPerWrite, Mode::Mixed]);
    contract_suite::run_in(modes, || store(true)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn engine_agrees_with_the_memory_store() {
    contract_suite::differential(|| store(false), 1_000, effort(1, 8)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn engine_agrees_with_the_memory_store_when_it_merges() {
    contract_suite::differential(|| store(true), 2_001, effort(1, 8)).await;
}
