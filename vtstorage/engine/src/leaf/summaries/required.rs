//! Finds the traces that contain the span required by a condition on their root, so that no other traces have to be
//! evaluated. The root may be in any block, even outside the time range. However, statistics rule out
//! most blocks, and only one column is read from the rest.

use super::distant;
use super::slices::{SPANS_PER_TRACE, SourceSlice};
use super::window::TraceWindow;
use crate::leaf::filter::{FieldBound, RowFilter};
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::ScanSource;
use crate::leaf::scan;
use crate::leaf::search::{self, BYTES_PER_ID, SearchCandidates};
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::traces::{SpanSetStage, required_span_filter};
use common_plan::query::{SpanField, SpanFilter, TraceOrder};
use hashbrown::HashSet;
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::{RowSet, RowSource};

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

    /// Finds the traces that contain the span, including all such candidates. Returns `None` if more than `max_spans`
    /// spans match, or if there are so many blocks that evaluating all of the up to `max_candidates` candidates is
    /// cheaper.
    pub(super) fn find_traces(
        &self,
        query: &Arc<LeafQuery>,
        max_candidates: usize,
        max_spans: usize,
    ) -> Result<Option<RequiredTraces>, StorageError> {
        let since_horizon = TimeRange::new(distant::horizon(query).time, UnixNanos::MAX);
        let blocks = TraceWindow::new(since_horizon).blocks(query);
        if blocks.len() * query.index.lookups_per_block_scan() > max_candidates {
            return Ok(None);
        }
        let found = Arc::new(RequiredSpanMatches {
            context: query.context.clone(),
            span_count: AtomicUsize::new(0),
            traces: Mutex::default(),
        });
        if !self.scan(query, scan::heads_and_blocks(query, blocks), &found, max_spans)? {
            return Ok(None);
        }
        let Some(earlier) = earlier_blocks(query)? else {
            return Ok(None);
        };
        if !self.scan(
            query,
            earlier.into_iter().map(ScanSource::Block).collect(),
            &found,
            max_spans,
        )? {
            return Ok(None);
        }
        let traces = std::mem::take(&mut *found.traces.lock());
        Ok(Some(RequiredTraces {
            traces: Arc::new(traces.into_iter().collect()),
            _reserved: found,
        }))
    }

    /// Adds the matches in `sources` to `found`. Returns false if it then has more than `max_spans`.
    fn scan(
        &self,
        query: &Arc<LeafQuery>,
        sources: Vec<ScanSource>,
        found: &Arc<RequiredSpanMatches>,
        max_spans: usize,
    ) -> Result<bool, StorageError> {
        let filter = self.0.clone();
        let shared = found.clone();
        scan::for_each(query, sources, move |query, reader| {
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
        Ok(found.span_count.load(Ordering::Relaxed) <= max_spans)
    }
}

/// Returns the blocks before the horizon that may hold the root of a candidate, or `None` if too many candidates would
/// have to be looked up.
fn earlier_blocks(query: &Arc<LeafQuery>) -> Result<Option<Vec<Arc<StoredBlock>>>, StorageError> {
    if !distant::has_earlier_spans(query) {
        return Ok(Some(Vec::new()));
    }
    let horizon = distant::horizon(query).time;
    let sources = scan::candidate_sources(query)?;
    let before_horizon = || {
        query
            .view
            .blocks_newest_first(query.tenant(), TimeRange::new(UnixNanos(0), horizon))
    };
    let is_scan_cheaper = before_horizon().nth(sources.len()).is_none();
    let mut blocks: Vec<_> = if is_scan_cheaper && query.distant_search.unread.is_none() {
        before_horizon().cloned().collect()
    } else {
        let Some(mut traces) = rootless_candidates(query, sources)? else {
            return Ok(None);
        };
        traces.extend(distant::bridging_traces(query)?);
        let found = distant::blocks_before_horizon(query, &traces)?;
        found.into_iter().map(|found| found.block).collect()
    };
    blocks.retain(|block| block.summary.max_start < horizon.0);
    Ok(Some(blocks))
}

/// Returns the candidates without a root since the horizon in `sources`, or `None` if they do not fit into memory.
fn rootless_candidates(query: &Arc<LeafQuery>, sources: Vec<ScanSource>) -> Result<Option<Vec<TraceId>>, StorageError> {
    let max_traces = SourceSlice::max_traces(query);
    let memory = query.context.scoped();
    let rootless: Arc<Mutex<HashSet<TraceId>>> = Arc::default();
    let shared = rootless.clone();
    let shared_memory = memory.clone();
    // Most traces have their root in the same block, so they never enter the set.
    scan::for_each(query, sources.clone(), move |query, reader| {
        let source = reader.source();
        let matching = search::rows_reaching_threshold(query, source, TraceOrder::Newest, None)?;
        let Some(matching) = matching.filter(|rows| !rows.is_empty()) else {
            return Ok(ControlFlow::Continue(()));
        };
        let roots = recent_roots(query, source)?;
        let mut traces = source.trace_runs(query.tenant(), &matching)?;
        traces.retain(|(_, rows)| !roots.contains_any(rows));
        traces.dedup_by_key(|(trace, _)| *trace);
        shared_memory.reserve(traces.len() * BYTES_PER_ID, "looking for the roots of traces")?;
        let mut rootless = shared.lock();
        rootless.extend(traces.into_iter().map(|(trace, _)| trace));
        Ok(if rootless.len() > max_traces {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    })?;
    if rootless.lock().len() > max_traces {
        return Ok(None);
    }
    let shared = rootless.clone();
    scan::for_each(query, sources, move |query, reader| {
        if shared.lock().is_empty() {
            return Ok(ControlFlow::Break(()));
        }
        let roots = recent_roots(query, reader.source())?;
        let rooted = reader.source().trace_runs(query.tenant(), &roots)?;
        let mut rootless = shared.lock();
        for (trace, _) in rooted {
            rootless.remove(&trace);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    let traces = rootless.lock().drain().collect();
    Ok(Some(traces))
}

fn recent_roots(query: &LeafQuery, source: &mut dyn RowSource) -> Result<RowSet, StorageError> {
    let is_recent = FieldBound {
        field: SpanField::Start,
        min: distant::horizon(query).time.0,
        max: u64::MAX,
    };
    let roots = RowFilter::compile(&SpanFilter::without_parent())?.select(source, query.tenant(), &[is_recent])?;
    Ok(roots.unwrap_or_else(|| RowSet::empty(source.row_count())))
}

/// Estimates the number of traces in the heads and blocks of the time range.
pub(super) fn estimate_trace_count(query: &LeafQuery) -> usize {
    let in_heads = query.candidate_heads().map(|head| head.batch.rows.len());
    let in_blocks = query.blocks_near(Duration::ZERO).into_iter();
    let spans: usize = in_heads.chain(in_blocks.map(|block| block.summary.rows as usize)).sum();
    spans / SPANS_PER_TRACE
}
