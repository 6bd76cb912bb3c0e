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
use super::stream::LeafResultSender;
use crate::store::ArrivalKey;
use common_plan::query::{QueryResult, RowOrder, RowProjection, RowsQuery};
use common_plan::schedule::maybe_yield;
pub(super) use source::{ScanSource, SourceReader};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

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
        let size = match self.projection {
            RowProjection::Spans => SPANS_PER_PART,
            RowProjection::Columns(_) => ROWS_PER_PART,
        };
        for rows in rows.chunks(size) {
            maybe_yield()?;
            let (part, bytes) = match &self.projection {
                RowProjection::Spans => materialize::read_spans(reader, rows)?,
                RowProjection::Columns(columns) => materialize::read_columns(reader.source(), columns, rows)?,
            };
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

/// Converts row numbers to a row set.
fn to_row_set(source: &dyn RowSource, rows: &[u32]) -> RowSet {
    let mut set = RowSet::empty(source.row_count());
    rows.iter().for_each(|row| set.insert(*row));
    set
}
