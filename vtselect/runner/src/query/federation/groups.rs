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
use std::collections::BTreeSet;

/// The size of the sample that checks whether the rootless traces include all that cross.
const CHECKED_CANDIDATES: usize = 1 << 10;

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
    let search = async { tokio::join!(find_crossing(fanout.scoped(), plan), crossing::horizon(fanout, plan)).0 };
    let found = crossing::within_budget(deadline, search).await?;
    let traces = match found.flatten().map(Vec::from_iter) {
        Some(traces) if traces.len() <= crossing::max_fetched_traces(fanout) => traces,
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

/// Returns the crossing traces, or `None` if they cannot all be found.
///
/// If all candidates of the plan can be listed, they are looked up. Otherwise that is done for the traces that lack their
/// root in some target, which are few in any range unless many traces cross. Both are requested in the same round trip.
async fn find_crossing(fanout: Fanout, plan: &QueryPlan) -> Result<Option<BTreeSet<TraceId>>, QueryError> {
    let budget = fanout.budget;
    // Each target looks up the candidates of all others.
    let max_candidates = (budget.listed_traces / fanout.targets.len())
        .max(budget.fetched_traces)
        .min(budget.listed_traces);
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
            limit: budget.listed_traces,
        }),
    };
    let listings = vec![
        crossing::list_some(&fanout, fanout.clipped(&candidates)),
        crossing::list_some(&fanout, fanout.unclipped(&rootless)),
    ];
    let mut listings = PlanConcurrency::Concurrent.in_order(listings);
    let candidates = listings.next().await.ok_or_else(QueryError::unexpected)??;
    if crossing::fits(&candidates, max_candidates) {
        drop(listings);
        return crossing::find(&fanout, &candidates).await.map(Some);
    }
    let rootless = listings.next().await.ok_or_else(QueryError::unexpected)??;
    if !crossing::fits(&rootless, budget.listed_traces) {
        return Ok(None);
    }
    // A trace can also cross with a root in each target, or with a fragment far from the range. If a sample has such a
    // trace, there are probably many.
    let to_sample = |list: &BTreeSet<TraceId>| {
        let step = list
            .len()
            .div_ceil(CHECKED_CANDIDATES / fanout.targets.len() + 1)
            .max(1);
        list.iter().copied().step_by(step).collect()
    };
    let sample: TraceLists = candidates.iter().map(to_sample).collect();
    let (found, sampled) = tokio::try_join!(crossing::find(&fanout, &rootless), crossing::find(&fanout, &sample))?;
    Ok(sampled.is_subset(&found).then_some(found))
}
