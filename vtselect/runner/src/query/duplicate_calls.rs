//! Runs the plans that find model and tool calls which several spans report. See [`vtselect_genai::duplicates`].

use super::QuerySession;
use common_model::time::TimeRange;
use common_plan::contract::{CaveatReason, QueryContext, QueryError};
use common_plan::query::{QueryPlan, QueryResult, SpanFilter};
use std::sync::Arc;
use vtselect_genai::duplicates::{
    DuplicateFilter, DuplicateSpan, InheritedModels, MAX_LISTED_SPANS, call_counts_by_reporter, candidates_plan,
    find_duplicates, range_of_calls, range_plan, recent_calls_plan, repeated_call_warning, reporters_plan,
    suspect_traces, suspects_plan,
};
use vtselect_genai::{UsageKeys, genai_span_filter};

const TOO_MANY_DUPLICATES: &str = "too many LLM calls are reported by two instrumentations to count each exactly once: \
     query a shorter time range, or disable one instrumentation";

const TOO_MANY_INHERITED_MODELS: &str =
    "too many LLM calls take their model from an enclosing span to find the model of each: query a shorter time range";

/// The result of a session's latest lookup, which its other plans can often reuse.
pub(super) struct DuplicateLookup {
    range: TimeRange,
    filter: Arc<DuplicateFilter>,
}

impl QuerySession {
    /// Returns the duplicates among the spans that a plan may read. The response is marked as partial if there are too
    /// many to identify them exactly.
    pub(super) async fn duplicate_filter(
        &self,
        plan: &QueryPlan,
        keys: &UsageKeys,
    ) -> Result<Arc<DuplicateFilter>, QueryError> {
        let calls = range_plan(
            plan.tenant,
            plan.range,
            &plan.filter.clone().and(genai_span_filter(keys)),
        );
        let services = self.fetch_groups(calls, keys).await?;
        let Some(range) = range_of_calls(&services) else {
            return Ok(Arc::default());
        };
        if services.len() > 1 {
            self.check_calls_across_traces(plan, keys).await?;
        }
        if let Some(latest) = &*self.duplicate_lookup.lock()
            && latest.range.contains(range.start)
            && latest.range.contains(range.end)
        {
            return Ok(latest.filter.clone());
        }
        let filter = match self.duplicates_in(range, keys).await {
            Err(QueryError::OverBudget { .. }) => None,
            result => Some(result?),
        };
        if !filter.as_ref().is_some_and(DuplicateFilter::is_exact) {
            self.caveats().mark_partial_with_cause(TOO_MANY_DUPLICATES);
        }
        let filter = Arc::new(filter.unwrap_or_default());
        *self.duplicate_lookup.lock() = Some(DuplicateLookup {
            range,
            filter: filter.clone(),
        });
        Ok(filter)
    }

    /// Returns the duplicates and inherited models in `range`, in the traces that `traces` selects by their id.
    pub async fn duplicate_spans(
        &self,
        range: TimeRange,
        traces: SpanFilter,
        keys: &UsageKeys,
    ) -> Result<(Vec<DuplicateSpan>, InheritedModels), QueryError> {
        let candidates = self
            .fetch_groups(candidates_plan(self.tenant, range, traces), keys)
            .await?;
        let find = move |context: &QueryContext| {
            // The decoded spans and the result take about twice as much memory as the groups.
            let scope = context.scoped();
            scope.reserve(3 * candidates.memory_bytes(), "looking for duplicate LLM calls")?;
            Ok((find_duplicates(&candidates)?, InheritedModels::find(&candidates)?))
        };
        self.run_on_pool(find).await
    }

    /// Adds inherited models to a filter. The response is marked as partial if there are too many.
    pub fn with_inherited_models(&self, mut filter: DuplicateFilter, models: &InheritedModels) -> DuplicateFilter {
        if !filter.inherit_models(models) {
            self.caveats().mark_partial_with_cause(TOO_MANY_INHERITED_MODELS);
        }
        filter
    }

    async fn check_calls_across_traces(&self, plan: &QueryPlan, keys: &UsageKeys) -> Result<(), QueryError> {
        let Some(mut recent_calls) = recent_calls_plan(plan, keys) else {
            return Ok(());
        };
        keys.apply(&mut recent_calls);
        let QueryPlan {
            range, filter, shape, ..
        } = recent_calls;
        // The result of the query does not depend on this check.
        let Ok((QueryResult::Rows { parts, .. }, _)) = self.probe(range, filter, shape).await else {
            return Ok(());
        };
        let compare = move |_: &QueryContext| Ok::<_, QueryError>(repeated_call_warning(&parts));
        if let Some(warning) = self.run_on_pool(compare).await? {
            self.caveats().add(CaveatReason::SuspectedDuplicates, &warning);
        }
        Ok(())
    }

    async fn duplicates_in(&self, range: TimeRange, keys: &UsageKeys) -> Result<DuplicateFilter, QueryError> {
        let suspects = self.fetch_groups(suspects_plan(self.tenant, range, keys), keys).await?;
        let Some(traces) = suspect_traces(&suspects) else {
            return Ok(DuplicateFilter::default());
        };
        let (duplicates, models) = self.duplicate_spans(range, traces, keys).await?;
        if duplicates.len() <= MAX_LISTED_SPANS {
            return Ok(self.with_inherited_models(DuplicateFilter::listing(&duplicates), &models));
        }
        let reporters = self.fetch_groups(reporters_plan(self.tenant, range), keys).await?;
        let build = move |_: &QueryContext| {
            let call_counts = call_counts_by_reporter(&reporters);
            Ok::<_, QueryError>(DuplicateFilter::by_reporter(&duplicates, &call_counts))
        };
        Ok(self.with_inherited_models(self.run_on_pool(build).await?, &models))
    }
}
