//! The query session of a call, which may cover several tenants. Each plan runs once per tenant, and the results are
//! merged.

use common_model::ids::TraceId;
use common_plan::contract::{PlanHints, QueryContext, QueryError};
use common_plan::query::traces::TraceSummary;
use common_plan::query::{AggregateGroups, QueryPlan, QueryResult, QueryShape};
use common_plan::schedule::maybe_yield;
use common_server::tenancy::OtherTenants;
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use vtselect_runner::query::QuerySession;
use vtselect_runner::query::checks::ResultContents;

/// The session of a running call. Dropping it cancels its plans.
pub(super) struct TempoSession {
    session: Arc<QuerySession>,
    other_tenants: OtherTenants,
    extrapolates: bool,
}

/// Partial results are merged on the query thread pool if both have more groups than this.
const MAX_INLINE_GROUPS: usize = 1 << 10;

impl TempoSession {
    /// Creates a session that runs each plan for the plan's own tenant and for `other_tenants`.
    pub(super) fn new(session: impl Into<Arc<QuerySession>>, other_tenants: OtherTenants) -> Self {
        let session = session.into();
        Self {
            session,
            other_tenants,
            extrapolates: false,
        }
    }

    /// Applies the query's hint `extrapolate` to all later plans.
    pub(super) fn with_extrapolation(self, extrapolates: bool) -> Self {
        Self { extrapolates, ..self }
    }

    /// Returns the context, whose limits apply to all work of the call.
    pub(super) fn context(&self) -> &QueryContext {
        self.session.context()
    }

    /// Runs a plan and returns its merged result.
    pub(super) async fn run_plan(&self, plan: QueryPlan) -> Result<QueryResult, QueryError> {
        self.run_plan_with_hints(plan, PlanHints::default()).await
    }

    /// Like [`Self::run_plan`]. A session that extrapolates ignores the hints.
    pub(super) async fn run_plan_with_hints(
        &self,
        plan: QueryPlan,
        hints: PlanHints,
    ) -> Result<QueryResult, QueryError> {
        let collected = async {
            let mut merged = QueryResult::empty_for(&plan);
            for tenant in [plan.tenant].iter().chain(&self.other_tenants.0) {
                let tenant_plan = QueryPlan {
                    tenant: *tenant,
                    ..plan.clone()
                };
                let mut parts = if self.extrapolates {
                    self.session.stream_extrapolated(tenant_plan).await?
                } else {
                    self.session.stream_with_hints(tenant_plan, hints).await?
                };
                while let Some(part) = parts.next().await {
                    merged = self.merge_results(merged, part?).await?;
                    merged.compact_if_needed(self.context());
                }
            }
            if !self.other_tenants.0.is_empty() {
                merge_tenant_summaries(&mut merged, &plan);
            }
            merged.finish(&plan);
            Ok(merged)
        };
        tokio::select! {
            result = collected => result,
            error = self.context().ended() => Err(error),
        }
    }

    /// See [`QuerySession::check_counts`].
    pub(super) async fn check_counts(&self, plan: &QueryPlan) {
        self.session.check_counts(plan).await;
    }

    /// See [`QuerySession::explain_result`]. It searches only one tenant, which proves nothing about several.
    pub(super) async fn explain_result(&self, plan: &QueryPlan, contents: ResultContents) {
        if self.other_tenants.0.is_empty() {
            self.session.explain_result(plan, contents).await;
        }
    }

    async fn merge_results(&self, merged: QueryResult, part: QueryResult) -> Result<QueryResult, QueryError> {
        match (merged, part) {
            (
                QueryResult::Groups { mut groups, mut stats },
                QueryResult::Groups {
                    groups: part_groups,
                    stats: part_stats,
                },
            ) if groups.len().min(part_groups.len()) > MAX_INLINE_GROUPS => {
                stats.add(&part_stats);
                let merge = move || {
                    groups.merge_yielding::<QueryError>(part_groups, &mut maybe_yield)?;
                    Ok::<AggregateGroups, QueryError>(groups)
                };
                let groups = self.run_on_pool(merge).await?;
                Ok(QueryResult::Groups { groups, stats })
            }
            (mut merged, part) => {
                merged.merge(part);
                Ok(merged)
            }
        }
    }

    /// Runs long computations on the query thread pool. `work` must call [`maybe_yield`] regularly.
    pub(super) async fn run_on_pool<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, QueryError> + Send + 'static,
    ) -> Result<T, QueryError> {
        self.session.run_on_pool(move |_| work()).await
    }

    /// Reserves memory from the query's budget until the call ends.
    pub(super) fn reserve_memory(&self, bytes: usize, purpose: &'static str) -> Result<(), QueryError> {
        self.context().reserve(bytes, purpose)
    }

    /// Returns true if any result so far is missing unreachable data.
    pub(super) fn is_partial(&self) -> bool {
        self.session.is_partial()
    }

    /// Marks the session as completed. Call this after the response has been encoded.
    pub(super) fn finish(self) {
        self.session.mark_completed();
    }
}

/// Merges the summaries that different tenants returned for the same trace.
fn merge_tenant_summaries(result: &mut QueryResult, plan: &QueryPlan) {
    if let (QueryResult::Summaries { found, .. }, QueryShape::Summaries(query)) = (result, &plan.shape) {
        let mut by_trace_id: BTreeMap<TraceId, TraceSummary> = BTreeMap::new();
        for summary in std::mem::take(found) {
            match by_trace_id.entry(summary.trace_id) {
                Entry::Vacant(entry) => _ = entry.insert(summary),
                Entry::Occupied(mut entry) => entry.get_mut().join(summary, query.spans_per_set),
            }
        }
        found.extend(by_trace_id.into_values());
    }
}
