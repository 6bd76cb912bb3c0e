//! Runs plans that need whole traces. Normally one node holds all epochs of a slot and evaluates its traces. If no
//! usable node does, the slot is *split*, and its traces are fetched and evaluated in this process.

mod candidates;
mod fetched;

use super::extent_reader::{ExtentReader, FanoutContext};
use common_cluster::{Extent, NodeId, ReadPlan};
use common_plan::contract::QueryError;
use common_plan::query::QueryPlan;
use futures::future::{BoxFuture, try_join_all};
use std::sync::Arc;

/// Executes a plan over `extent`, starting on `reader` if there is one. The future is boxed because a failover can
/// split the extent further.
pub(super) fn execute(
    fanout: FanoutContext,
    plan: Arc<QueryPlan>,
    reader: Option<NodeId>,
    extent: Extent,
) -> BoxFuture<'static, Result<(), QueryError>> {
    Box::pin(async move {
        for reads in ExtentReader::run_from(fanout.clone(), plan.clone(), reader, extent).await? {
            fetch_split_slots(&fanout, &plan, &reads).await?;
        }
        Ok(())
    })
}

/// Fetches all candidate traces of the split slots. The other slots are evaluated on their nodes.
async fn fetch_split_slots(fanout: &FanoutContext, plan: &Arc<QueryPlan>, reads: &ReadPlan) -> Result<(), QueryError> {
    let split_slots = reads.split_slots();
    let extent = reads.extent();
    fetched::evaluate_candidates(fanout, plan, extent.within(&split_slots)).await?;
    let whole = reads.within(&extent.slot_set().without(&split_slots));
    let mut runs = vec![execute(fanout.clone(), plan.clone(), None, whole.missing)];
    for (id, extent) in whole.nodes {
        runs.push(execute(fanout.clone(), plan.clone(), Some(id), extent));
    }
    try_join_all(runs).await.map(drop)
}
