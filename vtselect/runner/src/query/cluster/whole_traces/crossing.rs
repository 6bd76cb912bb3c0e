//! Finds the crossing traces: each part lists the ids of some traces, and the other parts of their slots look them up.

use super::Interruption;
use super::parts::{ListingScope, SplitPart, SplitParts};
use crate::query::cluster::extent_reader::FanoutContext;
use crate::query::cluster::response_buffer::ResultReservation;
use common_cluster::Slot;
use common_model::ids::TraceId;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::graph::CHILD_SEARCH_MARGIN;
use common_plan::query::parts::{HiddenSpans, HiddenTraces, PartQuery, TimeRanges};
use common_plan::query::{QueryResult, SpanFilter};
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum number of trace ids in one request. They take 2 MiB of the 3 MiB that an encoded plan may have.
pub(super) const MAX_TRACES_PER_REQUEST: usize = 1 << 17;

/// All lists together use at most the query's memory limit divided by this number, because requests hold copies.
const MEMORY_LIMIT_DIVISOR: usize = 8;

/// Selects some traces of a list.
type TraceSelector = fn(&TraceList) -> &[TraceId];

/// Trace ids from one part, and the memory that is reserved for them.
#[derive(Default)]
pub(super) struct TraceList {
    pub traces: Vec<TraceId>,
    /// The number of leading traces that matched the scope's filter. The others are rootless.
    matching_count: usize,
    /// The times that were searched.
    starts: Vec<TimeRange>,
    memory: Vec<ResultReservation>,
}

impl TraceList {
    pub(super) fn all(&self) -> &[TraceId] {
        &self.traces
    }

    pub(super) fn rootless(&self) -> &[TraceId] {
        self.traces.get(self.matching_count..).unwrap_or_default()
    }

    /// Returns the spans that `part` has gained in `scope.matching` since it made this list, except in listed traces.
    pub(super) fn unlisted_spans(&self, part: &SplitPart, scope: &ListingScope) -> Option<HiddenSpans> {
        if scope.matching.is_empty() {
            return None;
        }
        let slots = (0..part.extent.slots)
            .map(|slot| part.slots.contains(Slot(slot)))
            .collect();
        let listed = self.traces.clone();
        Some(HiddenSpans {
            starts: scope.matching.clone(),
            traces: HiddenTraces::Unlisted { slots, listed },
        })
    }

    /// Adds the traces that `query` returns at `starts`. Sends no request if the part has no spans then.
    async fn add_from(
        &mut self,
        fanout: &FanoutContext,
        part: &SplitPart,
        starts: &TimeRanges,
        filter: SpanFilter,
        query: PartQuery,
    ) -> Result<(), QueryError> {
        let mut stored = part.starts();
        if matches!(query, PartQuery::Rootless { .. }) {
            // This query is repeated to find the spans that have arrived since the inventory.
            stored = stored.widened(Duration::ZERO, CHILD_SEARCH_MARGIN);
        }
        let Some(range) = starts.intersection(&stored).bounds() else {
            return Ok(());
        };
        let (QueryResult::TraceIds(traces), memory) = part.query(fanout, range, filter, query).await? else {
            return Err(QueryError::Storage("a storage node returned no trace ids".into()));
        };
        if !traces.is_empty() {
            self.traces.extend(traces);
            self.starts.push(range);
            self.memory.extend(memory);
        }
        Ok(())
    }
}

/// The result of the search.
pub(super) struct CrossingTraces {
    pub traces: BTreeSet<TraceId>,
    /// The traces that each part has listed, whether or not they cross.
    pub lists: Vec<TraceList>,
    /// The times at which all listed traces were looked up.
    pub window: TimeRanges,
}

impl CrossingTraces {
    /// `scopes` has one entry for each part.
    pub(super) async fn find(
        fanout: &FanoutContext,
        split: &SplitParts,
        scopes: &[ListingScope],
    ) -> Result<Self, Interruption> {
        let lists = list_in_parts(fanout, split, scopes, MAX_TRACES_PER_REQUEST).await?;
        let window = TimeRanges::from(TimeRange::ALL);
        let found = look_up_in_parts(fanout, split, &lists, TraceList::all, &window).await?;
        let traces = found.into_iter().flatten().collect();
        Ok(Self { traces, lists, window })
    }
}

/// Returns the number of trace ids that `hidden` adds to a request.
pub(super) fn trace_count(hidden: &[HiddenSpans]) -> usize {
    hidden.iter().map(|spans| spans.traces.listed().len()).sum()
}

/// Returns the length up to which a list for each part fits into memory.
fn traces_per_part_in_budget(fanout: &FanoutContext, split: &SplitParts) -> usize {
    let traces_in_budget = fanout.output.context.memory_limit() / MEMORY_LIMIT_DIVISOR / size_of::<TraceId>();
    traces_in_budget / split.parts.len().max(1)
}

/// Returns the list of each part. Fails if one has more than `limit` traces, or more than fit into memory.
pub(super) async fn list_in_parts(
    fanout: &FanoutContext,
    split: &SplitParts,
    scopes: &[ListingScope],
    limit: usize,
) -> Result<Vec<TraceList>, Interruption> {
    let limit = limit.min(traces_per_part_in_budget(fanout, split));
    let mut listings = Vec::new();
    for (part, scope) in split.parts.iter().zip(scopes) {
        listings.push(list(fanout, part, scope, limit));
    }
    try_join_all(listings).await
}

async fn list(
    fanout: &FanoutContext,
    part: &SplitPart,
    scope: &ListingScope,
    limit: usize,
) -> Result<TraceList, Interruption> {
    let mut list = TraceList::default();
    let filter = scope.filter.clone().and(scope.matching.to_filter());
    list.add_from(fanout, part, &scope.matching, filter, PartQuery::Matching { limit })
        .await?;
    list.matching_count = list.traces.len();
    let starts = scope.rootless.clone();
    let rootless = PartQuery::Rootless { starts, limit };
    list.add_from(fanout, part, &scope.rootless, SpanFilter::All, rootless)
        .await?;
    if list.traces.len() > limit {
        return Err(Interruption::TooManyTraces);
    }
    Ok(list)
}

/// Returns the times at which the listed traces were found.
pub(super) fn listed_starts(lists: &[TraceList]) -> TimeRanges {
    lists.iter().flat_map(|list| &list.starts).copied().collect()
}

/// Returns for each part the traces that it has within `window`, among those that the other parts have listed.
pub(super) async fn look_up_in_parts(
    fanout: &FanoutContext,
    split: &SplitParts,
    lists: &[TraceList],
    select: TraceSelector,
    window: &TimeRanges,
) -> Result<Vec<Vec<TraceId>>, QueryError> {
    let mut lookups = Vec::new();
    for part in &split.parts {
        lookups.push(look_up(
            fanout,
            part,
            window,
            listed_by_others(split, lists, select, part),
        ));
    }
    try_join_all(lookups).await
}

/// Returns those of `traces` that the part has.
async fn look_up(
    fanout: &FanoutContext,
    part: &SplitPart,
    window: &TimeRanges,
    traces: Vec<TraceId>,
) -> Result<Vec<TraceId>, QueryError> {
    let mut found = TraceList::default();
    for traces in traces.chunks(MAX_TRACES_PER_REQUEST) {
        let query = PartQuery::Stored(traces.to_vec());
        found.add_from(fanout, part, window, SpanFilter::All, query).await?;
    }
    Ok(found.traces)
}

/// Returns the traces in the slots of `part` that other parts have listed.
pub(super) fn listed_by_others(
    split: &SplitParts,
    lists: &[TraceList],
    select: TraceSelector,
    part: &SplitPart,
) -> Vec<TraceId> {
    let others = split
        .parts
        .iter()
        .zip(lists)
        .filter(|(other, _)| part.shares_slots_with(other));
    in_slots_of(part, others.flat_map(|(_, list)| select(list)))
}

pub(super) fn in_slots_of<'t>(part: &SplitPart, traces: impl Iterator<Item = &'t TraceId>) -> Vec<TraceId> {
    let is_in_slots = |trace: &TraceId| part.slots.contains(Slot::for_trace(*trace, part.extent.slots));
    traces.copied().filter(is_in_slots).collect()
}
