//! Tests that rewrites need little disk space, check it first, and return it as they go.

use super::Engine;
use crate::store::disk::keys;
use crate::store::disk::partition::Partition;
use crate::store::reclaim::Urgency;
use crate::store::rewrite::{BlockEdit, DiscardCursor, DiscardStep};
use crate::store::setup::disk_space::DiskSpace;
use crate::store::setup::environment::StoreEnvironment;
use crate::store::setup::failpoint::{Failpoint, FailpointConfig};
use crate::store::testing::*;
use common_cluster::{Extent, Slot};
use rocksdb::WriteBatch;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tempfile::TempDir;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};
use vtstorage_format::rows::RowSet;

/// Enough for a block to be larger than the smallest step.
const BLOCK_SPANS: u64 = 1_200;
const SLOTS: u16 = 16;
const MOVED_SLOTS: u16 = 4;
const DISK_BYTES: u64 = 1 << 30;
/// Less than the default minimum, so the store rejects writes.
const NEARLY_FULL: u64 = 5 << 20;

/// A store with one partition, in which each block has a file of its own, like a full block.
struct TestStore {
    engine: Arc<Engine>,
    free_bytes: Arc<AtomicU64>,
    dir: TempDir,
}

impl TestStore {
    async fn new(blocks: u64) -> Self {
        Self::with_failpoints(blocks, FailpointConfig::default()).await
    }

    async fn with_failpoints(blocks: u64, failpoints: FailpointConfig) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let free_bytes = Arc::new(AtomicU64::new(DISK_BYTES));
        let free = free_bytes.clone();
        let environment = StoreEnvironment {
            disk: Arc::new(move |_| {
                Ok(DiskSpace {
                    free: free.load(Ordering::Relaxed),
                    total: DISK_BYTES,
                })
            }),
            min_unlogged_block_bytes: 0,
            failpoints,
            ..environment()
        };
        let engine = open_with(&dir.path().join("store"), &[], environment);
        // Only the test's own calls check the disk and compact.
        engine.inner.reclaimer.stop();
        engine.inner.maintenance_signal.stop();
        for block in 0..blocks {
            write(&engine, message("shop", spans(block * BLOCK_SPANS, BLOCK_SPANS, 10)))
                .await
                .unwrap();
            engine.force_flush().await.unwrap();
        }
        Self {
            engine,
            free_bytes,
            dir,
        }
    }

    fn set_free_bytes(&self, bytes: u64) {
        self.free_bytes.store(bytes, Ordering::Relaxed);
        self.engine.inner.disk.check_space().unwrap();
    }
}

fn moved_extent() -> Extent {
    Extent::for_slots(SLOTS, (0..MOVED_SLOTS).map(Slot).collect())
}

fn kept_spans(blocks: u64) -> impl Iterator<Item = TestSpan> {
    spans(0, blocks * BLOCK_SPANS, 10)
        .filter(|span| Slot::for_hash(trace_id(span.trace).hash(), SLOTS).0 >= MOVED_SLOTS)
}

fn step_from(from: DiscardCursor) -> DiscardStep {
    DiscardStep {
        extent: moved_extent(),
        from,
        min_garbage_percent: 0,
    }
}

/// Discards the moved slots step by step, and returns the peak size of the chunk files.
async fn discard_in_steps(engine: &Engine) -> Result<u64, StorageError> {
    let mut peak = 0;
    let mut next = Some(DiscardCursor::default());
    while let Some(from) = next {
        let progress = engine.discard_step(step_from(from)).await?;
        if let Some(error) = progress.error {
            return Err(error);
        }
        peak = peak.max(engine.stats().chunk_bytes);
        engine.reclaim_space().await?;
        next = progress.next;
    }
    Ok(peak)
}

fn chunk_files(engine: &Engine) -> BTreeSet<String> {
    let groups = engine.inner.rocks.chunk_file_groups().unwrap().into_values().flatten();
    groups.flat_map(|group| group.file_names).collect()
}

fn first_block(engine: &Engine) -> Arc<StoredBlock> {
    engine.view().blocks().next().unwrap().clone()
}

fn remove_first_row(block: &StoredBlock) -> BlockEdit {
    BlockEdit::remove_rows(RowSet::from_range(block.summary.rows, 0..1))
}

#[tokio::test]
async fn discard_returns_space_block_by_block_on_a_disk_that_rejects_writes() {
    let store = TestStore::new(7).await;
    store.set_free_bytes(NEARLY_FULL);
    assert!(store.engine.is_read_only());
    let before = store.engine.stats().chunk_bytes;
    let peak = discard_in_steps(&store.engine).await.unwrap();
    let after = store.engine.stats().chunk_bytes;
    assert!(peak <= before * 115 / 100, "{before} grew to {peak}");
    assert!(after <= before * 85 / 100, "{before} shrank to {after}");
    assert_contains_exactly(&store.engine.view(), kept_spans(7));
    assert_consistent(&store.engine);
}

#[tokio::test]
async fn rewrite_of_an_old_block_leaves_the_other_files_alone() {
    let store = TestStore::new(6).await;
    let engine = &store.engine;
    let before = chunk_files(engine);
    let filter = |block: &StoredBlock| Ok(Some(remove_first_row(block)));
    engine
        .inner
        .rewriter
        .rewrite(first_block(engine), None, filter)
        .unwrap();
    engine.reclaim_space().await.unwrap();
    let after = chunk_files(engine);
    assert_eq!((after.len(), after.intersection(&before).count()), (6, 5));
}

#[tokio::test]
async fn rewrites_and_merges_wait_for_space() {
    let store = TestStore::new(2).await;
    let before = chunk_files(&store.engine);
    store.set_free_bytes(512 << 10);
    let error = discard_in_steps(&store.engine).await.unwrap_err();
    assert!(matches!(error, StorageError::NoSpaceToRewrite(_)), "{error}");

    // The store accepts writes, but has nothing to spare.
    store.set_free_bytes(16 << 20);
    assert!(!store.engine.is_read_only());
    let error = store.engine.force_merge().await.unwrap_err();
    assert!(matches!(error, StorageError::NoSpaceToMerge), "{error}");
    assert_eq!(chunk_files(&store.engine), before);

    store.set_free_bytes(DISK_BYTES);
    store.engine.force_merge().await.unwrap();
    discard_in_steps(&store.engine).await.unwrap();
    assert_contains_exactly(&store.engine.view(), kept_spans(2));
}

#[tokio::test]
async fn discard_on_a_completely_full_disk_uses_the_reserve() {
    let TestStore { engine, dir, .. } = TestStore::new(2).await;
    drop(engine);
    let path = dir.path().join("store");
    let reserve_bytes: u64 = 32 << 20;
    let reserve = std::fs::File::create(path.join("reserve")).unwrap();
    reserve.set_len(reserve_bytes).unwrap();
    let environment = StoreEnvironment {
        disk: Arc::new(move |_| {
            Ok(DiskSpace {
                free: reserve_bytes - reserve.metadata().unwrap().len(),
                total: DISK_BYTES,
            })
        }),
        ..environment()
    };
    let engine = open_with(&path, &[], environment);
    assert!(engine.is_read_only());
    discard_in_steps(&engine).await.unwrap();
    assert_contains_exactly(&engine.view(), kept_spans(2));
}

#[tokio::test]
async fn discard_on_a_nearly_full_disk_waits_until_a_snapshot_is_deleted() {
    let store = TestStore::new(1).await;
    let snapshot = store.dir.path().join("snapshot");
    store.engine.checkpoint(snapshot.clone()).await.unwrap();
    store.set_free_bytes(NEARLY_FULL);
    let error = discard_in_steps(&store.engine).await.unwrap_err();
    assert!(error.to_string().contains("snapshot"), "{error}");
    std::fs::remove_dir_all(snapshot).unwrap();
    discard_in_steps(&store.engine).await.unwrap();
    assert_contains_exactly(&store.engine.view(), kept_spans(1));
}

#[tokio::test]
async fn source_of_a_transfer_waits_for_a_snapshot_on_a_disk_that_is_80_percent_full() {
    let store = TestStore::new(1).await;
    let engine = &store.engine;
    let snapshot = store.dir.path().join("snapshot");
    engine.checkpoint(snapshot.clone()).await.unwrap();
    store.set_free_bytes(DISK_BYTES / 5);
    engine.inner.disk.set_store_bytes(DISK_BYTES * 4 / 5);
    let before = chunk_files(engine);
    let error = discard_in_steps(engine).await.unwrap_err();
    assert!(error.to_string().contains("snapshot"), "{error}");
    assert_eq!(chunk_files(engine), before);

    std::fs::remove_dir_all(snapshot).unwrap();
    discard_in_steps(engine).await.unwrap();
    assert_contains_exactly(&engine.view(), kept_spans(1));
}

#[tokio::test]
async fn step_ends_when_a_view_pins_replaced_blocks() {
    let store = TestStore::new(2).await;
    let engine = &store.engine;
    let before = engine.stats().chunk_bytes;
    let view = engine.view();
    engine.discard_step(step_from(DiscardCursor::default())).await.unwrap();
    assert_eq!(engine.inner.blocks.retired_block_bytes().len(), 1);
    assert!(engine.inner.reclaimer.is_blocked_by_readers());
    engine.inner.reclaimer.reclaim().unwrap();
    assert_contains_exactly(&view, spans(0, 2 * BLOCK_SPANS, 10));
    drop(view);
    engine.reclaim_space().await.unwrap();
    assert!(engine.stats().chunk_bytes < before);
}

#[tokio::test]
async fn step_skips_blocks_with_little_garbage() {
    let store = TestStore::new(1).await;
    for (min_garbage_percent, is_rewritten) in [(50, false), (10, true)] {
        let step = DiscardStep {
            min_garbage_percent,
            ..step_from(DiscardCursor::default())
        };
        let progress = store.engine.discard_step(step).await.unwrap();
        assert_eq!(progress.dropped_spans > 0, is_rewritten);
    }
}

#[tokio::test]
async fn space_is_returned_after_a_crash_in_the_middle_of_a_pass() {
    for point in [
        Failpoint::MergeChunks,
        Failpoint::MergeCommitted,
        Failpoint::MergeDelete,
    ] {
        let TestStore { engine, dir, .. } = TestStore::with_failpoints(2, FailpointConfig::failing(point, 2)).await;
        let before = engine.stats().chunk_bytes;
        discard_in_steps(&engine).await.unwrap_err();
        drop(engine);
        let engine = open(&dir.path().join("store"), &[]);
        discard_in_steps(&engine).await.unwrap();
        engine.force_flush().await.unwrap();
        engine.inner.reclaimer.reclaim().unwrap();
        assert!(engine.stats().chunk_bytes < before, "{point:?}");
        assert_contains_exactly(&engine.view(), kept_spans(2));
    }
}

#[tokio::test]
async fn overlapping_files_of_earlier_releases_are_reclaimed() {
    let store = TestStore::new(2).await;
    let rocks = &store.engine.inner.rocks;
    let name = Partition::new(TODAY).chunks;
    // Their files could reach from the tombstone of a merged block to one above all blocks.
    let mut batch = WriteBatch::default();
    let (above_all, end) = keys::chunk_range(BlockId(u64::MAX - 1));
    batch.delete_range_cf(&rocks.family(&name).unwrap(), above_all, end);
    let (below_all, _) = keys::chunk_range(BlockId(0));
    batch.delete_cf(&rocks.family(&name).unwrap(), below_all);
    rocks.write(batch).unwrap();
    rocks.flush(&[&name]).unwrap();
    let before = store.engine.stats().chunk_bytes;
    discard_in_steps(&store.engine).await.unwrap();
    assert!(store.engine.stats().chunk_bytes < before);
    assert_contains_exactly(&store.engine.view(), kept_spans(2));
}

#[tokio::test]
async fn tombstones_in_the_trace_index_are_measured_and_removed() {
    let store = TestStore::new(1).await;
    let inner = &store.engine.inner;
    let index = Partition::new(TODAY).index;
    store.engine.discard(moved_extent()).await.unwrap();
    store.engine.force_flush().await.unwrap();
    assert!(inner.rocks.tombstone_bytes(&index) > inner.rocks.family_size(&index) / 4);
    inner.reclaimer.compact_partition(TODAY, Urgency::Required).unwrap();
    assert_eq!(inner.rocks.tombstone_bytes(&index), 0);
}

#[tokio::test]
async fn partition_that_is_dropped_during_a_rewrite_stays_readable() {
    let store = TestStore::new(1).await;
    let inner = &store.engine.inner;
    let filter = |block: &StoredBlock| {
        let commit = inner.blocks.lock_commit();
        inner.blocks.retire_partitions(&[TODAY]).unwrap();
        drop(commit);
        inner.blocks.purge().unwrap();
        assert!(inner.rocks.has_family(&Partition::new(TODAY).chunks));
        Ok(Some(remove_first_row(block)))
    };
    let rows = inner.rewriter.rewrite(first_block(&store.engine), None, filter);
    assert_eq!(rows.unwrap(), Some(0));
}
