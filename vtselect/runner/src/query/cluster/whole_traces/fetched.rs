//! Fetches traces from the storage nodes, so that this process can evaluate them.

use crate::query::cluster::extent_reader::FanoutContext;
use crate::query::cluster::search::slots_of_traces;
use crate::query::split_traces::{self, FetchedTraces, TRACES_PER_BATCH, TraceFetcher};
use common_cluster::Extent;
use common_macros::boxed_async;
use common_model::ids::{TenantId, TraceId};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::traces::TraceHorizon;
use common_plan::query::{QueryPlan, QueryResult};
use futures::TryStreamExt as _;
use std::collections::BTreeSet;

pub(super) struct ExtentFetcher<'f> {
    fanout: &'f FanoutContext,
    tenant: TenantId,
    extent: Extent,
}

impl<'f> ExtentFetcher<'f> {
    pub(super) fn new(fanout: &'f FanoutContext, tenant: TenantId, extent: Extent) -> Self {
        Self { fanout, tenant, extent }
    }

    /// Groups the spans or calls of `traces`, and sends the groups of each batch as a result part.
    pub(super) async fn send_groups(
        &self,
        plan: &QueryPlan,
        horizon: TraceHorizon,
        traces: &[TraceId],
    ) -> Result<(), QueryError> {
        let mut parts = split_traces::group(self, plan, horizon, traces)?;
        while let Some(part) = parts.try_next().await? {
            self.fanout.output.send(Ok(part), None).await?;
        }
        Ok(())
    }
}

#[boxed_async]
impl TraceFetcher for ExtentFetcher<'_> {
    fn context(&self) -> &QueryContext {
        &self.fanout.output.context
    }

    fn batch_size(&self) -> usize {
        TRACES_PER_BATCH
    }

    async fn fetch_batch(&self, ids: Vec<TraceId>) -> Result<FetchedTraces, QueryError> {
        let extent = self.extent.within(&slots_of_traces(&ids, self.extent.slots));
        let plan = QueryPlan::traces_by_id(self.tenant, ids);
        let mut fanout = self.fanout.clone();
        fanout.output.context = fanout.output.context.for_many_traces();
        let (result, memory) = fanout.collect(plan, None, extent).await?;
        let QueryResult::Traces { found, stats } = result else {
            return Err(QueryError::Storage("a read by trace id returned no traces".into()));
        };
        Ok(FetchedTraces::new(found, stats, memory))
    }
}

/// Sorts traces so that each batch comes from few nodes.
pub(super) fn in_slot_order(traces: &BTreeSet<TraceId>) -> Vec<TraceId> {
    let mut sorted: Vec<TraceId> = traces.iter().copied().collect();
    sorted.sort_by_cached_key(TraceId::hash);
    sorted
}
