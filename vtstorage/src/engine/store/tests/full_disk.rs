//! A disk without a free byte.

use super::Engine;
use crate::engine::store::setup::disk_space::DiskSpace;
use crate::engine::store::setup::environment::Environment;
use crate::engine::store::testing::broken::until;
use crate::engine::store::testing::*;
use crate::small_disk::SmallDisk;
use common::contract::WriteError;
use common::time::{NANOS_PER_DAY, UnixNanos};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The store does not see that its disk fills.
fn with_ample_space() -> Environment {
    let ample = DiskSpace {
        free: 1 << 40,
        total: 1 << 40,
    };
    Environment {
        disk: Arc::new(move |_| Ok(ample)),
        ..environment()
    }
}

/// Waits until spans are stored again.
async fn until_written(engine: &Engine, first: u64) {
    let end = Instant::now() + Duration::from_secs(60);
    while let Err(why) = write(engine, message("shop", spans(first, 10, 2))).await {
        assert!(Instant::now() < end, "{why}");
        engine.maintain().await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_on_a_full_disk_opens_and_answers_and_takes_spans_again_when_there_is_room() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let engine = open(&path, &[]);
    write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
    engine.maintain().await.unwrap();
    disk.fill();
    engine.maintain().await.unwrap();
    for _ in 0..3 {
        let refused = write(&engine, message("shop", spans(10, 10, 2))).await;
        assert!(matches!(refused, Err(WriteError::ReadOnly { .. })), "{refused:?}");
    }
    drop(engine);
    for _ in 0..2 {
        let engine = open(&path, &[]);
        assert_holds(&engine.view(), spans(0, 10, 2));
        drop(engine);
        disk.fill();
    }
    let engine = open(&path, &[]);
    disk.make_room();
    until_written(&engine, 10).await;
    engine.force_flush().await.unwrap();
    assert_holds(&engine.view(), spans(0, 20, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_stopped_with_ample_space_opens_although_the_disk_is_full_by_then() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let engine = Engine::open_in(config(&path, &[]), with_ample_space()).unwrap();
    write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
    drop(engine);
    disk.fill();
    assert_holds(&open(&path, &[]).view(), spans(0, 10, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_could_not_write_its_files_goes_on_or_ends() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let engine = open(&path, &[]);
    write(&engine, message("shop", spans(0, 5, 2))).await.unwrap();
    engine.force_flush().await.unwrap();
    write(&engine, message("shop", spans(5, 5, 2))).await.unwrap();
    disk.fill();
    engine.force_flush().await.unwrap_err();
    let refused = write(&engine, message("shop", spans(10, 10, 2))).await;
    assert!(matches!(refused, Err(WriteError::ReadOnly { .. })), "{refused:?}");
    assert!(!engine.has_failed());
    disk.make_room();
    let end = Instant::now() + Duration::from_secs(120);
    while !engine.has_failed() && write(&engine, message("shop", spans(10, 10, 2))).await.is_err() {
        assert!(Instant::now() < end, "it neither goes on nor ends");
        // It may be the one that finds RocksDB at its end.
        let _ = engine.maintain().await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    drop(engine);
    let engine = open(&path, &[]);
    until_written(&engine, 10).await;
    engine.force_flush().await.unwrap();
    assert_holds(&engine.view(), spans(0, 20, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_found_no_room_is_synced_and_the_store_goes_on() {
    let Some(disk) = SmallDisk::new(300) else { return };
    // The log shall meet the full disk, not be kept from it.
    let engine = Engine::open_in(config(&disk.path().join("store"), &[]), with_ample_space()).unwrap();
    disk.fill();
    let mut written = 0;
    while write(&engine, message("shop", spans(written, 1_000, 2))).await.is_ok() {
        written += 1_000;
    }
    assert!(engine.inner.rocks.is_full());
    engine.inner.rocks.sync().unwrap();
    disk.make_room();
    until_written(&engine, written).await;
    assert!(!engine.has_failed());
    assert_holds(&engine.view(), spans(0, written + 10, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_that_could_not_be_merged_on_a_full_disk_are_merged_later() {
    let Some(disk) = SmallDisk::new(300) else { return };
    // The merge shall meet the full disk, not be kept from it.
    let engine = Engine::open_in(config(&disk.path().join("store"), &[]), with_ample_space()).unwrap();
    for round in 0..7 {
        write(&engine, message("shop", spans(round * 50, 50, 5))).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    disk.fill();
    engine.force_merge().await.unwrap_err();
    disk.make_room();
    let end = Instant::now() + Duration::from_secs(120);
    while write(&engine, message("shop", spans(350, 50, 5))).await.is_err() {
        if engine.has_failed() {
            // RocksDB goes on only when it is opened anew, which forgets what has failed.
            return;
        }
        assert!(Instant::now() < end, "it neither goes on nor ends");
        engine.maintain().await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // Has it notice that there is room.
    engine.maintain().await.unwrap();
    // Eight small blocks are enough for a merge that nobody asks for.
    engine.force_flush().await.unwrap();
    until("they are one block", async || engine.stats().blocks == 1).await;
    assert_holds(&engine.view(), spans(0, 400, 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_day_that_could_not_be_made_on_a_full_disk_is_made_later() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let engine = open(&path, &[]);
    write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
    disk.fill();
    engine.force_flush().await.unwrap_err();
    disk.make_room();
    let end = Instant::now() + Duration::from_secs(60);
    // RocksDB may have made half of it, and clears that up only when it is opened anew: the process ends then.
    while engine.force_flush().await.is_err() && !engine.has_failed() {
        assert!(Instant::now() < end, "it neither goes on nor ends");
        engine.maintain().await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    drop(engine);
    let engine = open(&path, &[]);
    engine.force_flush().await.unwrap();
    assert_holds(&engine.view(), spans(0, 10, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_day_that_is_dropped_on_a_full_disk_is_gone() {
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
        let _commit = engine.inner.commit.lock();
        engine.inner.retire_partition(TODAY - 1).unwrap();
    }
    disk.fill();
    drop(view);
    // There may be no room to write down that it is gone.
    let _ = engine.inner.purge();
    assert_eq!(engine.inner.rocks.partition_families().len(), 2, "those of today");
    disk.make_room();
    drop(engine);
    let engine = open(&path, &[]);
    assert_holds(&engine.view(), spans(0, 10, 2));
    assert_sound(&engine);
}

#[tokio::test(flavor = "multi_thread")]
async fn days_that_grow_too_old_on_a_full_disk_make_room() {
    let Some(disk) = SmallDisk::new(300) else { return };
    let path = disk.path().join("store");
    let now = Arc::new(AtomicU64::new(noon().0));
    let clock = now.clone();
    let environment = Environment {
        now: Arc::new(move || UnixNanos(clock.load(Ordering::SeqCst))),
        ..environment()
    };
    let engine = Engine::open_in(config(&path, &[]), environment.clone()).unwrap();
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
    let days = || engine.view().partitions().map(|p| p.day).collect::<Vec<_>>();
    assert_eq!(
        (days(), engine.inner.rocks.partition_families().len()),
        (vec![TODAY], 2)
    );
    disk.make_room();
    drop(engine);
    let engine = Engine::open_in(config(&path, &[]), environment).unwrap();
    assert_holds(&engine.view(), spans(0, 10, 2).chain(spans(20, 10, 2)));
    assert_sound(&engine);
}
