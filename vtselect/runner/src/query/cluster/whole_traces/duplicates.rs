//! Finds the traces that have the same span in two parts, because a retried export was stored under both placements.
//!
//! Both records have the same start time, so it suffices that one part lists its traces where the times of the two
//! overlap. That is usually a few seconds. One late span or one fast clock can extend the overlap to hours, but only
//! one of the parts has many traces in these hours.

use super::Interruption;
use super::crossing::{MAX_TRACES_PER_REQUEST, TraceList, list_in_parts, listed_starts, look_up_in_parts};
use super::parts::{ListingScope, SplitParts};
use crate::query::cluster::extent_reader::FanoutContext;
use common_model::ids::TraceId;
use common_model::threshold::Threshold;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::SpanFilter;
use common_plan::query::parts::TimeRanges;
use std::collections::BTreeSet;
use std::time::Duration;

/// The starts of two records of a span differ by at most this, if one is a copy with rounded times.
pub(super) const MAX_START_ERROR: Duration = Duration::from_millis(1);

/// The length of a list that is cheap enough to discard.
const SHORT_LIST_TRACES: Threshold = Threshold::new(1 << 12, 8);

/// Says which of two overlapping parts lists its traces.
#[derive(Clone, Copy)]
enum ListingSide {
    Newer,
    Older,
}

/// Returns crossing traces, including all with a duplicate span. `starts` has the times to search in each part.
pub(super) async fn find(
    fanout: &FanoutContext,
    split: &SplitParts,
    starts: &[TimeRanges],
) -> Result<BTreeSet<TraceId>, Interruption> {
    let mut pending: Vec<TimeRange> = overlap(split, starts).iter().collect();
    let mut traces = BTreeSet::new();
    while let Some(range) = pending.pop() {
        if let Some(lists) = list_either_side(fanout, split, starts, range).await? {
            let window = listed_starts(&lists).widened(MAX_START_ERROR, MAX_START_ERROR);
            let found = look_up_in_parts(fanout, split, &lists, TraceList::all, &window).await?;
            traces.extend(found.into_iter().flatten());
        } else if range.start < range.end {
            let middle = range.start.0.midpoint(range.end.0);
            pending.push(TimeRange::new(range.start, UnixNanos(middle)));
            pending.push(TimeRange::new(UnixNanos(middle + 1), range.end));
        } else {
            return Err(Interruption::TooManyTraces);
        }
        if traces.len() > MAX_TRACES_PER_REQUEST {
            return Err(Interruption::TooManyTraces);
        }
    }
    Ok(traces)
}

/// Returns the times that are among the `starts` of two parts of a slot.
pub(super) fn overlap(split: &SplitParts, starts: &[TimeRanges]) -> TimeRanges {
    let scopes = scopes(split, starts, ListingSide::Newer, TimeRange::ALL);
    scopes.iter().flat_map(|scope| scope.matching.iter()).collect()
}

/// Returns the list of each part, or `None` if `range` has too many traces.
async fn list_either_side(
    fanout: &FanoutContext,
    split: &SplitParts,
    starts: &[TimeRanges],
    range: TimeRange,
) -> Result<Option<Vec<TraceList>>, Interruption> {
    for (side, limit) in [
        (ListingSide::Newer, SHORT_LIST_TRACES.get()),
        (ListingSide::Older, SHORT_LIST_TRACES.get()),
        (ListingSide::Newer, MAX_TRACES_PER_REQUEST),
    ] {
        let scopes = scopes(split, starts, side, range);
        let outcome = list_in_parts(fanout, split, &scopes, limit).await;
        match outcome {
            Err(Interruption::TooManyTraces) => {}
            outcome => return outcome.map(Some),
        }
    }
    Ok(None)
}

/// Returns a scope for each part: its overlaps within `range` in which it is on this side.
fn scopes(split: &SplitParts, starts: &[TimeRanges], side: ListingSide, range: TimeRange) -> Vec<ListingScope> {
    let mut scopes = Vec::new();
    for (part, own_starts) in split.parts.iter().zip(starts) {
        let mut opposite = TimeRanges::default();
        for (other, other_starts) in split.parts.iter().zip(starts) {
            let is_on_side = match side {
                ListingSide::Newer => part.last_epoch() >= other.last_epoch(),
                ListingSide::Older => part.last_epoch() <= other.last_epoch(),
            };
            if is_on_side && part.shares_slots_with(other) {
                opposite = opposite.union(other_starts);
            }
        }
        scopes.push(ListingScope {
            matching: own_starts.intersection(&opposite).intersection(&range.into()),
            filter: SpanFilter::All,
            rootless: TimeRanges::default(),
        });
    }
    scopes
}
