//! Keeps outside callers from changing counts: a weight from the trace state applies only if it is
//! [confirmed](TraceStateWeights) by a root span of the same tenant in the daily partitions that the plan reads.
//!
//! The select node decides, so the result is independent of how traces are spread over nodes, blocks and rollups. A plan
//! first runs with all weights, and the stores report them. It runs again only if one of them is not confirmed.

use super::QuerySession;
use common_model::span::sampling::{SamplingRules, TraceStateWeights};
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_plan::contract::{PlanHints, PlanOptions, QueryContext, QueryError, SpanSource, collect};
use common_plan::query::{AggregateFunction, AggregateQuery, QueryPlan, QueryResult, QueryShape, SpanFilter};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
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
        let attempt = context.scoped().auxiliary();
        let result = collect(&*self.source, plan.clone(), attempt.clone()).await?;
        let weights = attempt.caveats().trace_state_weights();
        // For a service graph, the stores report only whether there are such weights. Nor do weights name their tenant.
        let has_all_weights = matches!(plan.shape, QueryShape::Aggregate(_)) && self.scope.other_tenants.is_empty();
        let is_confirmed =
            !attempt.caveats().sampling_signs().has_inherited_weight() || (has_all_weights && weights.are_confirmed());
        if !is_confirmed && let Some(restricted) = self.restrict_weights(&plan, &context, weights).await {
            drop((result, attempt));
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
        let rules = context.sampling_rules()?;
        let sources = match &self.union {
            Some(union) => union.split_by_tenant(),
            None => BTreeMap::from([(self.tenant, self.local_source.clone())]),
        };
        let mut probes = Vec::new();
        for source in sources.values() {
            probes.push(read_weights(source.clone(), plan, context));
        }
        let mut are_confirmed = true;
        let mut by_tenant = BTreeMap::new();
        let probed = join_all(probes).await;
        for (tenant, (mut own, is_complete)) in sources.keys().zip(probed) {
            if sources.len() == 1 {
                own.merge(weights.clone());
            }
            are_confirmed &= is_complete && own.are_confirmed();
            by_tenant.insert(*tenant, rules.with_confirmed_weights(own.roots.clone()));
            weights.merge(own);
        }
        context.caveats().add_trace_state_weights(weights.clone());
        if are_confirmed && weights.are_confirmed() {
            return None;
        }
        Some(context.with_options(PlanOptions {
            sampling: Some(rules.with_confirmed_weights(weights.roots)),
            sampling_by_tenant: (sources.len() > 1).then(|| Arc::new(by_tenant)),
            ..context.options()
        }))
    }
}

/// Returns the weights of all spans in the days of `plan`, and whether that succeeded. The plan may not need the data
/// that fails here. Its unconfirmed spans then count once, with a warning.
async fn read_weights(
    source: Arc<dyn SpanSource>,
    plan: &QueryPlan,
    context: &QueryContext,
) -> (TraceStateWeights, bool) {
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
    let is_complete = collect(&*source, count, probe.clone()).await.is_ok();
    (probe.caveats().trace_state_weights(), is_complete)
}

/// Returns the range whose root spans confirm the weights in `range`. With whole days, zooming in changes no weight.
fn range_of_roots(range: TimeRange) -> TimeRange {
    let midnight = |time: UnixNanos| time.0 - time.0 % NANOS_PER_DAY;
    TimeRange::new(
        UnixNanos(midnight(range.start)).saturating_sub(ROOT_MARGIN),
        UnixNanos(midnight(range.end).saturating_add(NANOS_PER_DAY - 1)),
    )
}
