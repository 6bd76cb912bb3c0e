//! Runs plans on all targets of a request at the same time. Each method takes one round trip.

use super::buffer::MEMORY_PURPOSE;
use super::crossing::CrossingBudget;
use super::members::{LOCAL_MEMBER, MemberCall};
use super::targets::Target;
use super::windows::RequestTimes;
use crate::query::memory_size::result_bytes;
use common_model::ids::{TenantId, TraceId};
use common_plan::contract::{QueryContext, QueryError, QueryResultStream};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, RankedTrace, ScanStats};
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Bounds the memory of a query over many tenants.
const MAX_CONCURRENT_TARGETS: usize = 16;

/// The state of one plan of the union.
#[derive(Clone)]
pub(super) struct Fanout {
    pub targets: Vec<Arc<Target>>,
    pub context: QueryContext,
    pub call: MemberCall,
    pub times: Arc<RequestTimes>,
    pub budget: CrossingBudget,
    /// The request has refused partial results, or its client would not display a caveat, so exceeding the budget is an error.
    pub must_be_exact: bool,
}

/// One entry for each target. Those with `None` are not queried.
pub(super) type TargetPlans = Vec<Option<QueryPlan>>;

impl Fanout {
    /// Returns a copy that releases the memory of its collected results when it is dropped.
    pub(super) fn scoped(&self) -> Self {
        Self {
            context: self.context.scoped(),
            ..self.clone()
        }
    }

    /// Limits `plan` to the window of each target, so that each span counts once.
    pub(super) fn clipped(&self, plan: &QueryPlan) -> TargetPlans {
        self.targets
            .iter()
            .map(|target| target.clip(plan, &self.context))
            .collect()
    }

    pub(super) fn unclipped(&self, plan: &QueryPlan) -> TargetPlans {
        vec![Some(plan.clone()); self.targets.len()]
    }

    /// Returns the result parts of all targets, in any order.
    pub(super) fn stream(&self, plans: TargetPlans) -> QueryResultStream {
        stream::select_all(self.member_streams(plans)).boxed()
    }

    /// Returns the result parts of each member.
    pub(super) fn member_streams(&self, plans: TargetPlans) -> Vec<QueryResultStream> {
        let has_rows = plans
            .iter()
            .flatten()
            .any(|plan| matches!(plan.shape, QueryShape::Rows(_)));
        let mut members: BTreeMap<&str, Vec<QueryResultStream>> = BTreeMap::new();
        for (target, plan) in self.targets.iter().zip(plans) {
            if let Some(plan) = plan {
                let response = target.clone().query(plan, self.context.clone(), self.call.clone());
                members
                    .entry(&target.member.name)
                    .or_default()
                    .push(response.try_flatten_stream().boxed());
            }
        }
        let mut streams = Vec::new();
        for (name, responses) in members {
            // Each local plan would queue its unread rows in the memory of this query.
            let limit = if has_rows && name == LOCAL_MEMBER {
                1
            } else {
                MAX_CONCURRENT_TARGETS
            };
            streams.push(stream::iter(responses).flatten_unordered(limit).boxed());
        }
        streams
    }

    /// Returns the result of each target that has a plan.
    pub(super) async fn collect_each(&self, plans: TargetPlans) -> Result<Vec<Option<QueryResult>>, QueryError> {
        let mut results = Vec::new();
        for (target, plan) in self.targets.iter().zip(plans) {
            let result = async move {
                let Some(plan) = plan else { return Ok(None) };
                let response = target
                    .clone()
                    .query(plan.clone(), self.context.scoped(), self.call.clone());
                self.merge(&plan, response.await?).await.map(Some)
            };
            results.push(result.boxed());
        }
        let results = stream::iter(results).buffered(MAX_CONCURRENT_TARGETS).boxed();
        results.try_collect().await
    }

    /// Runs `plans`, which differ from `plan` at most in their time range, and returns the merged traces.
    pub(super) async fn collect_traces(
        &self,
        plan: &QueryPlan,
        plans: TargetPlans,
    ) -> Result<(Vec<RankedTrace>, ScanStats), QueryError> {
        let parts = self.scoped().stream(plans);
        match self.merge(plan, parts).await? {
            QueryResult::Traces { found, stats } => Ok((found, stats)),
            _ => Err(QueryError::unexpected()),
        }
    }

    /// Returns these traces, with their spans from all targets.
    pub(super) async fn fetch(&self, ids: Vec<TraceId>) -> Result<(Vec<RankedTrace>, ScanStats), QueryError> {
        // Each target inserts its own tenant.
        let plan = QueryPlan::traces_by_id(TenantId::default(), ids);
        self.collect_traces(&plan, self.unclipped(&plan)).await
    }

    async fn merge(&self, plan: &QueryPlan, mut parts: QueryResultStream) -> Result<QueryResult, QueryError> {
        let mut merged = QueryResult::empty_for(plan);
        while let Some(part) = parts.try_next().await? {
            self.context.reserve(result_bytes(&part), MEMORY_PURPOSE)?;
            merged.merge(part);
        }
        merged.finish(plan);
        Ok(merged)
    }
}
