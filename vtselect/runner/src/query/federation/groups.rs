//! Groups the spans or calls of whole traces. A trace cannot be subtracted from a group, so the crossing traces are
//! evaluated first, and the targets then leave them out.

use super::buffer::MEMORY_PURPOSE;
use super::crossing::{self, TraceLists};
use super::estimate;
use super::fanout::Fanout;
use crate::query::PlanConcurrency;
use crate::query::memory_size::result_bytes;
use crate::query::split_traces;
use common_model::ids::TraceId;
use common_plan::contract::{QueryError, QueryResultStream};
use common_plan::query::graph::CHILD_SEARCH_MARGIN;
use common_plan::query::parts::{HiddenSpans, HiddenTraces, PartQuery, RestrictedQuery, TraceGrouping};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter};
use futures::{StreamExt, TryStreamExt as _, stream};

/// Evaluates `plan`, whose shape is `grouping`.
pub(super) async fn evaluate(
    fanout: &Fanout,
    plan: &QueryPlan,
    grouping: TraceGrouping,
) -> Result<QueryResultStream, QueryError> {
    if let Some(traces) = crossing::opened_traces(fanout, plan) {
        let groups = group_traces(&fanout.scoped(), plan, &traces).await?;
        return Ok(stream::iter([Ok(groups)]).boxed());
    }
    let deadline = crossing::deadline(fanout);
    let found = crossing::within_budget(deadline, find_crossing(fanout.scoped(), plan)).await?;
    let traces = match found.flatten() {
        Some(traces) if traces.len() <= fanout.budget.fetched_traces => traces,
        too_many => return estimate::evaluate(fanout, plan, too_many).await,
    };
    let Some(groups) = crossing::within_budget(deadline, group_traces(&fanout.scoped(), plan, &traces)).await? else {
        return estimate::evaluate(fanout, plan, Some(traces)).await;
    };
    let mut target_plan = plan.clone();
    if !traces.is_empty() {
        let hidden = vec![HiddenSpans {
            starts: plan.range.into(),
            traces: HiddenTraces::Listed(traces),
        }];
        target_plan.shape = QueryShape::Restricted(RestrictedQuery { grouping, hidden });
    }
    let own_part = stream::iter([Ok(groups)]);
    Ok(own_part.chain(fanout.stream(fanout.clipped(&target_plan))).boxed())
}

/// Returns the crossing traces, or `None` if there are too many to list them.
async fn find_crossing(fanout: Fanout, plan: &QueryPlan) -> Result<Option<Vec<TraceId>>, QueryError> {
    let (lists, _) = tokio::join!(list_traces(&fanout, plan), crossing::horizon(&fanout, plan));
    let Some(lists) = lists? else {
        return Ok(None);
    };
    Ok(Some(Vec::from_iter(crossing::find(&fanout, plan, &lists).await?)))
}

async fn group_traces(fanout: &Fanout, plan: &QueryPlan, traces: &[TraceId]) -> Result<QueryResult, QueryError> {
    let horizon = crossing::horizon(fanout, plan).await;
    let mut groups = QueryResult::empty_for(plan);
    let mut parts = split_traces::group(fanout, plan, horizon, traces)?;
    while let Some(part) = parts.try_next().await? {
        let previous_bytes = result_bytes(&groups);
        groups.merge(part);
        let growth = result_bytes(&groups).saturating_sub(previous_bytes);
        fanout.context.reserve(growth, MEMORY_PURPOSE)?;
    }
    Ok(groups)
}

/// Lists the traces that may cross, or returns `None` if there are too many.
///
/// If all candidates of the plan could be fetched, they are the list. Otherwise it has the traces that lack their root
/// in some target, which are few in any range unless many traces cross. Both are requested in the same round trip.
async fn list_traces(fanout: &Fanout, plan: &QueryPlan) -> Result<Option<TraceLists>, QueryError> {
    let max_candidates = fanout.budget.fetched_traces.min(fanout.budget.listed_traces);
    let max_rootless = fanout.budget.listed_traces;
    let candidates = QueryPlan {
        filter: plan.candidate_filter().into_owned(),
        shape: QueryShape::Part(PartQuery::Matching { limit: max_candidates }),
        ..plan.clone()
    };
    let range = plan.range.widened(CHILD_SEARCH_MARGIN);
    let rootless = QueryPlan {
        tenant: plan.tenant,
        range,
        filter: SpanFilter::All,
        shape: QueryShape::Part(PartQuery::Rootless {
            starts: range.into(),
            limit: max_rootless,
        }),
    };
    let listings = vec![
        crossing::list(fanout, fanout.clipped(&candidates), max_candidates),
        crossing::list(fanout, fanout.unclipped(&rootless), max_rootless),
    ];
    let mut listings = PlanConcurrency::Concurrent.in_order(listings);
    while let Some(outcome) = listings.next().await {
        if let Some(lists) = outcome? {
            return Ok(Some(lists));
        }
    }
    Ok(None)
}
