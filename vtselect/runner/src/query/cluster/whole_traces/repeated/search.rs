//! Finds the repeated traces. Each range of epochs between two boundaries is a part, whichever nodes hold it, and only
//! the traces that cross where the times of two parts overlap are examined.

use super::epochs::{EpochBoundaries, Epochs, LOCAL_EPOCHS, within_epochs};
use crate::query::cluster::extent_reader::FanoutContext;
use crate::query::cluster::response_buffer::ResultReservation;
use crate::query::cluster::search::slots_of_traces;
use crate::query::cluster::whole_traces::Interruption;
use crate::query::cluster::whole_traces::duplicates::{self, MAX_START_ERROR};
use crate::query::cluster::whole_traces::fetched::in_slot_order;
use crate::query::cluster::whole_traces::parts::{SplitPart, SplitParts};
use common_cluster::Extent;
use common_model::ids::{TenantId, TraceId};
use common_model::threshold::Threshold;
use common_model::time::TimeRange;
use common_plan::contract::{PlanOptions, QueryError};
use common_plan::query::parts::TimeRanges;
use common_plan::query::states::State;
use common_plan::query::traces::{SearchRange, TraceHorizon};
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, FunctionKind, Predicate, QueryPlan, QueryResult,
    QueryShape, SpanField, SpanFilter, TextMatch,
};
use futures::future::try_join_all;
use std::collections::BTreeSet;

/// Maximum number of traces that one plan leaves out. Their ids take a third of the size that an encoded plan may have.
const MAX_REPEATED_TRACES: usize = 1 << 15;

/// Number of traces whose span ids are counted at a time.
const TRACES_PER_COUNT: Threshold = Threshold::new(1 << 10, 16);

/// The traces in which a span id occurs more than once.
pub(super) struct RepeatedTraces {
    pub traces: BTreeSet<TraceId>,
    /// Contains the starts of all records that may be merged with another.
    pub starts: TimeRange,
    pub horizon: TraceHorizon,
}

impl RepeatedTraces {
    /// True if a later search has found nothing new.
    fn covers(&self, later: &Self) -> bool {
        let has_times = self.starts.start <= later.starts.start && later.starts.end <= self.starts.end;
        has_times && later.traces.is_subset(&self.traces)
    }
}

/// Returns the repeated traces that can affect `plan`, or `None` if no write can make a trace one of them either.
pub(super) async fn find(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    extent: &Extent,
) -> Result<Option<RepeatedTraces>, Interruption> {
    let state = fanout.state()?;
    let boundaries = EpochBoundaries::from_state(&state);
    let extent = extent.within(&boundaries.slots);
    if extent.is_empty() {
        return Ok(None);
    }
    let range = SearchRange::for_plan(plan, &fanout.output.context);
    let fanout = &without_plan_options(fanout);
    let split = SplitParts::new(load_parts(fanout, plan, &extent, &boundaries).await?, plan, plan.range);
    let is_newest = |part: &SplitPart| part.last_epoch() == Some(LOCAL_EPOCHS.1);
    if split.parts.iter().all(is_newest) && state.sealed.0 + 1 >= state.epoch.0 {
        return Ok(None);
    }

    let starts: Vec<TimeRanges> = split.parts.iter().map(|part| relevant_starts(plan, part)).collect();
    let mut repeated = RepeatedTraces {
        traces: BTreeSet::new(),
        starts: plan.range,
        horizon: split.horizon,
    };
    if let Some(overlap) = duplicates::overlap(&split, &starts).bounds() {
        repeated.starts = overlap;
        let crossing = duplicates::find(fanout, &split, &starts).await?;
        let crossing = in_slot_order(&crossing);
        let is_in_range = plan.range.contains(overlap.start) && plan.range.contains(overlap.end);
        let may_be_unrelated = plan.shape.needs_whole_traces() && !is_in_range;
        for batch in crossing.chunks(TRACES_PER_COUNT.get()) {
            let mut found = with_repeated_ids(fanout, plan.tenant, &extent, batch, overlap).await?;
            if may_be_unrelated && !found.is_empty() {
                found = with_record_in(fanout, plan.tenant, &extent, &found, range).await?;
            }
            repeated.traces.extend(found);
            if repeated.traces.len() > MAX_REPEATED_TRACES {
                return Err(Interruption::TooManyTraces);
            }
        }
    }
    Ok(Some(repeated))
}

/// Searches again, and returns the result if it has anything that `known` lacks.
pub(super) async fn find_more(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    extent: &Extent,
    known: Option<&RepeatedTraces>,
) -> Result<Option<RepeatedTraces>, Interruption> {
    // The result is already marked as inexact, and each step would wait for the missing nodes again.
    if fanout.output.context.is_partial() {
        return Ok(None);
    }
    let later = find(fanout, plan, extent).await?;
    Ok(later.filter(|later| !later.traces.is_empty() && known.is_none_or(|known| !known.covers(later))))
}

/// Returns a context for auxiliary plans, which the hints and limits of the request must not shorten.
pub(super) fn without_plan_options(fanout: &FanoutContext) -> FanoutContext {
    let mut inner = fanout.clone();
    inner.output.context = fanout.output.context.with_options(PlanOptions {
        partial_allowed: fanout.output.context.is_partial_allowed(),
        ..PlanOptions::default()
    });
    inner
}

/// Returns the parts that have relevant spans. Halving skips the ranges of epochs without any, which can be very long.
/// The newest part is skipped if it would be the only one, as for most metrics of recent spans.
async fn load_parts(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    extent: &Extent,
    boundaries: &EpochBoundaries,
) -> Result<Vec<SplitPart>, QueryError> {
    let mut parts = Vec::new();
    let Some([earlier, newest]) = boundaries.divide_at_last() else {
        return Ok(parts);
    };
    let mut pending: Vec<Epochs> = vec![earlier];
    let mut newest = Some(newest);
    while !pending.is_empty() {
        let ranges = std::mem::take(&mut pending);
        let mut loading = Vec::new();
        for epochs in &ranges {
            let part = SplitPart::new(0, None, plan.tenant, within_epochs(extent, *epochs));
            loading.push(part.with_inventory(fanout, plan.range));
        }
        let loaded = try_join_all(loading).await?;
        for (epochs, mut part) in ranges.into_iter().zip(loaded) {
            if relevant_starts(plan, &part).is_empty() {
                continue;
            }
            part.read = parts.len();
            match boundaries.divide(epochs) {
                Some(halves) => pending.extend(halves),
                None => parts.push(part),
            }
            pending.extend(newest.take());
        }
    }
    Ok(parts)
}

/// Returns the times at which another record of a span in `part` can start, if that span can affect `plan`.
fn relevant_starts(plan: &QueryPlan, part: &SplitPart) -> TimeRanges {
    let starts = part.starts().widened(MAX_START_ERROR, MAX_START_ERROR);
    // A caller, or a span that a condition sees, can be at any distance from the range.
    if plan.shape.needs_whole_traces() {
        return starts;
    }
    starts.intersection(&plan.range.widened(MAX_START_ERROR).into())
}

/// Returns those of `traces` that have a record in `range`.
async fn with_record_in(
    fanout: &FanoutContext,
    tenant: TenantId,
    extent: &Extent,
    traces: &[TraceId],
    range: SearchRange,
) -> Result<Vec<TraceId>, QueryError> {
    let plan = QueryPlan {
        tenant,
        range: range.starts(u64::MAX),
        filter: trace_filter(traces).and(range.to_filter()),
        shape: QueryShape::Aggregate(AggregateQuery {
            by: vec![Column::Field(SpanField::TraceId).into()],
            functions: vec![AggregateFunction::count(None)],
        }),
    };
    let extent = extent.within(&slots_of_traces(traces, extent.slots));
    let (result, _memory) = fanout.collect(plan, None, extent).await?;
    let groups = result.into_groups()?;
    Ok((0..groups.len()).filter_map(|group| trace_of(&groups, group)).collect())
}

fn trace_of(groups: &AggregateGroups, group: usize) -> Option<TraceId> {
    groups.key(group).next()?.text().parse().ok()
}

/// Returns those of `traces` that have more records than span ids within `starts`.
async fn with_repeated_ids(
    fanout: &FanoutContext,
    tenant: TenantId,
    extent: &Extent,
    traces: &[TraceId],
    starts: TimeRange,
) -> Result<Vec<TraceId>, QueryError> {
    let span_ids = AggregateFunction {
        kind: FunctionKind::CountUniq { limit: 0 },
        columns: vec![Column::Field(SpanField::SpanId)],
        condition: None,
    };
    let shape = QueryShape::Aggregate(AggregateQuery {
        by: vec![Column::Field(SpanField::TraceId).into()],
        functions: vec![AggregateFunction::count(None), span_ids],
    });
    let (result, _memory) = query_traces(fanout, tenant, extent, traces, starts, shape).await?;
    let groups = result.into_groups()?;
    let has_repeats = |group: &usize| match groups.group_states(*group).as_slice() {
        [State::Count(records), State::Uniq(ids)] => records.get() > ids.count(),
        _ => false,
    };
    let repeated = (0..groups.len()).filter(has_repeats);
    Ok(repeated.filter_map(|group| trace_of(&groups, group)).collect())
}

/// Runs a plan of this shape on the records of `traces` within `starts`.
pub(super) async fn query_traces(
    fanout: &FanoutContext,
    tenant: TenantId,
    extent: &Extent,
    traces: &[TraceId],
    starts: TimeRange,
    shape: QueryShape,
) -> Result<(QueryResult, Vec<ResultReservation>), QueryError> {
    let plan = QueryPlan {
        tenant,
        range: starts,
        filter: trace_filter(traces),
        shape,
    };
    let extent = extent.within(&slots_of_traces(traces, extent.slots));
    fanout.collect(plan, None, extent).await
}

pub(super) fn trace_filter(traces: &[TraceId]) -> SpanFilter {
    let ids = traces.iter().map(|trace| trace.to_string().into()).collect();
    SpanFilter::Test(Column::Field(SpanField::TraceId), Predicate::Text(TextMatch::In(ids)))
}
