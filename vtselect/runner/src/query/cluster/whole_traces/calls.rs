//! Finds the crossing traces of the service graph. Rollups make it too cheap to list all its traces. But a crossing
//! trace either lacks its root in one part, or has a [duplicate](duplicates) of it.

use super::crossing::{
    CrossingTraces, MAX_TRACES_PER_REQUEST, TraceList, list_in_parts, listed_starts, look_up_in_parts,
};
use super::parts::{ListingScope, SplitPart, SplitParts};
use super::{Interruption, duplicates};
use crate::query::cluster::extent_reader::FanoutContext;
use common_model::threshold::Threshold;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::SpanFilter;
use common_plan::query::graph::CHILD_SEARCH_MARGIN;
use common_plan::query::parts::TimeRanges;
use std::time::Duration;

/// A part lists all its traces of a day with at most this many spans. The other parts then need not search that day,
/// which matters if a few late spans arrive for many old days.
const MAX_SPARSE_DAY_SPANS: Threshold<u64> = Threshold::new(1 << 14, 32);

/// Listing the traces without a root reads each block once. A day with more spans than this is too large to be listed
/// only because a clock may be behind.
const MAX_SPANS_FOR_WRONG_CLOCKS: u64 = 1 << 22;

/// Returns a scope for each part.
pub(super) fn scopes(split: &SplitParts) -> Vec<ListingScope> {
    let relevant = relevant_starts(split);
    let scope = |part: &SplitPart| {
        // With clock skew, a parent can also start after its child.
        let near_others = split.with_trace_margin(&split.times_of_others(part, dense_starts));
        let mut rootless = near_others.intersection(&dense_starts(part));
        // An earlier parent is found at any distance, as on a single node.
        if let Some(unlisted) = split
            .times_of_others(part, |other| unlisted_starts(split, other))
            .bounds()
        {
            let first = unlisted.start.saturating_add(split.max_trace_duration);
            rootless = rootless.union(&TimeRange::new(first, UnixNanos(u64::MAX)).into());
        }
        let mut needed = relevant.clone();
        // A client span in the range is also answered by a child whose clock is behind.
        if split.times_of_others(part, SplitPart::starts).overlaps(split.range) {
            let days = part.inventory.days.values();
            let small = days.filter(|day| day.spans <= MAX_SPANS_FOR_WRONG_CLOCKS);
            let small: TimeRanges = small.map(|day| day.starts).collect();
            needed = needed.union(&small.intersection(&split.with_trace_margin(&split.range.into())));
        }
        ListingScope {
            matching: fully_listed_starts(split, part),
            filter: SpanFilter::All,
            rootless: rootless.intersection(&needed),
        }
    };
    split.parts.iter().map(scope).collect()
}

/// Finds the traces in which a call of the time range may cross.
pub(super) async fn find_crossing(
    fanout: &FanoutContext,
    split: &SplitParts,
    scopes: &[ListingScope],
) -> Result<CrossingTraces, Interruption> {
    let relevant = relevant_starts(split);
    let lists = list_in_parts(fanout, split, scopes, MAX_TRACES_PER_REQUEST).await?;
    let listed = listed_starts(&lists);

    let distant_children = listed.widened(Duration::ZERO, Duration::MAX);
    let window = split.with_trace_margin(&listed).union(&distant_children);
    let mut found = look_up_in_parts(fanout, split, &lists, TraceList::all, &window).await?;

    let distant_parents = listed.widened(Duration::MAX, Duration::ZERO).without(&window);
    found.extend(look_up_in_parts(fanout, split, &lists, TraceList::rootless, &distant_parents).await?);

    let mut unlisted = Vec::new();
    for part in &split.parts {
        unlisted.push(unlisted_starts(split, part).intersection(&relevant));
    }
    let mut traces = duplicates::find(fanout, split, &unlisted).await?;
    traces.extend(found.into_iter().flatten());
    Ok(CrossingTraces { traces, lists, window })
}

/// Returns the time range with a margin. A part does not list a trace whose root is in the same block. If it lacks a
/// span in between, the part that has this span must list the trace. A child can start at any later time.
fn relevant_starts(split: &SplitParts) -> TimeRanges {
    let longest_block = split.parts.iter().map(|part| part.inventory.longest_block).max();
    let margin = longest_block.unwrap_or_default().saturating_add(CHILD_SEARCH_MARGIN);
    TimeRanges::from(split.range).widened(margin, Duration::MAX)
}

/// Like [`SplitPart::starts`], without sparse days. A margin includes the spans that arrive during the query.
fn dense_starts(part: &SplitPart) -> TimeRanges {
    let days = part.inventory.days.values();
    let dense = days.filter(|day| day.spans > MAX_SPARSE_DAY_SPANS.get());
    let starts: TimeRanges = dense.map(|day| day.starts).collect();
    starts.widened(Duration::ZERO, CHILD_SEARCH_MARGIN)
}

/// Returns the times at which a part lists all its traces.
fn fully_listed_starts(split: &SplitParts, part: &SplitPart) -> TimeRanges {
    let near_others = split.with_trace_margin(&split.times_of_others(part, SplitPart::starts));
    let near_range = split.with_trace_margin(&split.range.into());
    near_others.intersection(&near_range).without(&dense_starts(part))
}

/// Returns the times at which a part has traces that it does not list.
fn unlisted_starts(split: &SplitParts, part: &SplitPart) -> TimeRanges {
    part.starts().without(&fully_listed_starts(split, part))
}
