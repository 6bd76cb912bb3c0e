//! Tests of what keeps a start cheap: summary records in place of headers, and work that is not repeated.

use crate::store::disk::partition::Partition;
use crate::store::disk::{families, keys};
use crate::store::engine::Engine;
use crate::store::testing::faults::{NO_SCRUB, query_all_spans, wait_until};
use crate::store::testing::*;
use rocksdb::WriteBatch;
use std::path::Path;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BLOCK_FORMAT, BlockId};

/// Returns a store with two blocks of ten spans, and their ids.
async fn store_with_two_blocks(dir: &Path) -> (Arc<Engine>, Vec<BlockId>) {
    let engine = open(dir, &[NO_SCRUB]);
    for part in 0..2 {
        write(&engine, message("shop", spans(part * 10, 10, 2))).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    let ids = block_ids(&engine);
    assert_eq!(ids.len(), 2);
    (engine, ids)
}

fn block_ids(engine: &Engine) -> Vec<BlockId> {
    let view = engine.view();
    view.blocks().map(|block| block.id).collect()
}

/// Writes an entry of today's index, or deletes it.
fn set_in_index(engine: &Engine, key: &[u8], value: Option<&[u8]>) {
    let rocks = &engine.inner.rocks;
    let index = rocks.family(&Partition::new(TODAY).index).unwrap();
    let mut batch = WriteBatch::default();
    match value {
        Some(value) => batch.put_cf(&index, key, value),
        None => batch.delete_cf(&index, key),
    }
    rocks.write(batch).unwrap();
}

/// Deletes all orphan markers, as the start of an earlier release does.
fn start_earlier_release(engine: &Engine) {
    let rocks = &engine.inner.rocks;
    let mut batch = WriteBatch::default();
    for (key, _) in entries(engine, families::META) {
        if keys::parse_orphan(&key).is_some() {
            batch.delete_cf(&rocks.family(families::META).unwrap(), key);
        }
    }
    rocks.write(batch).unwrap();
}

fn assert_repaired_at_next_start(engine: Arc<Engine>, dir: &Path) {
    drop(engine);
    let engine = open(dir, &[NO_SCRUB]);
    assert_contains_exactly(&engine.view(), spans(0, 20, 2));
    assert_consistent(&engine);
    assert!(engine.corrupt_parts().is_empty());
    let marker = engine.inner.rocks.meta_record(&keys::summaries_marker());
    assert!(marker.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn start_reads_no_header_and_the_first_query_finds_an_unreadable_one() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, ids) = store_with_two_blocks(dir.path()).await;
    set_in_index(&engine, &keys::header(ids[0]).unwrap(), Some(&[1, 0, 0, 0, 9, 9]));
    drop(engine);
    let engine = open(dir.path(), &[NO_SCRUB]);
    assert_eq!(block_ids(&engine), ids);
    let (found, is_partial) = query_all_spans(&engine, true).await.unwrap();
    assert_eq!((found.len(), is_partial), (10, true));
    wait_until("the block is quarantined", async || block_ids(&engine).len() == 1).await;
    drop(engine);
    let engine = open(dir.path(), &[NO_SCRUB]);
    assert_contains_exactly(&engine.view(), spans(10, 10, 2));
    engine.mark_repaired(engine.corrupt_parts()).await.unwrap();
    drop(engine);
    // The repair has deleted the summary too, so the block does not return.
    assert_eq!(block_ids(&open(dir.path(), &[NO_SCRUB])), [ids[1]]);
}

#[tokio::test]
async fn summaries_are_rebuilt_after_an_earlier_release_has_merged_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, _) = store_with_two_blocks(dir.path()).await;
    let mut stale = entries(&engine, &Partition::new(TODAY).index);
    stale.retain(|(key, _)| keys::parse_summary_key(key).is_some());
    engine.force_merge().await.unwrap();
    engine.force_flush().await.unwrap();
    let merged = block_ids(&engine);
    assert_eq!(merged.len(), 1);
    start_earlier_release(&engine);
    set_in_index(&engine, &keys::summary(merged[0]).unwrap(), None);
    for (key, value) in &stale {
        set_in_index(&engine, key, Some(value.as_slice()));
    }
    assert_repaired_at_next_start(engine, dir.path());
}

#[tokio::test]
async fn damaged_summary_is_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, ids) = store_with_two_blocks(dir.path()).await;
    set_in_index(&engine, &keys::summary(ids[1]).unwrap(), Some(b"\x01\x01junk"));
    assert_repaired_at_next_start(engine, dir.path());
}

#[tokio::test]
async fn partition_without_summaries_gets_them() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, ids) = store_with_two_blocks(dir.path()).await;
    for id in ids {
        set_in_index(&engine, &keys::summary(id).unwrap(), None);
    }
    assert_repaired_at_next_start(engine, dir.path());
}

#[tokio::test]
async fn summaries_are_not_trusted_in_a_suspect_store() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, ids) = store_with_two_blocks(dir.path()).await;
    set_in_index(&engine, &keys::summary(ids[0]).unwrap(), None);
    // After the shutdown, the scrubber cannot clear the flag.
    engine.shutdown().await.unwrap();
    engine.inner.blocks.corruption().set_suspect(true);
    assert_repaired_at_next_start(engine, dir.path());
}

#[tokio::test]
async fn block_of_a_later_release_prevents_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, ids) = store_with_two_blocks(dir.path()).await;
    let newer_format = BLOCK_FORMAT + 1;
    let header = keys::header_value(0, &newer_format.to_le_bytes());
    set_in_index(&engine, &keys::header(ids[0]).unwrap(), Some(header.as_slice()));
    let (key, mut summary) = entries(&engine, &Partition::new(TODAY).index).remove(0);
    assert_eq!(keys::parse_summary_key(&key), Some(ids[0]));
    // The block format follows the version of the record.
    summary[1] = newer_format as u8;
    set_in_index(&engine, &key, Some(summary.as_slice()));
    drop(engine);
    let error = Engine::open_with_environment(config(dir.path(), &[]), environment()).unwrap_err();
    assert!(matches!(error, StorageError::NewerFormat { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_with_usage_records_are_remembered_across_starts() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[NO_SCRUB]);
    write(&engine, message("shop", spans(0, 5_000, 5))).await.unwrap();
    engine.force_flush().await.unwrap();
    let id = block_ids(&engine)[0];
    wait_until("the block is done", async || engine.inner.usage.recorded_before() > id).await;
    drop(engine);
    let engine = open(dir.path(), &[NO_SCRUB]);
    assert_eq!(engine.inner.usage.recorded_before(), BlockId(id.0 + 1));
    let block = engine.view().blocks().next().unwrap().open().unwrap();
    assert!(block.recorded_usage().is_some());
}

#[tokio::test]
async fn idle_store_moves_index_entries_from_the_log_to_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[NO_SCRUB]);
    write(&engine, message("shop", spans(0, 20_000, 1))).await.unwrap();
    engine.inner.flusher.flush_heads().await.unwrap();
    engine.inner.reclaimer.flush_large_indexes().unwrap();
    assert!(engine.inner.rocks.family_size(&Partition::new(TODAY).index) > 0);
}

#[tokio::test]
async fn stored_names_count_toward_their_limit_once_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    for (limit, first_span, expected_names) in [(3, 0, 3), (3, 10, 3), (4, 20, 4), (9, 30, 5)] {
        let engine = open(dir.path(), &[&format!("--storage.maxNamesPerService={limit}")]);
        write(&engine, message("shop", spans(first_span, 10, 2))).await.unwrap();
        engine.force_flush().await.unwrap();
        let catalog = engine.view().partitions().next().unwrap().catalog.clone();
        assert_eq!(catalog.names(Default::default(), "shop").unwrap().len(), expected_names);
        assert!(catalog.may_lack_names(Default::default(), "shop"));
    }
}

#[tokio::test]
async fn files_with_only_tombstones_do_not_accumulate() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for round in 0..12 {
        write(&engine, message("shop", spans(round * 10, 10, 2))).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    engine.inner.reclaimer.reclaim().unwrap();
    let files = engine.inner.rocks.db().live_files().unwrap();
    assert!(files.iter().filter(|file| file.column_family_name == "wal").count() <= 4);
    assert_eq!(engine.stats().rows, 120);
}
