//! Keeps outside callers from changing counts: a weight from the trace state applies only if it is
//! [confirmed](TraceStateWeights) by a root span in the daily partitions that the plan reads.
//!
//! The select node decides, so the result is independent of how traces are spread over nodes, blocks and rollups. A plan
//! first runs with all weights, and the stores report them. It runs again only if one of them is not confirmed.

use super::QuerySession;
use common_model::span::sampling::{SamplingRules, TraceStateWeights};
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_plan::contract::{PlanHints, PlanOptions, QueryContext, QueryError, collect};
use common_plan::query::{AggregateFunction, AggregateQuery, QueryPlan, QueryResult, QueryShape, SpanFilter};
use std::time::Duration;

/// Root spans count from this long before the first partition, because a trace may cross midnight.
const ROOT_MARGIN: Duration = Duration::from_secs(3_600);

/// True if the stores apply weights to the result of `plan` that root spans must confirm.
pub(super) fn needs_confirmation(plan: &QueryPlan, context: &QueryContext) -> bool {
    let is_weighted = !plan.shape.is_interactive() && !matches!(plan.shape, QueryShape::Rows(_) | QueryShape::Usage(_));
    is_weighted && context.sampling_rules().is_some_and(SamplingRules::needs_confirmation)
}

impl QuerySession {
    /// Runs a plan that [needs confirmation](needs_confirmation), and merges its result.
    pub(super) async fn collect_confirmed(
        &self,
        plan: QueryPlan,
        context: QueryContext,
    ) -> Result<QueryResult, QueryError> {
        let attempt = context.auxiliary();
        let result = collect(&*self.source, plan.clone(), attempt.clone()).await?;
        let weights = attempt.caveats().trace_state_weights();
        // For a service graph, the stores report only whether there are such weights.
        let is_confirmed = !attempt.caveats().sampling_signs().has_inherited_weight()
            || (matches!(plan.shape, QueryShape::Aggregate(_)) && weights.are_confirmed());
        if !is_confirmed && let Some(restricted) = self.restrict_weights(&plan, &context, weights).await {
            drop(result);
            return collect(&*self.source, plan, restricted).await;
        }
        context.caveats().include(attempt.caveats());
        Ok(result)
    }

    /// Returns the context in which the caller must weigh the rows that `plan` returns.
    pub async fn context_for_weighing(&self, plan: &QueryPlan) -> QueryContext {
        let context = &self.context;
        if context.sampling_rules().is_some_and(SamplingRules::needs_confirmation)
            && let Some(restricted) = self.restrict_weights(plan, context, TraceStateWeights::default()).await
        {
            return restricted;
        }
        context.clone()
    }

    /// Returns a context that applies only confirmed weights, or `None` if that would change nothing. `weights` are those
    /// that are known already.
    async fn restrict_weights(
        &self,
        plan: &QueryPlan,
        context: &QueryContext,
        mut weights: TraceStateWeights,
    ) -> Option<QueryContext> {
        // Rollups answer this plan.
        let count = QueryPlan {
            tenant: plan.tenant,
            range: range_of_roots(plan.range),
            filter: SpanFilter::All,
            shape: QueryShape::Aggregate(AggregateQuery {
                by: Vec::new(),
                functions: vec![AggregateFunction::count(None)],
            }),
        };
        let probe = context.scoped().auxiliary().with_options(PlanOptions {
            partial_allowed: true,
            hints: PlanHints {
                is_check: true,
                ..PlanHints::default()
            },
            ..context.options()
        });
        // The plan may not need the data that fails here. Its unconfirmed spans then count once, with a warning.
        let is_complete = collect(&*self.source, count, probe.clone()).await.is_ok();
        weights.merge(probe.caveats().trace_state_weights());
        context.caveats().add_trace_state_weights(weights.clone());
        if is_complete && weights.are_confirmed() {
            return None;
        }
        Some(context.with_options(PlanOptions {
            sampling: Some(context.sampling_rules()?.with_confirmed_weights(weights.roots)),
            ..context.options()
        }))
    }
}

/// Returns the range whose root spans confirm the weights in `range`. With whole days, zooming in changes no weight.
fn range_of_roots(range: TimeRange) -> TimeRange {
    let midnight = |time: UnixNanos| time.0 - time.0 % NANOS_PER_DAY;
    TimeRange::new(
        UnixNanos(midnight(range.start)).saturating_sub(ROOT_MARGIN),
        UnixNanos(midnight(range.end).saturating_add(NANOS_PER_DAY - 1)),
    )
}
