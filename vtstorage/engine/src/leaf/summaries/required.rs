//! Finds the traces that contain the span required by a condition on their root, so that no other traces have to be
//! evaluated. The root may be in any block of the window, even outside the time range. However, statistics rule out
//! most blocks, and only one column is read from the rest.

use super::slices::SPANS_PER_TRACE;
use super::window::TraceWindow;
use crate::leaf::filter::RowFilter;
use crate::leaf::query::LeafQuery;
use crate::leaf::scan;
use crate::leaf::search::{BYTES_PER_ID, SearchCandidates};
use common_model::ids::TraceId;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::SpanFilter;
use common_plan::query::traces::{SpanSetStage, required_span_filter};
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use vtstorage_disk::error::StorageError;

/// A filter for a span that every matching trace must contain.
pub(super) struct RequiredSpan(Arc<RowFilter>);

/// The traces that contain the required span. Their memory stays reserved until this is dropped.
pub(super) struct RequiredTraces {
    pub(super) traces: SearchCandidates,
    _reserved: Arc<RequiredSpanMatches>,
}

/// The results that the scanning threads share.
struct RequiredSpanMatches {
    context: QueryContext,
    /// Number of matching spans. Memory is reserved for one trace id per span.
    span_count: AtomicUsize,
    traces: Mutex<Vec<TraceId>>,
}

impl Drop for RequiredSpanMatches {
    fn drop(&mut self) {
        self.context.release(*self.span_count.get_mut() * BYTES_PER_ID);
    }
}

impl RequiredSpan {
    /// Returns `None` if the query has no condition on the root. Fails on an invalid regular expression.
    pub(super) fn new(filter: &SpanFilter, stages: &[SpanSetStage]) -> Result<Option<Self>, QueryError> {
        let compile = |span: SpanFilter| Ok(Self(RowFilter::compile(&span)?.into()));
        required_span_filter(filter, stages).map(compile).transpose()
    }

    /// Finds the traces that contain the span. Returns `None` if more than `max_spans` spans in the window match, or if
    /// the window has so many blocks that evaluating all of the up to `max_candidates` candidates is cheaper.
    pub(super) fn find_traces(
        &self,
        query: &Arc<LeafQuery>,
        window: TraceWindow,
        max_candidates: usize,
        max_spans: usize,
    ) -> Result<Option<RequiredTraces>, StorageError> {
        let blocks = window.blocks(query);
        if blocks.len() * query.index.lookups_per_block_scan() > max_candidates {
            return Ok(None);
        }
        let found = Arc::new(RequiredSpanMatches {
            context: query.context.clone(),
            span_count: AtomicUsize::new(0),
            traces: Mutex::default(),
        });
        let filter = self.0.clone();
        let shared = found.clone();
        scan::for_each(query, scan::heads_and_blocks(query, blocks), move |query, reader| {
            let source = reader.source();
            let rows = filter.select(source, query.tenant(), &[])?;
            if let Some(rows) = rows.filter(|rows| !rows.is_empty()) {
                let span_count = rows.count() as usize;
                let before = shared.span_count.fetch_add(span_count, Ordering::Relaxed);
                query
                    .context
                    .reserve(span_count * BYTES_PER_ID, "looking for the roots of traces")?;
                if before + span_count > max_spans {
                    return Ok(ControlFlow::Break(()));
                }
                let traces = source.trace_runs(query.tenant(), &rows)?.into_iter();
                shared.traces.lock().extend(traces.map(|(trace, _)| trace));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        if found.span_count.load(Ordering::Relaxed) > max_spans {
            return Ok(None);
        }
        let traces = std::mem::take(&mut *found.traces.lock());
        Ok(Some(RequiredTraces {
            traces: Arc::new(traces.into_iter().collect()),
            _reserved: found,
        }))
    }
}

/// Estimates the number of traces in the heads and blocks of the time range.
pub(super) fn estimate_trace_count(query: &LeafQuery) -> usize {
    let in_heads = query.candidate_heads().map(|head| head.batch.rows.len());
    let in_blocks = query.blocks_near(Duration::ZERO).into_iter();
    let spans: usize = in_heads.chain(in_blocks.map(|block| block.summary.rows as usize)).sum();
    spans / SPANS_PER_TRACE
}
