//! A [search](split_traces::search) whose only part is the cluster, and in which the repeated traces count as crossing.

use super::run_on_nodes;
use super::search::RepeatedTraces;
use crate::query::cluster::extent_reader::FanoutContext;
use crate::query::cluster::response_buffer::ResultReservation;
use crate::query::cluster::search::merge_chunks;
use crate::query::cluster::whole_traces::fetched::{ExtentFetcher, in_slot_order};
use crate::query::split_traces::{self, Crossing, CrossingTrace, Matches, SearchParts, TraceFetcher};
use common_cluster::Extent;
use common_macros::boxed_async;
use common_plan::contract::QueryError;
use common_plan::query::traces::SummariesQuery;
use common_plan::query::{QueryPlan, QueryResult};

/// Evaluates `plan`, whose shape is `query`, and sends its result.
pub(super) async fn evaluate(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    query: &SummariesQuery,
    extent: &Extent,
    repeated: &RepeatedTraces,
) -> Result<(), QueryError> {
    let nodes = Nodes {
        fanout,
        extent,
        repeated,
        fetcher: ExtentFetcher::new(fanout, plan.tenant, extent.clone()),
    };
    // Without a budget, the result is exact.
    let (result, _) = split_traces::search(&nodes, plan, query).await?;
    fanout.output.send(Ok(result), None).await
}

struct Nodes<'p> {
    fanout: &'p FanoutContext,
    extent: &'p Extent,
    repeated: &'p RepeatedTraces,
    fetcher: ExtentFetcher<'p>,
}

#[boxed_async]
impl SearchParts for Nodes<'_> {
    type Error = QueryError;
    type Round = Vec<ResultReservation>;

    fn fetcher(&self) -> &dyn TraceFetcher {
        &self.fetcher
    }

    async fn run(&self, plan: QueryPlan) -> Result<(Vec<QueryResult>, Self::Round), QueryError> {
        let (inner, chunks) = self.fanout.subquery();
        let search = run_on_nodes(inner, plan.clone(), self.extent.clone());
        let (searched, merged) = tokio::join!(search, merge_chunks(&plan, &self.fanout.output.context, chunks));
        let (result, memory) = merged?;
        searched?;
        Ok((vec![result], memory))
    }

    async fn find_crossing(&self, _: &Matches, _: &mut Self::Round) -> Result<Crossing, QueryError> {
        let traces = in_slot_order(&self.repeated.traces).into_iter();
        Ok(Crossing {
            traces: traces.map(|id| CrossingTrace { id, best_key: None }).collect(),
            incomplete_after: None,
            horizon: self.repeated.horizon,
        })
    }
}
