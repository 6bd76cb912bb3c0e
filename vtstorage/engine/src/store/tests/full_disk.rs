//! Tests on a completely full disk.

use super::Engine;
use crate::store::setup::disk_space::DiskSpace;
use crate::store::setup::environment::StoreEnvironment;
use crate::store::testing::faults::wait_until;
use crate::store::testing::*;
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_plan::contract::WriteError;
use common_testing::small_disk::SmallDisk;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Returns an environment that always reports ample free space, so the store does not notice that its disk is filling.
fn with_ample_space() -> StoreEnvironment {
    let ample = DiskSpace {
        free: 1 << 40,
        total: 1 << 40,
    };
    StoreEnvironment {
        disk: Arc::new(move |_| Ok(ample)),
        ..environment()
    }
}

/// Returns an environment that reports a disk of 100 MiB with `free_mib` free, which is too small for a reserve.
fn with_small_disk(free_mib: Arc<AtomicU64>) -> StoreEnvironment {
    let space = move || DiskSpace {
        free: free_mib.load(Ordering::SeqCst) << 20,
        total: 100 << 20,
    };
    StoreEnvironment {
        disk: Arc::new(move |_| Ok(space())),
        ..environment()
    }
}

/// Retries a write until it succeeds.
async fn write_until_accepted(engine: &Engine, first: u64) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while let Err(error) = write(engine, message("shop", spans(first, 10, 2))).await {
        assert!(Instant::now() < deadline, "{error}");
        engine.maintain().await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn store_on_full_disk_opens_serves_reads_and_resumes_writes_when_space_is_freed() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let engine = open(&path, &[]);
    write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
    engine.maintain().await.unwrap();
    disk.fill();
    engine.maintain().await.unwrap();
    for _ in 0..3 {
        let rejected = write(&engine, message("shop", spans(10, 10, 2))).await;
        assert!(matches!(rejected, Err(WriteError::ReadOnly { .. })), "{rejected:?}");
    }
    drop(engine);
    for _ in 0..2 {
        let engine = open(&path, &[]);
        assert_contains_exactly(&engine.view(), spans(0, 10, 2));
        drop(engine);
        disk.fill();
    }
    let engine = open(&path, &[]);
    disk.free_space();
    write_until_accepted(&engine, 10).await;
    engine.force_flush().await.unwrap();
    assert_contains_exactly(&engine.view(), spans(0, 20, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn store_opens_if_the_disk_filled_while_it_was_stopped() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let engine = Engine::open_with_environment(config(&path, &[]), with_ample_space()).unwrap();
    write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
    drop(engine);
    disk.fill();
    assert_contains_exactly(&open(&path, &[]).view(), spans(0, 10, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn store_resumes_or_fails_after_a_flush_on_a_full_disk() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let engine = open(&path, &[]);
    write(&engine, message("shop", spans(0, 5, 2))).await.unwrap();
    engine.force_flush().await.unwrap();
    write(&engine, message("shop", spans(5, 5, 2))).await.unwrap();
    disk.fill();
    engine.force_flush().await.unwrap_err();
    let rejected = write(&engine, message("shop", spans(10, 10, 2))).await;
    assert!(matches!(rejected, Err(WriteError::ReadOnly { .. })), "{rejected:?}");
    assert!(!engine.has_failed());
    disk.free_space();
    let deadline = Instant::now() + Duration::from_secs(120);
    while !engine.has_failed() && write(&engine, message("shop", spans(10, 10, 2))).await.is_err() {
        assert!(Instant::now() < deadline, "the store neither resumed nor failed");
        // This call may be the one that detects RocksDB's permanent failure.
        let _ = engine.maintain().await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    drop(engine);
    let engine = open(&path, &[]);
    write_until_accepted(&engine, 10).await;
    engine.force_flush().await.unwrap();
    assert_contains_exactly(&engine.view(), spans(0, 20, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn wal_can_be_synced_and_store_resumes_after_running_out_of_space() {
    let Some(disk) = SmallDisk::new(300) else { return };
    // The WAL write must hit the full disk instead of being rejected beforehand.
    let engine = Engine::open_with_environment(config(&disk.path().join("store"), &[]), with_ample_space()).unwrap();
    disk.fill();
    let mut written = 0;
    while write(&engine, message("shop", spans(written, 1_000, 2))).await.is_ok() {
        written += 1_000;
    }
    assert!(engine.inner.rocks.is_full());
    engine.inner.rocks.sync().unwrap();
    disk.free_space();
    write_until_accepted(&engine, written).await;
    assert!(!engine.has_failed());
    assert_contains_exactly(&engine.view(), spans(0, written + 10, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn store_is_reopened_below_the_floor_if_it_can_start_again() {
    let Some(disk) = SmallDisk::new(40) else { return };
    let path = disk.path().join("store");
    let free_mib = Arc::new(AtomicU64::new(90));
    let engine = Engine::open_with_environment(config(&path, &[]), with_small_disk(free_mib.clone())).unwrap();
    disk.fill();
    let mut written = 0;
    while write(&engine, message("shop", spans(written, 1_000, 2))).await.is_ok() {
        written += 1_000;
    }
    assert!(engine.inner.rocks.is_full());

    free_mib.store(1, Ordering::SeqCst);
    engine.inner.disk.check_space().unwrap();
    assert!(!engine.inner.rocks.expire_resume_deadline());

    free_mib.store(6, Ordering::SeqCst);
    wait_until("the store must be reopened", async || {
        engine.inner.disk.check_space().unwrap();
        engine.inner.rocks.expire_resume_deadline();
        engine.has_failed()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_that_has_not_helped_is_repeated_later() {
    let directory = tempfile::tempdir().unwrap();
    let free_mib = Arc::new(AtomicU64::new(0));
    let environment = with_small_disk(free_mib.clone());
    let engine = Engine::open_with_environment(config(directory.path(), &[]), environment).unwrap();
    let timeout = |free: u64| {
        engine
            .inner
            .disk
            .resume_timeout(free, 20 << 20)
            .map(|timeout| timeout.as_secs())
    };
    assert_eq!(timeout(6 << 20), Some(900));
    free_mib.store(90, Ordering::SeqCst);
    engine.inner.disk.check_space().unwrap();
    assert_eq!([1 << 20, 6 << 20, 20 << 20].map(timeout), [None, Some(120), Some(30)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn merge_that_failed_on_a_full_disk_is_retried() {
    let Some(disk) = SmallDisk::new(300) else { return };
    // The merge must hit the full disk instead of being skipped.
    let engine = Engine::open_with_environment(config(&disk.path().join("store"), &[]), with_ample_space()).unwrap();
    for round in 0..7 {
        write(&engine, message("shop", spans(round * 50, 50, 5))).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    disk.fill();
    engine.force_merge().await.unwrap_err();
    disk.free_space();
    let deadline = Instant::now() + Duration::from_secs(120);
    while write(&engine, message("shop", spans(350, 50, 5))).await.is_err() {
        if engine.has_failed() {
            // RocksDB only continues after it is reopened, which also resets the record of failed merges.
            return;
        }
        assert!(Instant::now() < deadline, "the store neither resumed nor failed");
        engine.maintain().await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // Let the store notice the free space.
    engine.maintain().await.unwrap();
    // Eight small blocks are enough to trigger a background merge.
    engine.force_flush().await.unwrap();
    wait_until("the blocks are merged", async || engine.stats().blocks == 1).await;
    assert_contains_exactly(&engine.view(), spans(0, 400, 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_creation_that_failed_on_a_full_disk_is_retried() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let engine = open(&path, &[]);
    write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
    disk.fill();
    engine.force_flush().await.unwrap_err();
    disk.free_space();
    let deadline = Instant::now() + Duration::from_secs(60);
    // RocksDB may have partly created the partition, and cleans that up only when reopened. In that case the process
    // exits.
    while engine.force_flush().await.is_err() && !engine.has_failed() {
        assert!(Instant::now() < deadline, "the store neither resumed nor failed");
        engine.maintain().await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    drop(engine);
    let engine = open(&path, &[]);
    engine.force_flush().await.unwrap();
    assert_contains_exactly(&engine.view(), spans(0, 10, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_dropped_on_a_full_disk_stays_dropped() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let engine = open(&path, &[]);
    let yesterday = spans(10, 10, 2).map(|mut span| {
        span.start.0 -= NANOS_PER_DAY;
        span
    });
    write(&engine, message("shop", spans(0, 10, 2).chain(yesterday)))
        .await
        .unwrap();
    engine.force_flush().await.unwrap();
    let view = engine.view();
    {
        let _commit = engine.inner.blocks.lock_commit();
        engine.inner.blocks.retire_partitions(&[TODAY - 1]).unwrap();
    }
    disk.fill();
    drop(view);
    // There may be no space to record the drop.
    let _ = engine.inner.blocks.purge();
    wait_for_purge(&engine);
    assert_eq!(
        engine.inner.rocks.partition_families().len(),
        2,
        "only today's column families exist"
    );
    disk.free_space();
    drop(engine);
    let engine = open(&path, &[]);
    assert_contains_exactly(&engine.view(), spans(0, 10, 2));
    assert_consistent(&engine);
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_partitions_are_deleted_on_a_full_disk() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let now = Arc::new(AtomicU64::new(noon().0));
    let clock = now.clone();
    let environment = StoreEnvironment {
        now: Arc::new(move || UnixNanos(clock.load(Ordering::SeqCst))),
        ..environment()
    };
    let engine = Engine::open_with_environment(config(&path, &[]), environment.clone()).unwrap();
    let old = spans(10, 10, 2).map(|mut span| {
        span.start.0 -= 6 * NANOS_PER_DAY;
        span
    });
    write(&engine, message("shop", spans(0, 10, 2).chain(old)))
        .await
        .unwrap();
    engine.force_flush().await.unwrap();
    engine.maintain().await.unwrap();
    write(&engine, message("shop", spans(20, 10, 2))).await.unwrap();
    disk.fill();
    engine.force_flush().await.unwrap_err();
    for _ in 0..3 {
        now.fetch_add(NANOS_PER_DAY, Ordering::SeqCst);
        engine.maintain().await.unwrap();
    }
    wait_for_purge(&engine);
    let days = || engine.view().partitions().map(|p| p.day).collect::<Vec<_>>();
    assert_eq!(
        (days(), engine.inner.rocks.partition_families().len()),
        (vec![TODAY], 2)
    );
    disk.free_space();
    drop(engine);
    let engine = Engine::open_with_environment(config(&path, &[]), environment).unwrap();
    assert_contains_exactly(&engine.view(), spans(0, 10, 2).chain(spans(20, 10, 2)));
    assert_consistent(&engine);
}
