//! Sends the traces of a plan. Ordinary traces are read together. Large ones follow one by one, whole if they are
//! within the plan's trace limit and the query's memory, and otherwise as excerpts.

use super::excerpt::read_excerpt;
use super::guard::TraceSizeGuard;
use super::large::LargeTrace;
use super::{TraceFetchScope, fetch, send_encoded};
use crate::leaf::query::LeafQuery;
use crate::leaf::stream::LeafResultSender;
use common_model::ids::TraceId;
use common_model::span::Trace;
use common_plan::contract::TraceSizeLimit;
use common_plan::query::{QueryResult, RankedTrace};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Number of traces that are read together.
const TRACE_FETCH_BATCH_SIZE: usize = 256;

/// A trace with more spans is measured before it is read.
const MAX_ORDINARY_SPANS: usize = 4_096;

/// Limits on an excerpt. It is for people to read, and browsers struggle with more.
const MAX_EXCERPT_SPANS: usize = 10_000;
const MAX_EXCERPT_BYTES: usize = 16 << 20;

const NO_LIMIT: TraceSizeLimit = TraceSizeLimit {
    spans: usize::MAX,
    bytes: usize::MAX,
};

/// Reads traces and sends them with their ranks. Without a `limit`, all are whole. Always sends at least one part, to
/// report the scan statistics.
pub(in crate::leaf) fn send_traces(
    query: &Arc<LeafQuery>,
    sender: &Arc<LeafResultSender>,
    ranked: &[(u64, TraceId)],
    scope: TraceFetchScope,
    limit: Option<TraceSizeLimit>,
) -> Result<(), StorageError> {
    let traces = TraceSender { query, sender, scope };
    if ranked.is_empty() {
        return traces.send_part(Vec::new(), 0);
    }
    let Some(limit) = limit else {
        for ranked in ranked.chunks(TRACE_FETCH_BATCH_SIZE) {
            traces.send_whole(ranked, NO_LIMIT, usize::MAX)?;
        }
        return Ok(());
    };
    let max_batch_bytes = query.context.memory_limit() / 4;
    let ordinary = TraceSizeLimit {
        spans: limit.spans.min(MAX_ORDINARY_SPANS),
        bytes: limit.bytes.min(max_batch_bytes),
    };
    let mut large = Vec::new();
    for ranked in ranked.chunks(TRACE_FETCH_BATCH_SIZE) {
        for (rank, id) in traces.send_whole(ranked, ordinary, max_batch_bytes)? {
            large.push((rank, LargeTrace::measure(query, id, scope)?));
        }
    }
    let too_large = traces.send_fitting(large, limit, ordinary)?;
    traces.send_excerpts(&too_large, limit)
}

struct TraceSender<'a> {
    query: &'a Arc<LeafQuery>,
    sender: &'a Arc<LeafResultSender>,
    scope: TraceFetchScope,
}

impl TraceSender<'_> {
    /// Sends the traces that are within `limit`, and returns the others.
    fn send_whole(
        &self,
        ranked: &[(u64, TraceId)],
        limit: TraceSizeLimit,
        max_batch_bytes: usize,
    ) -> Result<Vec<(u64, TraceId)>, StorageError> {
        let query = self.query;
        let new_guard = || TraceSizeGuard::new(ranked.len(), limit, max_batch_bytes);
        let skipped = |guard: &TraceSizeGuard| {
            let skipped = ranked.iter().enumerate().filter(|(index, _)| guard.is_skipped(*index));
            skipped.map(|(_, trace)| *trace).collect()
        };
        if query.is_restricted() {
            let guard = new_guard();
            if send_encoded(query, ranked, self.scope, &guard, self.sender)? {
                return Ok(skipped(&guard));
            }
        }
        let guard = new_guard();
        let ids: Vec<TraceId> = ranked.iter().map(|(_, id)| *id).collect();
        let (traces, bytes) = fetch(query, &ids, self.scope, &guard)?;
        if traces.is_empty() {
            // The memory of skipped traces is needed for the next read, which does not wait for the consumer.
            query.context.release(bytes);
            self.send_part(Vec::new(), 0)?;
            return Ok(skipped(&guard));
        }
        let mut ranks = ranked.iter();
        let with_rank = |trace: Trace| RankedTrace {
            rank: ranks.find(|(_, id)| *id == trace.trace_id).map_or(0, |(rank, _)| *rank),
            trace,
        };
        self.send_part(traces.into_iter().map(with_rank).collect(), bytes)?;
        Ok(skipped(&guard))
    }

    /// Sends large traces whole, smallest first, while they fit into memory together. Returns the others.
    fn send_fitting(
        &self,
        mut traces: Vec<(u64, LargeTrace)>,
        limit: TraceSizeLimit,
        ordinary: TraceSizeLimit,
    ) -> Result<Vec<(u64, LargeTrace)>, StorageError> {
        let context = &self.query.context;
        traces.sort_by_key(|(_, trace)| trace.estimated_bytes());
        // The rest is left for the excerpts and the consumer.
        let max_total_bytes = context.memory_limit() / 8 * 7;
        let mut sent_bytes = 0;
        let mut too_large = Vec::new();
        for (rank, trace) in traces {
            // An ordinary trace is here only because its batch was large. If such traces do not fit together, the query
            // fails, so that the client narrows it. Reading reserves several times the size of a trace.
            if trace.rows.span_count() <= ordinary.spans && trace.estimated_bytes() <= ordinary.bytes / 4 {
                self.send_whole(&[(rank, trace.id)], NO_LIMIT, usize::MAX)?;
                sent_bytes += trace.estimated_bytes();
                continue;
            }
            // The traces that were sent count as used until the consumer takes them.
            let free = max_total_bytes.saturating_sub(context.memory_used().max(sent_bytes));
            let bytes = limit.bytes.min(free);
            let limit = TraceSizeLimit { bytes, ..limit };
            let may_fit = trace.rows.span_count() <= limit.spans && trace.estimated_bytes() <= bytes;
            if may_fit && self.send_whole(&[(rank, trace.id)], limit, bytes)?.is_empty() {
                sent_bytes += trace.estimated_bytes();
            } else {
                too_large.push((rank, trace));
            }
        }
        Ok(too_large)
    }

    /// Sends excerpts of the traces. Together they are no larger than a single one may be.
    fn send_excerpts(&self, traces: &[(u64, LargeTrace)], limit: TraceSizeLimit) -> Result<(), StorageError> {
        let context = &self.query.context;
        let total_bytes = limit.bytes.min(context.memory_limit() / 8).min(MAX_EXCERPT_BYTES);
        let limit = TraceSizeLimit {
            spans: limit.spans.min(MAX_EXCERPT_SPANS),
            bytes: total_bytes / traces.len().max(1),
        };
        for (rank, large) in traces {
            let (spans, bytes) = read_excerpt(self.query, large, limit)?;
            context.reserve(bytes, "reading traces")?;
            if spans.len() < large.rows.span_count() {
                let stored_spans = large.rows.span_count() as u64;
                context.caveats().add_truncated_trace(large.id, stored_spans);
            }
            let trace = (!spans.is_empty()).then(|| Trace::new(large.id, spans));
            let found = trace.map(|trace| RankedTrace { rank: *rank, trace });
            self.send_part(Vec::from_iter(found), bytes)?;
        }
        Ok(())
    }

    /// Sends traces that occupy `bytes` of reserved memory.
    fn send_part(&self, found: Vec<RankedTrace>, bytes: usize) -> Result<(), StorageError> {
        let stats = self.query.take_stats();
        Ok(self.sender.send(QueryResult::Traces { found, stats }, bytes)?)
    }
}
