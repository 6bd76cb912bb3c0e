//! Tests of recovery from a corrupt WAL: truncated by a host crash, or with a flipped bit.

use super::Engine;
use crate::store::disk::families;
use crate::store::disk::partition::PartitionState;
use crate::store::disk::partitions::put_state;
use crate::store::setup::environment::StoreEnvironment;
use crate::store::testing::faults::{
    WRITE_COUNT, all_written_spans, family_file, killed_store_dir, populate_store, rocksdb_log_files, write_sync_marker,
};
use crate::store::testing::*;
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use std::fs::OpenOptions;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

fn reports_missing_data(engine: &Engine) -> bool {
    engine.has_corruption_in(TimeRange::ALL, None)
}

/// Opens the store as if the host had been rebooted.
fn open_after_reboot(dir: &Path, flags: &[&str]) -> Arc<Engine> {
    let environment = StoreEnvironment {
        boot_id: "another".into(),
        ..environment()
    };
    Engine::open_with_environment(config(dir, flags), environment).unwrap()
}

#[tokio::test]
async fn killed_process_loses_nothing() {
    let dir = killed_store_dir(&[]).await;
    let engine = open(dir.path(), &[]);
    assert_contains_exactly(&engine.view(), all_written_spans());
    assert!(!reports_missing_data(&engine) && engine.corrupt_parts().is_empty());
}

#[tokio::test]
async fn bit_flip_in_the_log_loses_only_affected_records() {
    let dir = killed_store_dir(&[]).await;
    for eighth in 1..8 {
        let copied = tempfile::tempdir().unwrap();
        copy_dir(dir.path(), copied.path());
        let log = rocksdb_log_files(copied.path()).pop().unwrap();
        let length = log.metadata().unwrap().len();
        flip_bit(&log, length * eighth / 8, eighth);
        let engine = open(copied.path(), &[]);
        let recovered = counts(&engine.view());
        let total = all_written_spans().count();
        assert!(
            recovered.len() < total && recovered.len() > total / 2,
            "{} of {total} are left",
            recovered.len()
        );
        assert!(reports_missing_data(&engine), "the loss must be detected");
        let day_before = UnixNanos(noon().0 - 2 * NANOS_PER_DAY);
        assert!(!engine.has_corruption_in(TimeRange::new(day_before, day_before), None));
        drop(engine);
        assert!(
            reports_missing_data(&open(copied.path(), &[])),
            "the loss must be remembered after a restart"
        );
    }
}

#[tokio::test]
async fn store_opens_despite_bit_flip_in_an_older_log() {
    let dir = tempfile::tempdir().unwrap();
    let crash_image = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for part in 0..WRITE_COUNT {
        write(&engine, message("shop", spans(part * 20, 20, 5))).await.unwrap();
        if part == WRITE_COUNT / 2 {
            // RocksDB keeps the previous log file for the other column families.
            engine.inner.rocks.flush(&[families::WAL]).unwrap();
        }
    }
    write_sync_marker(&engine);
    copy_dir(dir.path(), crash_image.path());
    let logs = rocksdb_log_files(crash_image.path());
    assert!(logs.len() > 1);
    flip_bit(&logs[0], logs[0].metadata().unwrap().len() / 2, 3);
    let engine = open(crash_image.path(), &[]);
    assert_contains_exactly(&engine.view(), all_written_spans());
    assert!(reports_missing_data(&engine), "a loss cannot be ruled out");
    engine.accept_wal_loss();
    assert!(!reports_missing_data(&engine));
    drop(engine);
    let engine = open(crash_image.path(), &[]);
    engine.accept_wal_loss();
    assert_eq!(engine.standalone_state().losses.events.len(), 1);
}

#[tokio::test]
async fn truncated_log_is_detected() {
    let dir = killed_store_dir(&[]).await;
    let log = rocksdb_log_files(dir.path()).pop().unwrap();
    let length = log.metadata().unwrap().len();
    let file = OpenOptions::new().write(true).open(&log).unwrap();
    file.set_len(length - length / 4).unwrap();
    let engine = open(dir.path(), &[]);
    assert!(counts(&engine.view()).len() > all_written_spans().count() / 2);
    let corrupt_parts = engine.corrupt_parts();
    assert!(
        matches!(corrupt_parts.as_slice(), [part] if part.received_between.is_some()),
        "{corrupt_parts:?}"
    );
    assert!(reports_missing_data(&engine));
}

#[tokio::test]
async fn truncation_after_clean_shutdown_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for part in 0..WRITE_COUNT {
        write(&engine, message("shop", spans(part * 20, 20, 5))).await.unwrap();
    }
    engine.shutdown().await.unwrap();
    drop(engine);
    let log = rocksdb_log_files(dir.path()).pop().unwrap();
    let length = log.metadata().unwrap().len();
    let file = OpenOptions::new().write(true).open(&log).unwrap();
    file.set_len(length - length / 4).unwrap();
    let engine = open(dir.path(), &[]);
    assert!(counts(&engine.view()).len() < all_written_spans().count());
    assert!(reports_missing_data(&engine));
}

#[tokio::test]
async fn corrupt_wal_table_file_loses_only_affected_records() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for part in 0..WRITE_COUNT {
        write(&engine, message("shop", spans(part * 20, 20, 5))).await.unwrap();
    }
    engine.inner.rocks.flush(&[families::WAL]).unwrap();
    let path = family_file(&engine, families::WAL);
    engine.shutdown().await.unwrap();
    drop(engine);
    flip_bit(&path, 100, 1);
    let engine = open(dir.path(), &[]);
    let recovered = counts(&engine.view()).len();
    let total = all_written_spans().count();
    assert!(
        recovered < total && recovered > total / 2,
        "{recovered} of {total} are left"
    );
    assert!(reports_missing_data(&engine));
    assert_eq!(engine.inner.context.counters.log_losses.get(), 1);
    // This makes RocksDB compact the WAL column family.
    engine.force_flush().await.unwrap();
    write(&engine, message("shop", spans(5_000, 10, 2))).await.unwrap();
    assert!(!engine.has_failed());
    drop(engine);
    assert_eq!(counts(&open(dir.path(), &[]).view()).len(), recovered + 10);
}

#[tokio::test]
async fn store_opens_despite_corrupt_request_ids() {
    let dir = tempfile::tempdir().unwrap();
    populate_store(dir.path()).await;
    let engine = open(dir.path(), &[]);
    // Compact into a single file, which RocksDB will not replace.
    engine.inner.rocks.reclaim(families::SEEN).unwrap();
    let path = family_file(&engine, families::SEEN);
    engine.shutdown().await.unwrap();
    drop(engine);
    flip_bit(&path, 20, 1);
    for _ in 0..2 {
        let engine = open(dir.path(), &[]);
        assert_eq!(counts(&engine.view()).len(), 2_000);
        assert!(!reports_missing_data(&engine));
        engine.force_flush().await.unwrap();
    }
}

#[tokio::test]
async fn unreadable_first_sync_marker_reports_loss_since_the_log_was_created() {
    let dir = killed_store_dir(&[]).await;
    let copied_at = UnixNanos::now();
    flip_bit(&rocksdb_log_files(dir.path())[0], 20, 1);
    tokio::time::sleep(Duration::from_millis(100)).await;
    let corrupt_parts = open(dir.path(), &["--storage.flushInterval=1ms"]).corrupt_parts();
    let since = corrupt_parts
        .iter()
        .filter_map(|part| part.received_between)
        .map(|arrival_range| arrival_range.0)
        .min();
    assert!(since.is_some_and(|since| since <= copied_at.0), "{corrupt_parts:?}");
}

#[tokio::test]
async fn emptied_log_does_not_lose_a_partition() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    write(&engine, message("shop", spans(0, 10, 2))).await.unwrap();
    engine.force_flush().await.unwrap();
    // The partition's data is in files, but its transition to `Live` is only in the log.
    let rocks = &engine.inner.rocks;
    put_state(rocks, &[TODAY], PartitionState::Creating).unwrap();
    rocks.flush(&[families::META]).unwrap();
    put_state(rocks, &[TODAY], PartitionState::Live).unwrap();
    engine.shutdown().await.unwrap();
    drop(engine);
    for log in rocksdb_log_files(dir.path()) {
        std::fs::write(log, []).unwrap();
    }
    let engine = open(dir.path(), &[]);
    assert_contains_exactly(&engine.view(), spans(0, 10, 2));
    assert!(reports_missing_data(&engine));
}

#[tokio::test]
async fn possibly_unsynced_writes_count_as_lost_after_a_host_crash() {
    for (sync, is_lost) in [("interval", true), ("off", true), ("always", false)] {
        let flag = format!("--storage.walSync={sync}");
        let flags = [flag.as_str()];
        let dir = killed_store_dir(&flags).await;
        let engine = open_after_reboot(dir.path(), &flags);
        assert_contains_exactly(&engine.view(), all_written_spans());
        assert_eq!(reports_missing_data(&engine), is_lost, "{sync}");
        engine.accept_wal_loss();
        engine.shutdown().await.unwrap();
        drop(engine);
        assert!(
            !reports_missing_data(&open(dir.path(), &flags)),
            "a clean restart loses nothing"
        );
    }
}
