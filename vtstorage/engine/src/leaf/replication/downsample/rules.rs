//! Finds the traces that retention rules match, by running each rule as a search without a result limit.

use super::DownsampleRequest;
use super::inherited_models::inherit_models;
use crate::leaf::query::{CorruptionFlag, LeafQuery};
use crate::leaf::stream::LeafResultPart;
use crate::leaf::{Leaf, execute};
use crate::store::StoreView;
use common_base::memory::MemoryConsumer;
use common_cluster::{Extent, RetentionRule};
use common_model::date::Date;
use common_model::ids::{TenantId, TraceId};
use common_plan::contract::{QueryContext, QueryError, WriteError};
use common_plan::query::{QueryPlan, QueryResult, QueryShape};
use futures::StreamExt as _;
use hashbrown::HashSet;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Memory limit for one rule over one group of slots, with ample memory. A rule that needs more fails, and the partition
/// is not downsampled.
const RULE_MEMORY_LIMIT_BYTES: usize = 2 << 30;
const RULE_TIMEOUT: Duration = Duration::from_secs(3_600);

/// A set of traces, each identified by tenant and trace id.
pub type TenantTraceSet = HashSet<(TenantId, TraceId)>;

impl Leaf<'_> {
    /// Returns the traces in the extent that any rule matches, given a view of the partition.
    pub(super) async fn match_rules(
        self,
        request: &DownsampleRequest<'_>,
        view: &StoreView,
        extent: &Extent,
    ) -> Result<TenantTraceSet, WriteError> {
        let tenants = view.blocks().flat_map(|block| block.summary.tenants.iter().copied());
        let tenants: BTreeSet<TenantId> = tenants.filter(|tenant| view.retains(*tenant, request.day)).collect();
        let trace_count: usize = view.blocks().map(|block| block.summary.traces as usize).sum();
        let mut found = TenantTraceSet::new();
        for rule in &request.rules.keep {
            let search = rule_search_plan(rule, request.day, trace_count + 1)?;
            for tenant in tenants.iter().copied().filter(|tenant| rule.applies_to(*tenant)) {
                request.check_aborted()?;
                let plan = QueryPlan {
                    tenant,
                    ..search.clone()
                };
                let started = Instant::now();
                let result = self.run_rule_search(plan, view, extent, &mut found).await;
                let describe_error =
                    |error| format!("cannot evaluate rule {:?} for tenant {tenant}: {error}", rule.name);
                result.map_err(|error| WriteError::Unavailable(describe_error(error)))?;
                self.throttle(started).await?;
            }
        }
        Ok(found)
    }

    async fn run_rule_search(
        self,
        plan: QueryPlan,
        view: &StoreView,
        extent: &Extent,
        matched: &mut TenantTraceSet,
    ) -> Result<(), QueryError> {
        let context = self.rule_query_context();
        let corruption = CorruptionFlag::default();
        let _cancel_guard = context.cancel_on_drop();
        let index = Arc::new(self.0.block_finder());
        let pool = self.0.query_pool().clone();
        let query = LeafQuery::new(plan, context.clone(), view.clone(), index, pool)?;
        collect_matched_traces(query.restrict(extent.clone(), corruption.clone()), matched).await?;
        if corruption.is_set() {
            Err(QueryError::Unavailable(
                "part of the partition cannot be read".to_owned(),
            ))
        } else {
            Ok(())
        }
    }

    pub(super) fn rule_query_context(self) -> QueryContext {
        let share = self.0.memory_budget().share(MemoryConsumer::Queries);
        QueryContext::new(RULE_TIMEOUT, share.as_usize().min(RULE_MEMORY_LIMIT_BYTES))
    }
}

/// Runs a rule's search and adds the traces it finds to `matched`.
pub(super) async fn collect_matched_traces(query: LeafQuery, matched: &mut TenantTraceSet) -> Result<(), QueryError> {
    let tenant = query.tenant();
    let mut parts = execute::start_in_background(query)?;
    while let Some(part) = parts.next().await {
        let LeafResultPart::Decoded(QueryResult::Summaries { found, .. }) = part? else {
            return Err(QueryError::unexpected());
        };
        matched.extend(found.into_iter().map(|summary| (tenant, summary.trace_id)));
    }
    Ok(())
}

/// Builds a rule's search plan for one day: up to `limit` traces, with as little data per trace as possible.
pub(super) fn rule_search_plan(rule: &RetentionRule, day: Date, limit: usize) -> Result<QueryPlan, WriteError> {
    let mut plan = rule.search().map_err(WriteError::Invalid)?;
    inherit_models(&mut plan);
    plan.range = day.time_range();
    if let QueryShape::Summaries(query) = &mut plan.shape {
        (query.limit, query.spans_per_set) = (limit, 0);
        query.columns.clear();
    }
    Ok(plan)
}
