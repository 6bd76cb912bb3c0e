//! Returns individual matching rows, as complete spans or as selected columns. With a sort order and a limit, the sort
//! column is read first and only the top rows are materialized. Otherwise rows are materialized as they are found.

mod late;
mod materialize;
mod rank;
mod source;
#[cfg(test)]
pub(super) mod tests;
mod top_k;

use super::fanout;
use super::query::LeafQuery;
use super::stream::{LeafResultSender, max_queued_bytes};
use crate::store::ArrivalKey;
use common_plan::contract::QueryContext;
use common_plan::query::{QueryResult, ResultRowBatch, RowOrder, RowProjection, RowsQuery};
use common_plan::schedule::{maybe_yield, wait_for_room, with_memory_scope};
use materialize::LoadedProjection;
pub(super) use source::{ScanSource, SourceReader};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use vtstorage_disk::error::StorageError;

/// Sends the rows that match the plan. Always sends at least one part, to report the scan statistics.
pub(super) fn send_rows(
    query: &Arc<LeafQuery>,
    sender: &Arc<LeafResultSender>,
    spec: &RowsQuery,
) -> Result<(), StorageError> {
    match (&spec.order, spec.limit) {
        (_, Some(0)) => {}
        (RowOrder::Any, Some(limit)) => send_unordered(query, sender, &spec.projection, limit, None)?,
        (_, None) => {
            send_unordered(query, sender, &spec.projection, usize::MAX, None)?;
            if let Some(late_query) = late::query_for_late_spans(query)? {
                let only = Some(query.late_spans.clone());
                send_unordered(&Arc::new(late_query), sender, &spec.projection, usize::MAX, only)?;
            }
        }
        (order, Some(limit)) => {
            let (sources, best) = top_k::find_top_rows(query, order, limit)?;
            let producer = RowResultProducer {
                query: query.clone(),
                sender: sender.clone(),
                projection: spec.projection.clone(),
                sources,
                remaining: AtomicUsize::new(0),
                only: None,
            };
            producer.send_top_rows(best)?;
        }
    }
    let stats = query.take_stats();
    Ok(sender.send(
        QueryResult::Rows {
            parts: Vec::new(),
            stats,
        },
        0,
    )?)
}

/// Sends up to `limit` matching rows, in no particular order.
fn send_unordered(
    query: &Arc<LeafQuery>,
    sender: &Arc<LeafResultSender>,
    projection: &RowProjection,
    limit: usize,
    only: Option<Vec<ArrivalKey>>,
) -> Result<(), StorageError> {
    let heads = query.candidate_heads().cloned().map(ScanSource::Head);
    let blocks = query.candidate_blocks()?.into_iter().map(ScanSource::Block);
    let producer = Arc::new(RowResultProducer {
        query: query.clone(),
        sender: sender.clone(),
        projection: projection.clone(),
        sources: heads.chain(blocks).collect(),
        remaining: AtomicUsize::new(limit),
        only,
    });
    let shared = producer.clone();
    fanout::for_each(
        &query.pool,
        query.pool.threads(),
        producer.sources.len(),
        move |index| shared.scan_source(index),
    )
}

/// Materializes rows from sources and sends them.
struct RowResultProducer {
    query: Arc<LeafQuery>,
    sender: Arc<LeafResultSender>,
    projection: RowProjection,
    sources: Arc<[ScanSource]>,
    /// Number of rows still needed by an unordered query.
    remaining: AtomicUsize,
    /// If set, an unordered query returns no other spans. Sorted.
    only: Option<Vec<ArrivalKey>>,
}

impl RowResultProducer {
    /// Finds and sends the matching rows of one source. Breaks once the limit is reached.
    fn scan_source(&self, index: usize) -> Result<ControlFlow<()>, StorageError> {
        let query = &self.query;
        let Some(source) = self
            .sources
            .get(index)
            .filter(|_| self.remaining.load(Ordering::Relaxed) > 0)
        else {
            return Ok(ControlFlow::Break(()));
        };
        let only = self.only.as_deref();
        let starts = (source.min_start(), source.max_start());
        if only.is_some_and(|spans| late::starting_within(spans, starts).is_empty()) || !source.may_match(query) {
            return Ok(ControlFlow::Continue(()));
        }
        source.read(query, |reader| {
            let found = match only {
                Some(spans) => late::matching_rows(query, spans, reader.source())?,
                None => query.matching_rows(reader.source())?,
            };
            let Some(matching) = found else { return Ok(()) };
            query.record_rows_scanned(reader.source());
            source.record_block_scanned(query);
            let granted = self.claim(matching.count() as usize);
            let rows: Vec<u32> = matching.iter().take(granted).collect();
            self.send(reader, &rows)
        })?;
        Ok(ControlFlow::Continue(()))
    }

    /// Claims up to `found` rows of the remaining limit, and returns the number granted.
    fn claim(&self, found: usize) -> usize {
        let take = |remaining: usize| Some(remaining.saturating_sub(found));
        let remaining = self.remaining.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take);
        remaining.map_or(0, |remaining| remaining.min(found))
    }

    /// Sends the given rows, each a pair of source index and row number.
    fn send_top_rows(self, mut top_rows: Vec<(u32, u32)>) -> Result<(), StorageError> {
        top_rows.sort_unstable();
        let mut rows_by_source: Vec<(ScanSource, Vec<u32>)> = Vec::new();
        for rows in top_rows.chunk_by(|a, b| a.0 == b.0) {
            if let Some(source) = rows.first().and_then(|(source, _)| self.sources.get(*source as usize)) {
                rows_by_source.push((source.clone(), rows.iter().map(|(_, row)| *row).collect()));
            }
        }
        let query = self.query.clone();
        fanout::map_in_parallel(&query, rows_by_source, move |(source, rows)| {
            source.read(&self.query, |reader| self.send(reader, &rows))
        })?;
        Ok(())
    }

    /// Sends rows of one source, split into result parts.
    fn send(&self, reader: &mut SourceReader<'_, '_>, rows: &[u32]) -> Result<(), StorageError> {
        let mut size = PartSize::new(&self.query.context);
        match &self.projection {
            RowProjection::Spans => self.send_parts(rows, SPANS_PER_PART, &mut size, |rows| {
                materialize::read_spans(reader, rows)
            }),
            RowProjection::Columns(columns) => rows.chunks(ROWS_PER_PART).try_for_each(|rows| {
                with_memory_scope(|| {
                    let loaded = LoadedProjection::load(reader.source(), columns, rows)?;
                    self.send_parts(rows, ROWS_PER_PART, &mut size, |rows| Ok(loaded.materialize(rows)))
                })
            }),
        }
    }

    /// Sends `rows` in parts of up to `max_rows`. `build` returns a part and its size in bytes.
    fn send_parts(
        &self,
        mut rows: &[u32],
        max_rows: usize,
        size: &mut PartSize,
        mut build: impl FnMut(&[u32]) -> Result<(ResultRowBatch, usize), StorageError>,
    ) -> Result<(), StorageError> {
        while !rows.is_empty() {
            maybe_yield()?;
            let (next, rest) = rows.split_at(size.rows.min(max_rows).min(rows.len()));
            rows = rest;
            let (part, bytes) = build(next)?;
            size.adjust(next.len(), bytes);
            wait_for_room(bytes)?;
            self.query.context.reserve(bytes, "building rows")?;
            let parts = vec![part];
            let stats = self.query.take_stats();
            self.sender.send(QueryResult::Rows { parts, stats }, bytes)?;
        }
        Ok(())
    }
}

/// A span takes about 1.5 KB, and several parts may be queued.
const SPANS_PER_PART: usize = 256;

/// Part size for column projections: large enough to amortize reading a dictionary.
const ROWS_PER_PART: usize = 8_192;

/// The number of rows in the next part of a source. A row may hold long strings or thousands of events, so the first
/// part is small, and each part sizes the next one.
struct PartSize {
    rows: usize,
    target_bytes: usize,
}

impl PartSize {
    const FIRST_ROWS: usize = 32;

    /// A few rows say little about many.
    const MAX_GROWTH_FACTOR: usize = 16;

    fn new(context: &QueryContext) -> Self {
        Self {
            rows: Self::FIRST_ROWS,
            // Several parts fit into the queue.
            target_bytes: max_queued_bytes(context) / 4,
        }
    }

    fn adjust(&mut self, part_rows: usize, part_bytes: usize) {
        let fitting_rows = self.target_bytes / (part_bytes / part_rows).max(1);
        self.rows = fitting_rows.clamp(1, self.rows * Self::MAX_GROWTH_FACTOR);
    }
}
