//! Shared helpers for the store's tests: opening a store, writing to it, and assertions about the stored data.

mod commands;
mod discard;
pub mod faults;
mod records;

pub use records::{visible_spans, write_spans};
pub use vtstorage_format::testing::spans::*;

use crate::store::disk::partition::{Partition, PartitionState};
use crate::store::disk::summary_record::SummaryRecord;
use crate::store::disk::{families, keys};
use crate::store::engine::Engine;
use crate::store::memory::view::StoreView;
use crate::store::setup::config::StorageConfig;
use crate::store::setup::environment::StoreEnvironment;
use bytes::Bytes;
use clap::Parser;
use common_model::date::Date;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::time::TimeRange;
use common_plan::contract::{BatchWrite, SpanSink, WriteError};
use common_plan::query::{QueryPlan, QueryShape, RowOrder, RowProjection, RowsQuery, SpanFilter};
use rocksdb::{IteratorMode, ReadOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_format::batch::{SpanBatch, SpanReader};
use vtstorage_format::block::BlockId;

/// Returns a query for all spans of tenant 0, complete and in any order.
pub fn all_spans_query() -> QueryPlan {
    let query = RowsQuery {
        projection: RowProjection::Spans,
        order: RowOrder::Any,
        limit: None,
    };
    QueryPlan {
        tenant: TenantId(0),
        range: TimeRange::ALL,
        filter: SpanFilter::All,
        shape: QueryShape::Rows(query),
    }
}

#[derive(clap::Parser)]
struct TestStoreFlags {
    #[command(flatten)]
    storage: StorageConfig,
}

/// Returns the default configuration for a data directory, with additional flags.
pub fn config(path: &Path, flags: &[&str]) -> StorageConfig {
    let path = format!("--storageDataPath={}", path.display());
    let all = ["test", &path, "--storage.queryThreads=1"]
        .into_iter()
        .chain(flags.iter().copied());
    TestStoreFlags::parse_from(all).storage
}

/// Returns an environment whose clock is fixed at noon.
pub fn environment() -> StoreEnvironment {
    StoreEnvironment {
        now: Arc::new(noon),
        ..StoreEnvironment::default()
    }
}

pub fn open(path: &Path, flags: &[&str]) -> Arc<Engine> {
    open_with(path, flags, environment())
}

/// Opens a store, after waiting for the previous one to release the directory: one of its query threads may hold the
/// last reference.
pub fn open_with(path: &Path, flags: &[&str], environment: StoreEnvironment) -> Arc<Engine> {
    let deadline = Instant::now() + Duration::from_secs(60);
    let is_held = |lock: File| matches!(lock.try_lock(), Err(TryLockError::WouldBlock));
    while File::open(path.join("lock")).is_ok_and(is_held) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(5));
    }
    Engine::open_with_environment(config(path, flags), environment).unwrap()
}

pub fn batch(otlp: Bytes) -> BatchWrite {
    let tenant = TenantId(0);
    BatchWrite {
        tenant,
        request_id: RequestId::from_body(tenant, &otlp),
        otlp,
    }
}

pub async fn write(engine: &Engine, otlp: Bytes) -> Result<(), WriteError> {
    engine.write(batch(otlp)).await
}

/// The number of occurrences of each span in a view.
pub type SpanCounts = BTreeMap<(TraceId, SpanId), usize>;

pub fn counts(view: &StoreView) -> SpanCounts {
    let mut counts = SpanCounts::new();
    let mut count = |batch: &SpanBatch| {
        let mut reader = SpanReader::new(batch);
        for row in 0..batch.rows.len() {
            let span = reader.span(row).unwrap();
            assert_eq!(
                &*span.name,
                format!("name {}", (u64::from_be_bytes(span.span_id.0) - 1) % 5)
            );
            *counts.entry((span.trace_id, span.span_id)).or_default() += 1;
        }
    };
    view.batches().for_each(|head| count(&head.batch));
    for block in view.blocks() {
        let block = block.open().unwrap();
        block.to_batches().unwrap().iter().for_each(&mut count);
    }
    counts
}

/// Asserts that a view contains each of these spans exactly once, and no others.
pub fn assert_contains_exactly(view: &StoreView, spans: impl IntoIterator<Item = TestSpan>) {
    let id = |s: TestSpan| ((trace_id(s.trace), SpanId((s.span + 1).to_be_bytes())), 1);
    let expected = spans.into_iter().map(id).collect::<SpanCounts>();
    let counts = counts(view);
    assert_eq!(counts.len(), expected.len());
    assert_eq!(counts, expected);
}

/// Asserts that the trace index lists exactly the blocks that contain each trace.
pub fn assert_indexed(engine: &Engine, traces: impl IntoIterator<Item = u64>) {
    let view = engine.view();
    for trace in traces {
        let id = trace_id(trace);
        let found = engine.block_finder();
        let found = found
            .blocks_of_traces(&view, TenantId(0), &[id.hash()])
            .unwrap()
            .concat();
        let found = found
            .iter()
            .map(|block| block.id)
            .collect::<std::collections::BTreeSet<_>>();
        let contains_trace =
            |batches: Vec<SpanBatch>| batches.iter().any(|b| b.rows.iter().any(|row| row.trace_id == id));
        let expected = view
            .blocks()
            .filter(|block| contains_trace(block.open().unwrap().to_batches().unwrap()))
            .map(|block| block.id)
            .collect();
        assert_eq!(found, expected, "trace {trace}");
    }
}

/// Returns all keys and values of a column family.
pub fn entries(engine: &Engine, family: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
    let rocks = &engine.inner.rocks;
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    let entries = rocks
        .db()
        .iterator_cf_opt(&rocks.family(family).unwrap(), options, IteratorMode::Start);
    entries
        .map(|entry| entry.unwrap())
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

/// Waits until the dropped partitions and replaced blocks are deleted. One maintenance round may not suffice, because
/// the store's low-priority threads hold views too.
pub fn wait_for_purge(engine: &Engine) {
    let blocks = &engine.inner.blocks;
    let is_purged = || {
        // Without the lock, a deletion that is still running would count as finished.
        let _commit = blocks.lock_commit();
        !blocks.has_retired_partitions() && blocks.retired_block_bytes().is_empty()
    };
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_purged() {
        assert!(Instant::now() < deadline, "retired data is never deleted");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Asserts that RocksDB matches the view exactly: it has only chunks and index entries of the view's blocks, only live
/// partitions, and a WAL with the spans that are in heads.
pub fn assert_consistent(engine: &Engine) {
    wait_for_purge(engine);
    let view = engine.stored_view();
    let meta = entries(engine, families::META).into_iter().filter(|(key, _)| {
        ![b'm', keys::QUERY_CPU, keys::ADJACENCY].contains(&key[0]) && *key != keys::summaries_marker()
    });
    let states = view.partitions().map(|p| {
        (
            keys::partition(p.day).to_vec(),
            PartitionState::Live.to_bytes().to_vec(),
        )
    });
    assert_eq!(
        meta.collect::<Vec<_>>(),
        states.collect::<Vec<_>>(),
        "no partition or block is unfinished"
    );
    let families = engine
        .inner
        .rocks
        .partition_families()
        .into_iter()
        .collect::<BTreeSet<_>>();
    let expected = view
        .partitions()
        .flat_map(|p| [p.partition.chunks.clone(), p.partition.index.clone()]);
    assert_eq!(families, expected.collect());
    for partition in view.partitions() {
        let ids = partition.blocks.iter().map(|block| block.id).collect::<BTreeSet<_>>();
        let block_of = |key: &[u8]| BlockId(u64::from_be_bytes(key[..8].try_into().unwrap()));
        let chunks = entries(engine, &partition.partition.chunks);
        // A block with few spans is stored entirely in its header.
        assert!(chunks.iter().all(|(key, _)| ids.contains(&block_of(key))));
        let index = entries(engine, &partition.partition.index);
        assert_eq!(
            index
                .iter()
                .filter_map(|(key, _)| keys::parse_header_key(key))
                .collect::<BTreeSet<_>>(),
            ids
        );
        let summaries = index
            .iter()
            .filter_map(|(key, value)| Some((keys::parse_summary_key(key)?, SummaryRecord::from_bytes(value))));
        let from_headers = partition.blocks.iter().map(|block| {
            let record = SummaryRecord::new(&block.open().unwrap().header, partition.chunk_bytes[&block.id]);
            assert_eq!(block.summary, record.summary);
            (block.id, Some(record))
        });
        assert_eq!(summaries.collect::<Vec<_>>(), from_headers.collect::<Vec<_>>());
        let traces = index.iter().filter(|(key, _)| key[0] == keys::TRACE);
        let indexed = traces
            .clone()
            .filter_map(|(key, _)| keys::trace_block(key))
            .collect::<BTreeSet<_>>();
        assert_eq!(indexed, ids);
        let expected = partition
            .blocks
            .iter()
            .map(|block| block.open().unwrap().header.traces as usize)
            .sum::<usize>();
        assert_eq!(traces.count(), expected);
    }
    let codec = engine.inner.writer.codec();
    let logged = entries(engine, families::WAL)
        .into_iter()
        .map(|(_, record)| codec.decode_record(&record).unwrap().batch.rows.len());
    let in_heads = view.batches().map(|head| head.batch.rows.len()).sum::<usize>();
    assert_eq!(logged.sum::<usize>(), in_heads);
}

/// Corrupts one visible block of a day, and quarantines it as the scrubber would.
pub async fn quarantine_one_block(engine: &Engine, day: Date) {
    // Merge first, so that no merge replaces the block in the meantime.
    engine.force_merge().await.unwrap();
    let block = engine.view().blocks().find(|block| block.day == day).unwrap().clone();
    // Otherwise the block would be served again.
    let rocks = &engine.inner.rocks;
    let index = rocks.family(&Partition::new(day).index).unwrap();
    rocks
        .db()
        .put_cf(&index, keys::header(block.id).unwrap(), b"junk")
        .unwrap();
    let error = vtstorage_disk::error::StorageError::corrupt("block", "a test says so");
    engine.inner.blocks.quarantine_block(&block, &error);
    assert_eq!(engine.corrupt_part_count(), 1);
}

/// Builds the group filters of all blocks now.
#[cfg(test)]
pub(crate) fn cover_all_blocks(engine: &Engine) {
    engine.inner.filter_builder.cover_all_blocks();
}

/// Keeps group filters from being written at an unpredictable moment.
pub fn stop_filter_builds(engine: &Engine) {
    engine.inner.filter_builder.stop();
}

#[cfg(test)]
pub(crate) fn stop_merges(engine: &Engine) {
    engine.inner.merges.signal.stop();
}

/// Waits until queries see the persisted adjacency.
#[cfg(test)]
pub(crate) fn restore_adjacency(engine: &Engine) {
    engine.inner.adjacency_builder.restore();
}

/// Joins all blocks now.
pub fn join_all_blocks(engine: &Engine) {
    let builder = &engine.inner.adjacency_builder;
    while builder.pending_blocks() > 0 {
        builder.run_round();
    }
}

/// Copies a directory recursively. A copy of a running store looks like the store of a killed process.
pub fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let destination = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &destination);
        } else {
            std::fs::copy(entry.path(), destination).unwrap();
        }
    }
}

/// Flips one bit in a file.
pub fn flip_bit(path: &Path, offset: u64, bit: u64) {
    let mut bytes = std::fs::read(path).unwrap();
    let offset = (offset % bytes.len() as u64) as usize;
    bytes[offset] ^= 1 << (bit % 8);
    std::fs::write(path, bytes).unwrap();
}
