//! Finds the blocks of long traces outside the [`TraceWindow`] of their candidate spans.
//!
//! Few traces have any, so they are looked up in the index of each partition, whose filters reject most lookups. After
//! the window, that applies to all traces, or to the rootless ones if the query needs only roots. It is free for a query
//! of recent data, because its window reaches the newest partition. Before the [`TraceHorizon`], only the traces that
//! visibly began earlier are looked up.

use super::load::load_nodes;
use crate::leaf::UnreadPartitions;
use crate::leaf::filter::{FieldBound, RowFilter};
use crate::leaf::fragments::{FoundBlocks, NumberedTraces, TraceWindow, look_up_blocks};
use crate::leaf::query::LeafQuery;
use common_model::ids::TraceId;
use common_model::span::duration_nanos;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{CaveatReason, QueryError};
use common_plan::query::traces::TraceHorizon;
use common_plan::query::{QueryShape, SpanField, SpanFilter};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::{RowSet, RowSource as _};
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// This many partitions are searched in each direction regardless of the budget. They cover the default retention.
const MIN_PARTITIONS: usize = 8;

/// The number of lookups, each of one trace in one partition, that a plan may spend on further partitions if its
/// result may be partial.
const LOOKUP_BUDGET: usize = 1 << 22;

const BUDGET_EXCEEDED: &str = "the query evaluates too many traces to search all partitions for their spans, so traces \
    that last more than a week may be incomplete: narrow the query, or set --storage.maxTraceDuration=0";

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

pub(super) fn horizon(query: &LeafQuery) -> TraceHorizon {
    TraceHorizon::new(query.plan.range, query.max_trace_duration.unwrap_or(Duration::MAX))
}

/// False if the tenant has no spans before the horizon.
pub(super) fn has_earlier_spans(query: &LeafQuery) -> bool {
    let time = horizon(query).time;
    query.distant_search.unread.is_some()
        || stored_starts(query).next().is_some_and(|starts| starts.start < time)
        || query.heads().any(|head| head.min_start < time.0)
}

pub(super) fn has_spans_after(query: &LeafQuery, time: UnixNanos) -> bool {
    stored_starts(query).next_back().is_some_and(|starts| starts.end > time)
}

/// Returns the earliest start that is searched for all traces: the horizon, unless that is beyond the budget.
pub(super) fn first_searched_start(query: &LeafQuery, window: TraceWindow, trace_count: usize) -> UnixNanos {
    let window_start = window.starts().start;
    let partitions = starts_between(query, horizon(query).time, window_start);
    affordable_starts(query, partitions, trace_count).map_or(window_start, |starts| starts.start)
}

/// Returns the blocks of the partitions after `time` that may hold spans of the `wanted` traces.
pub(super) fn blocks_after(
    query: &Arc<LeafQuery>,
    time: UnixNanos,
    traces: &Arc<NumberedTraces>,
    wanted: &RowSet,
) -> Result<FoundBlocks, StorageError> {
    let partitions = stored_starts(query).filter(|starts| starts.end > time);
    look_up(query, partitions.collect(), traces, wanted)
}

/// Returns the blocks that end before the horizon and may hold spans of the `wanted` traces.
pub(super) fn blocks_before_horizon(
    query: &Arc<LeafQuery>,
    traces: &Arc<NumberedTraces>,
    wanted: &RowSet,
) -> Result<FoundBlocks, StorageError> {
    check_unread_traces(query, traces, wanted)?;
    let horizon = horizon(query).time;
    let mut blocks = look_up(query, starts_between(query, UnixNanos(0), horizon), traces, wanted)?;
    blocks.retain(|_, found| found.block.summary.max_start < horizon.0);
    Ok(blocks)
}

/// Returns the start times of each partition backward from `end`, which is exclusive, to `start`.
fn starts_between(query: &LeafQuery, start: UnixNanos, end: UnixNanos) -> Vec<TimeRange> {
    if end <= start {
        return Vec::new();
    }
    let clamp = |starts: TimeRange| TimeRange::new(starts.start.max(start), starts.end.min(UnixNanos(end.0 - 1)));
    let partitions = stored_starts(query).rev().map(clamp);
    partitions.filter(|starts| !starts.is_empty()).collect()
}

fn look_up(
    query: &Arc<LeafQuery>,
    partitions: Vec<TimeRange>,
    traces: &Arc<NumberedTraces>,
    wanted: &RowSet,
) -> Result<FoundBlocks, StorageError> {
    match affordable_starts(query, partitions, wanted.count() as usize) {
        Some(starts) => look_up_blocks(query, starts, traces, wanted.iter().collect()),
        None => Ok(FoundBlocks::new()),
    }
}

/// Returns the start times of as many of `partitions` as the budget allows for these traces, and charges them to it. The
/// nearest partition is the first.
fn affordable_starts(query: &LeafQuery, mut partitions: Vec<TimeRange>, trace_count: usize) -> Option<TimeRange> {
    if !query.context.is_partial_allowed() {
        return partitions
            .into_iter()
            .reduce(TimeRange::hull)
            .filter(|_| trace_count > 0);
    }
    // The steps of a plan that get here run one after another.
    let remaining = &query.distant_search.remaining_lookups;
    let affordable = MIN_PARTITIONS + remaining.load(Ordering::Relaxed).checked_div(trace_count)?;
    if partitions.len() > affordable {
        partitions.truncate(affordable);
        query
            .context
            .caveats()
            .add(CaveatReason::IncompleteTrace, BUDGET_EXCEEDED);
    }
    remaining.fetch_sub(
        partitions.len().saturating_sub(MIN_PARTITIONS) * trace_count,
        Ordering::Relaxed,
    );
    partitions.into_iter().reduce(TimeRange::hull)
}

/// Returns the start times in the tenant's blocks of each partition, oldest first.
fn stored_starts(query: &LeafQuery) -> impl DoubleEndedIterator<Item = TimeRange> {
    query.view.partitions().filter_map(|partition| {
        let totals = partition.blocks.of_tenant(query.tenant()).iter();
        totals.map(|total| total.starts).reduce(TimeRange::hull)
    })
}

/// Fails if conditions would miss the cold part of a trace. A plain list shows by itself that a root is missing.
fn check_unread_traces(query: &LeafQuery, traces: &NumberedTraces, wanted: &RowSet) -> Result<(), QueryError> {
    let plan = &query.plan;
    let has_no_stages = matches!(&plan.shape, QueryShape::Summaries(search) if search.stages.is_empty());
    if wanted.is_empty() || (has_no_stages && !plan.filter.needs_trace()) {
        return Ok(());
    }
    query.check_unread(|unread| unread.has_any_trace(&Vec::from_iter(wanted.iter().map(|trace| traces.hash(trace)))))
}

/// Returns the traces with a span that [bridges](TraceHorizon::is_bridged_by) the horizon, possibly with duplicates.
pub(super) fn bridging_traces(query: &LeafQuery) -> Result<Vec<TraceId>, StorageError> {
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
        let runs = runs.into_iter().zip(0..).collect();
        let spans = load_nodes(rows, &runs, &[SpanField::Start, SpanField::Duration])?
            .map(|(_, node)| node)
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
