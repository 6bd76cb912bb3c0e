//! Groups spans by conditions on whole traces. A node that holds a complete slot groups its spans itself. If there is
//! no such node, as can happen during rebalancing, the candidate traces are fetched and evaluated in this process.

use super::candidates::CandidateReader;
use super::extent_reader::{ExtentReader, FanoutContext};
use common_cluster::Extent;
use common_plan::contract::QueryError;
use common_plan::query::traces::{CompiledSpanGroupsQuery, SpanGroupsQuery};
use common_plan::query::{QueryPlan, QueryResult, ScanStats, TraceOrder};
use std::sync::Arc;

/// Executes a span groups plan.
pub(super) async fn execute(
    fanout: FanoutContext,
    plan: QueryPlan,
    query: SpanGroupsQuery,
    extent: Extent,
) -> Result<(), QueryError> {
    let Some(split_slots) = fanout.split_slots(&extent)? else {
        return ExtentReader::run(fanout, Arc::new(plan), extent).await;
    };
    evaluate_locally(&fanout, &plan, query, split_slots.clone()).await?;
    ExtentReader::run(fanout, Arc::new(plan), extent.without(&split_slots)).await
}

/// Fetches all candidates, evaluates them here, and sends the groups of each batch as a result part.
async fn evaluate_locally(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    query: SpanGroupsQuery,
    extent: Extent,
) -> Result<(), QueryError> {
    let extrapolates = fanout.output.context.extrapolates();
    let grouping = Arc::new(CompiledSpanGroupsQuery::new(&plan.filter, &query, extrapolates)?);
    let mut candidates = CandidateReader::open(fanout, plan, usize::MAX, TraceOrder::Newest, extent).await?;
    while let Some(batch) = candidates.next_batch().await? {
        let grouping = grouping.clone();
        let range = plan.range;
        let context = fanout.output.context.clone();
        let mut groups = query.empty_groups();
        let group = move || {
            for found in batch.traces() {
                grouping.add_trace(&found.trace, range, &mut groups, &context);
            }
            groups
        };
        let groups = tokio::task::spawn_blocking(group)
            .await
            .map_err(|error| QueryError::Storage(error.to_string()))?;
        let stats = ScanStats::default();
        fanout
            .output
            .send(Ok(QueryResult::Groups { groups, stats }), None)
            .await?;
    }
    let groups = query.empty_groups();
    let stats = candidates.stats;
    fanout
        .output
        .send(Ok(QueryResult::Groups { groups, stats }), None)
        .await
}
