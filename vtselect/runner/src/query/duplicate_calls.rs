//! Runs the plans that find model and tool calls which several spans report. See [`vtselect_genai::duplicates`].

use super::QuerySession;
use common_model::time::TimeRange;
use common_plan::contract::{PlanHints, QueryContext, QueryError};
use common_plan::query::{AggregateGroups, QueryPlan, QueryResult, SpanFilter};
use std::sync::Arc;
use vtselect_genai::duplicates::{
    DuplicateFilter, DuplicateSpan, MAX_LISTED_SPANS, call_counts_by_reporter, candidates_plan, find_duplicates,
    range_of_calls, range_plan, reporters_plan, suspect_traces, suspects_plan,
};

const TOO_MANY_DUPLICATES: &str = "too many LLM calls are reported by two instrumentations to count each exactly once: \
     query a shorter time range, or disable one instrumentation";

/// The result of a session's latest lookup, which its other plans can often reuse.
pub(super) struct DuplicateLookup {
    range: TimeRange,
    filter: Arc<DuplicateFilter>,
}

impl QuerySession {
    /// Returns the duplicates among the spans that a plan may read. The response is marked as partial if there are too
    /// many to identify them exactly.
    pub async fn duplicate_filter(&self, plan: &QueryPlan) -> Result<Arc<DuplicateFilter>, QueryError> {
        let Some(range) = range_of_calls(&self.fetch_groups(range_plan(plan)).await?) else {
            return Ok(Arc::default());
        };
        if let Some(latest) = &*self.duplicate_lookup.lock()
            && latest.range.contains(range.start)
            && latest.range.contains(range.end)
        {
            return Ok(latest.filter.clone());
        }
        let filter = match self.duplicates_in(range).await {
            Err(QueryError::OverBudget { .. }) => None,
            result => Some(result?),
        };
        if !filter.as_ref().is_some_and(DuplicateFilter::is_exact) {
            self.partial().set_with_cause(TOO_MANY_DUPLICATES);
        }
        let filter = Arc::new(filter.unwrap_or_default());
        *self.duplicate_lookup.lock() = Some(DuplicateLookup {
            range,
            filter: filter.clone(),
        });
        Ok(filter)
    }

    /// Returns the duplicates that start in `range`, in the traces that `traces` selects by their id.
    pub async fn duplicate_spans(
        &self,
        range: TimeRange,
        traces: SpanFilter,
    ) -> Result<Vec<DuplicateSpan>, QueryError> {
        let candidates = self.fetch_groups(candidates_plan(self.tenant, range, traces)).await?;
        let find = move |context: &QueryContext| {
            // The decoded spans and the result take about twice as much memory as the groups.
            let scope = context.scoped();
            scope.reserve(3 * candidates.memory_bytes(), "looking for duplicate LLM calls")?;
            find_duplicates(&candidates)
        };
        self.run_on_pool(find).await
    }

    async fn duplicates_in(&self, range: TimeRange) -> Result<DuplicateFilter, QueryError> {
        let suspects = self.fetch_groups(suspects_plan(self.tenant, range)).await?;
        let Some(traces) = suspect_traces(&suspects) else {
            return Ok(DuplicateFilter::default());
        };
        let duplicates = self.duplicate_spans(range, traces).await?;
        if duplicates.len() <= MAX_LISTED_SPANS {
            return Ok(DuplicateFilter::listing(&duplicates));
        }
        let reporters = self.fetch_groups(reporters_plan(self.tenant, range)).await?;
        let build = move |_: &QueryContext| {
            let call_counts = call_counts_by_reporter(&reporters);
            Ok(DuplicateFilter::by_reporter(&duplicates, &call_counts))
        };
        self.run_on_pool(build).await
    }

    async fn fetch_groups(&self, plan: QueryPlan) -> Result<AggregateGroups, QueryError> {
        match self.collect(plan, PlanHints::default()).await? {
            QueryResult::Groups { groups, .. } => Ok(groups),
            _ => Err(QueryError::unexpected()),
        }
    }
}
