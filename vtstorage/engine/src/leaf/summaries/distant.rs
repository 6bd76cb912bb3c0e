//! Finds the blocks of long traces outside the [`TraceWindow`] of their candidate spans.
//!
//! Few traces have any, so they are looked up in the index of each partition, whose filters reject most lookups. All
//! traces are looked up after the [`TraceHorizon`]. That is free for a query of recent data, because its window reaches
//! the newest partition. Before the horizon, only the traces that visibly began earlier are looked up.

use super::load::load_times;
use super::window::{BlockWithTraces, TraceWindow};
use crate::leaf::UnreadPartitions;
use crate::leaf::filter::{FieldBound, RowFilter};
use crate::leaf::query::LeafQuery;
use common_model::ids::TraceId;
use common_model::span::duration_nanos;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::CaveatReason;
use common_plan::query::traces::TraceHorizon;
use common_plan::query::{QueryShape, SpanField, SpanFilter};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::RowSource as _;
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// This many partitions are searched in each direction regardless of the budget. They cover the default retention.
const MIN_PARTITIONS: usize = 8;

/// The number of lookups, each of one trace in one partition, that a plan may spend on further partitions.
const LOOKUP_BUDGET: usize = 1 << 22;

const BUDGET_EXCEEDED: &str = "the query evaluates too many traces to search all partitions for their spans, so traces \
    that last more than a week may be incomplete: narrow the query, or set --storage.maxTraceDuration=0";
const UNREAD_TRACE: &str = "some traces seem to begin in object storage, which this query did not read: \
    extend the time range to their start";
const UNREAD_SPAN: &str = "spans in object storage may last into the time range, but this query did not read them: \
    extend the time range to their start";

/// The state of one plan's search for distant spans.
pub(in crate::leaf) struct DistantSearch {
    pub(super) remaining_lookups: AtomicUsize,
    pub(in crate::leaf) unread: Option<Arc<dyn UnreadPartitions>>,
}

impl Default for DistantSearch {
    fn default() -> Self {
        Self {
            remaining_lookups: LOOKUP_BUDGET.into(),
            unread: None,
        }
    }
}

pub(in crate::leaf) fn horizon(query: &LeafQuery) -> TraceHorizon {
    TraceHorizon::new(query.plan.range, query.max_trace_duration.unwrap_or(Duration::MAX))
}

/// False if the tenant has no spans before the horizon.
pub(in crate::leaf) fn has_earlier_spans(query: &LeafQuery) -> bool {
    let time = horizon(query).time;
    query.distant_search.unread.is_some()
        || stored_starts(query).next().is_some_and(|starts| starts.start < time)
        || query.heads().any(|head| head.min_start < time.0)
}

/// Returns the blocks from the horizon to the end of `window` that may hold spans of `traces`.
pub(in crate::leaf) fn blocks_since_horizon(
    query: &Arc<LeafQuery>,
    window: TraceWindow,
    traces: &[TraceId],
) -> Result<Vec<BlockWithTraces>, StorageError> {
    let mut blocks = look_up_between(query, horizon(query).time, window.starts().start, traces)?;
    blocks.retain(|found| !window.overlaps(&found.block));
    blocks.extend(window.blocks_with(query, traces)?);
    Ok(blocks)
}

/// Returns the blocks that may hold spans of `traces` from after `window`.
pub(in crate::leaf) fn blocks_after(
    query: &Arc<LeafQuery>,
    window: TraceWindow,
    traces: &[TraceId],
) -> Result<Vec<BlockWithTraces>, StorageError> {
    let end = window.starts().end;
    let partitions = stored_starts(query).filter(|starts| starts.end > end);
    let mut blocks = look_up(query, partitions.collect(), traces)?;
    blocks.retain(|found| found.block.summary.max_start > end.0);
    Ok(blocks)
}

/// Returns the blocks that may hold spans of `traces` from before the horizon.
pub(in crate::leaf) fn blocks_before_horizon(
    query: &Arc<LeafQuery>,
    traces: &[TraceId],
) -> Result<Vec<BlockWithTraces>, StorageError> {
    report_unread_traces(query, traces);
    look_up_between(query, UnixNanos(0), horizon(query).time, traces)
}

/// Looks up traces backward from `end`, which is exclusive, to `start`.
fn look_up_between(
    query: &Arc<LeafQuery>,
    start: UnixNanos,
    end: UnixNanos,
    traces: &[TraceId],
) -> Result<Vec<BlockWithTraces>, StorageError> {
    if end <= start {
        return Ok(Vec::new());
    }
    let clamp = |starts: TimeRange| TimeRange::new(starts.start.max(start), starts.end.min(UnixNanos(end.0 - 1)));
    let partitions = stored_starts(query)
        .rev()
        .map(clamp)
        .filter(|starts| !starts.is_empty());
    look_up(query, partitions.collect(), traces)
}

/// Looks up traces in as many of `partitions` as the budget allows. The nearest partition is the first.
fn look_up(
    query: &Arc<LeafQuery>,
    mut partitions: Vec<TimeRange>,
    traces: &[TraceId],
) -> Result<Vec<BlockWithTraces>, StorageError> {
    if traces.is_empty() {
        return Ok(Vec::new());
    }
    // The steps of a plan that get here run one after another.
    let remaining = &query.distant_search.remaining_lookups;
    let affordable = MIN_PARTITIONS + remaining.load(Ordering::Relaxed) / traces.len();
    if partitions.len() > affordable {
        partitions.truncate(affordable);
        query
            .context
            .caveats()
            .add(CaveatReason::IncompleteTrace, BUDGET_EXCEEDED);
    }
    remaining.fetch_sub(
        partitions.len().saturating_sub(MIN_PARTITIONS) * traces.len(),
        Ordering::Relaxed,
    );
    match partitions.into_iter().reduce(TimeRange::hull) {
        Some(starts) => TraceWindow::new(starts).look_up(query, traces),
        None => Ok(Vec::new()),
    }
}

/// Returns the start times in the tenant's blocks of each partition, oldest first.
fn stored_starts(query: &LeafQuery) -> impl DoubleEndedIterator<Item = TimeRange> {
    query.view.partitions().filter_map(|partition| {
        let totals = partition.blocks.of_tenant(query.tenant()).iter();
        totals.map(|total| total.starts).reduce(TimeRange::hull)
    })
}

/// Adds a caveat if conditions miss the cold part of a trace. A plain list shows by itself that a root is missing.
fn report_unread_traces(query: &LeafQuery, traces: &[TraceId]) {
    let plan = &query.plan;
    let has_no_stages = matches!(&plan.shape, QueryShape::Summaries(search) if search.stages.is_empty());
    if traces.is_empty() || (has_no_stages && !plan.filter.needs_trace()) {
        return;
    }
    if let Some(unread) = &query.distant_search.unread
        && unread.has_any_trace(&traces.iter().map(TraceId::hash).collect::<Vec<_>>())
    {
        query.context.caveats().add(CaveatReason::IncompleteTrace, UNREAD_TRACE);
    }
}

/// Adds a caveat if a search by overlap misses cold spans.
pub(super) fn report_unread_spans(query: &LeafQuery) {
    if let Some(unread) = &query.distant_search.unread
        && query.search_range().matches_overlap
        && unread.has_span_lasting_until(query.plan.range.start)
    {
        query.context.caveats().add(CaveatReason::LongSpans, UNREAD_SPAN);
    }
}

/// Returns the traces with a span that [bridges](TraceHorizon::is_bridged_by) the horizon, possibly with duplicates.
pub(in crate::leaf) fn bridging_traces(query: &LeafQuery) -> Result<Vec<TraceId>, StorageError> {
    let horizon = horizon(query);
    let mut traces = Vec::new();
    for head in query.heads().filter(|head| head.min_start < horizon.time.0) {
        let rows = head.batch.rows.iter();
        let bridging = rows.filter(|row| horizon.is_bridged_by(row.start, duration_nanos(row.start, row.end)));
        traces.extend(bridging.map(|row| row.trace_id));
    }
    let range_start = query.plan.range.start;
    let min_duration = range_start.0 - horizon.time.0;
    let at_start = query
        .view
        .blocks_newest_first(query.tenant(), TimeRange::new(range_start, range_start));
    for block in at_start.chain(query.view.blocks_lasting_until(query.tenant(), range_start)) {
        if block.summary.min_start < horizon.time.0 && block.summary.max_duration >= min_duration {
            let spans = long_spans(query, block, min_duration)?;
            let bridging = spans
                .iter()
                .filter(|span| horizon.is_bridged_by(span.start, span.duration));
            traces.extend(bridging.map(|span| span.trace));
        }
    }
    Ok(traces)
}

struct LongSpan {
    trace: TraceId,
    start: u64,
    duration: u64,
}

/// Returns the tenant's spans of at least `min_duration`. They are cached, because every search during such a span
/// needs them.
fn long_spans(query: &LeafQuery, block: &StoredBlock, min_duration: u64) -> Result<Arc<Vec<LongSpan>>, StorageError> {
    let key = xxh3_128_with_seed(format!("spans of at least {min_duration}").as_bytes(), query.tenant().0);
    if let Some(spans) = block.cached(key) {
        return Ok(spans);
    }
    query.read_unrestricted_block(block, |rows| {
        let is_long = FieldBound {
            field: SpanField::Duration,
            min: min_duration,
            max: u64::MAX,
        };
        let Some(long) = RowFilter::compile(&SpanFilter::All)?.select(rows, query.tenant(), &[is_long])? else {
            return Ok(Arc::default());
        };
        let (ids, runs): (Vec<_>, Vec<_>) = rows.trace_runs(query.tenant(), &long)?.into_iter().unzip();
        let nodes = load_times(rows, &runs.into_iter().zip(0..).collect())?;
        let spans = nodes
            .iter()
            .filter(|node| node.duration >= min_duration)
            .filter_map(|node| {
                Some(LongSpan {
                    trace: *ids.get(node.trace as usize)?,
                    start: node.start,
                    duration: node.duration,
                })
            });
        let spans = Arc::new(spans.collect::<Vec<_>>());
        block.cache(key, spans.clone(), size_of_val(spans.as_slice()));
        Ok(spans)
    })
}
