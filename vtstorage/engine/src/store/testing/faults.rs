//! Test helpers that produce corrupt stores: with flipped bits, or as left behind by a killed process.

use super::{TestSpan, all_spans_query, copy_dir, flip_bit, message, noon, open, spans, write};
use crate::store::engine::Engine;
use common_model::date::Date;
use common_model::time::NANOS_PER_DAY;
use common_plan::contract::{PlanOptions, QueryContext, QueryError, SpanSource};
use common_plan::query::{QueryResult, ResultRowBatch};
use futures::StreamExt;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use vtstorage_disk::error::StorageError;

pub const NO_SCRUB: &str = "--storage.scrubBytesPerSecond=0";
pub const FAST_SCRUB: &str = "--storage.scrubBytesPerSecond=1GiB";

/// Queries all spans. Returns them as debug strings, and whether the result is marked as partial.
pub async fn query_all_spans(engine: &Engine, allow_partial: bool) -> Result<(BTreeSet<String>, bool), QueryError> {
    let context = QueryContext::unlimited().with_options(PlanOptions {
        partial_allowed: allow_partial,
        ..PlanOptions::default()
    });
    let mut parts = engine.query(all_spans_query(), context.clone()).await?;
    let mut found = BTreeSet::new();
    while let Some(part) = parts.next().await {
        let QueryResult::Rows { parts, .. } = part? else {
            panic!("other rows")
        };
        for part in parts {
            let ResultRowBatch::Spans(spans) = part else {
                panic!("no spans")
            };
            for span in spans {
                assert!(found.insert(format!("{span:?}")), "duplicate span");
            }
        }
    }
    Ok((found, context.is_partial()))
}

/// Fills a data directory with spans of two days in several blocks. Returns the result of a query for all of them.
pub async fn populate_store(dir: &Path) -> BTreeSet<String> {
    let engine = open(dir, &[NO_SCRUB]);
    for part in 0..4 {
        write(&engine, message("shop", spans(part * 400, 400, 5)))
            .await
            .unwrap();
        engine.force_flush().await.unwrap();
    }
    let yesterday = spans(1_600, 400, 5).map(|mut span| {
        span.start.0 -= NANOS_PER_DAY;
        span
    });
    write(&engine, message("shop", yesterday)).await.unwrap();
    engine.force_flush().await.unwrap();
    let (all, partial) = query_all_spans(&engine, false).await.unwrap();
    assert!(all.len() == 2_000 && !partial);
    engine.shutdown().await.unwrap();
    all
}

/// Returns the path of one file of a column family.
pub fn family_file(engine: &Engine, family: &str) -> PathBuf {
    let rocks = &engine.inner.rocks;
    let files = rocks.db().live_files().unwrap();
    let file = files.iter().find(|file| file.column_family_name == family).unwrap();
    rocks.directory().data.join(file.name.trim_start_matches('/'))
}

/// Flips bits in the chunks of the first blocks of the newer partition.
pub async fn corrupt_chunks(dir: &Path) {
    let engine = open(dir, &[NO_SCRUB]);
    let view = engine.view();
    let path = family_file(&engine, &view.partitions().next_back().unwrap().partition.chunks);
    drop(view);
    engine.shutdown().await.unwrap();
    drop(engine);
    let size = std::fs::metadata(&path).unwrap().len();
    (1..4).for_each(|part| flip_bit(&path, part * size / 8, part));
}

/// Marks the trace index of a partition as corrupt for good, without changing any file.
pub fn mark_index_corrupt(engine: &Engine, day: Date) {
    let error = StorageError::corrupt("index", "a test says so");
    engine.inner.blocks.record_index_corruption(day, &error);
}

/// True if the files of a partition are left untouched because of corruption.
pub fn preserves_corrupt_files(engine: &Engine, day: Date) -> bool {
    engine.inner.blocks.corruption().is_compaction_blocked(day)
}

pub async fn wait_until(label: &str, condition: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition().await {
        assert!(Instant::now() < deadline, "{label}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until the scrubber has read all blocks once.
pub async fn wait_for_scrub(engine: &Engine) {
    wait_until("all blocks are checked", async || {
        engine.inner.context.counters.scrubs.get() > 0
    })
    .await;
}

/// Number of consecutive writes in the WAL tests.
pub const WRITE_COUNT: u64 = 60;

pub fn all_written_spans() -> impl Iterator<Item = TestSpan> + Clone {
    spans(0, WRITE_COUNT * 20, 5)
}

/// Writes and syncs a sync marker, as the store does every second.
pub fn write_sync_marker(engine: &Engine) {
    let inner = &engine.inner;
    let marker = inner.syncer.markers().write_marker(&inner.rocks, noon()).unwrap();
    inner.rocks.sync().unwrap();
    inner.syncer.markers().record_synced(marker).unwrap();
}

/// Returns the data directory of a store that was killed after many writes.
pub async fn killed_store_dir(flags: &[&str]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let crash_image = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), flags);
    for part in 0..WRITE_COUNT {
        write(&engine, message("shop", spans(part * 20, 20, 5))).await.unwrap();
        if part % 10 == 9 {
            write_sync_marker(&engine);
        }
    }
    copy_dir(dir.path(), crash_image.path());
    crash_image
}

/// Returns RocksDB's log files, oldest first.
pub fn rocksdb_log_files(dir: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(dir.join("data"))
        .unwrap()
        .map(|file| file.unwrap().path());
    let mut logs: Vec<PathBuf> = files
        .filter(|path| path.extension().is_some_and(|e| e == "log"))
        .collect();
    logs.sort();
    logs
}
