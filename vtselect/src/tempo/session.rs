//! The query session of a call. It merges large results on the query thread pool.

use common_plan::contract::{PlanHints, QueryContext, QueryError};
use common_plan::query::{AggregateGroups, QueryPlan, QueryResult};
use common_plan::schedule::maybe_yield;
use futures::StreamExt as _;
use std::sync::Arc;
use vtselect_runner::query::checks::{ConditionSyntax, ResultContents};
use vtselect_runner::query::{PlanConcurrency, QuerySession};

/// The session of a running call. Dropping it cancels its plans.
pub(super) struct TempoSession {
    session: Arc<QuerySession>,
    extrapolates: bool,
}

/// Partial results are merged on the query thread pool if both have more groups than this.
const MAX_INLINE_GROUPS: usize = 1 << 10;

impl TempoSession {
    pub(super) fn new(session: impl Into<Arc<QuerySession>>) -> Self {
        let session = session.into();
        Self {
            session,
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
            let mut parts = if self.extrapolates {
                self.session.stream_extrapolated(plan.clone()).await?
            } else {
                self.session.stream_with_hints(plan.clone(), hints).await?
            };
            while let Some(part) = parts.next().await {
                merged = self.merge_results(merged, part?).await?;
                merged.compact_if_needed(self.context());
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

    /// See [`QuerySession::check_numbers`].
    pub(super) fn check_numbers(&self) -> Result<(), QueryError> {
        self.session.check_numbers()
    }

    /// See [`QuerySession::hides_caveats`].
    pub(super) fn hides_caveats(&self) -> bool {
        self.session.hides_caveats()
    }

    /// See [`QuerySession::explain_result`].
    pub(super) async fn explain_result(&self, plan: &QueryPlan, contents: ResultContents) {
        self.session
            .explain_result(plan, contents, ConditionSyntax::TraceQl)
            .await;
    }

    pub(super) fn concurrency(&self) -> PlanConcurrency {
        self.session.concurrency()
    }

    /// True if a streaming call should search one subrange at a time. With remote members, each would cost round trips.
    pub(super) fn streams_subranges(&self) -> bool {
        !self.session.has_remote_members()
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
