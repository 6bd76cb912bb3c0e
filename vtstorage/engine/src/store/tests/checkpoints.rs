//! Tests of checkpoints: copies of the data directory taken while the store is running.

use super::*;
use crate::store::disk::read_only::ReadOnlyRocks;
use crate::store::salvage_store;
use std::sync::atomic::{AtomicU64, Ordering};

const SPANS_PER_WRITE: u64 = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checkpoint_contains_all_previously_acknowledged_writes() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(&dir.path().join("store"), &["--storage.maxHeadBytes=1MiB"]);
    let written = Arc::new(AtomicU64::new(0));
    let writing = tokio::spawn({
        let engine = engine.clone();
        let written = written.clone();
        async move {
            loop {
                let first = written.load(Ordering::Acquire);
                write(&engine, message("shop", spans(first, SPANS_PER_WRITE, 7)))
                    .await
                    .unwrap();
                written.store(first + SPANS_PER_WRITE, Ordering::Release);
            }
        }
    });
    for copy in 0..3_u64 {
        while written.load(Ordering::Acquire) < (copy + 1) * 3_000 {
            tokio::task::yield_now().await;
        }
        let acknowledged = written.load(Ordering::Acquire);
        let path = dir.path().join(format!("copy-{copy}"));
        std::fs::create_dir(&path).unwrap();
        engine.checkpoint(path.join("data")).await.unwrap();
        let reopened = open(&path, &[]);
        assert_eq!(reopened.incarnation(), engine.incarnation());
        assert_consistent(&reopened);
        let stats = reopened.stats();
        let stored = stats.rows + stats.head_rows as u64;
        assert!(stored >= acknowledged, "{stored} of {acknowledged}");
        // The checkpoint contains only complete writes, in order.
        assert_eq!(stored % SPANS_PER_WRITE, 0);
        assert_contains_exactly(&reopened.view(), spans(0, stored, 7));
    }
    writing.abort();
    let stopped = writing.await.unwrap_err();
    assert!(stopped.is_cancelled(), "{stopped}");
}

#[tokio::test]
async fn a_salvaged_checkpoint_serves_no_block_of_an_incomplete_index() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for first in [0, 300] {
        write(&engine, message("shop", spans(first, 300, 7))).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    let copy = tempfile::tempdir().unwrap();
    let data = copy.path().join("data");
    engine.checkpoint(data.clone()).await.unwrap();
    let files_of = |prefix: &str| {
        let mut files = ReadOnlyRocks::open(&data).unwrap().db.live_files().unwrap();
        files.retain(|file| file.column_family_name.starts_with(prefix));
        files
    };
    let lost = files_of("index@")[0].name.trim_start_matches('/').to_owned();
    std::fs::write(data.join(&lost), "").unwrap();
    salvage_store(&data, &[lost].into(), None).unwrap();
    assert!(files_of("day@").is_empty(), "no erasure could reach these chunks");
    let salvaged = open(copy.path(), &[]);
    assert!(salvaged.view().spans_by_day().is_empty());
    assert_eq!(salvaged.corrupt_part_count(), 1);
}

#[tokio::test]
async fn checkpoint_is_unaffected_by_later_changes() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(&dir.path().join("store"), &[]);
    write(&engine, message("shop", spans(0, 300, 7))).await.unwrap();
    engine.force_flush().await.unwrap();
    let copy = dir.path().join("copy");
    std::fs::create_dir(&copy).unwrap();
    engine.checkpoint(copy.join("data")).await.unwrap();
    assert!(
        engine.checkpoint(copy.join("data")).await.is_err(),
        "the target already exists"
    );
    write(&engine, message("shop", spans(300, 300, 7))).await.unwrap();
    engine.force_flush().await.unwrap();
    engine.force_merge().await.unwrap();
    engine.shutdown().await.unwrap();
    assert!(
        engine.checkpoint(dir.path().join("late")).await.is_err(),
        "the engine is shut down"
    );
    drop(engine);
    std::fs::remove_dir_all(dir.path().join("store")).unwrap();
    assert_contains_exactly(&open(&copy, &[]).view(), spans(0, 300, 7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checkpoint_waits_for_the_commit_lock() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(&dir.path().join("store"), &[]);
    let copying = {
        let _commit = engine.inner.blocks.lock_commit();
        let engine = engine.clone();
        let copy = dir.path().join("copy");
        let copying = tokio::spawn(async move { engine.checkpoint(copy).await });
        std::thread::sleep(std::time::Duration::from_millis(500));
        assert!(!copying.is_finished());
        copying
    };
    copying.await.unwrap().unwrap();
}
