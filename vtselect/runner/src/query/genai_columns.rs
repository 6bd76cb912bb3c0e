//! Completes the `genai:` columns of plans with the prices, the stored attribute keys and the duplicate calls.

use super::QuerySession;
use common_model::time::TimeRange;
use common_plan::contract::{PlanHints, QueryContext, QueryError};
use common_plan::query::{AggregateGroups, AttrLevel, CatalogQuery, QueryPlan, QueryResult, SpanFilter};
use std::sync::Arc;
use vtselect_genai::duplicates::{DuplicateFilter, range_of_calls, trace_range_plan, with_margin};
use vtselect_genai::{GenAiColumns, UsageKeys, unknown_usage_plan, unknown_usage_warning};

const TOO_MANY_KEYS: &str = "spans have too many different attributes with token counts or models to read them all: \
     query a shorter time range, or rename the attributes";

impl QuerySession {
    pub(super) async fn complete_genai_columns(&self, mut plan: QueryPlan) -> Result<QueryPlan, QueryError> {
        self.prices.apply(&mut plan);
        if UsageKeys::affects(&mut plan) {
            // Boxed, so that the futures of all other queries stay small.
            Box::pin(self.apply_lookups(&mut plan)).await?;
        }
        Ok(plan)
    }

    async fn apply_lookups(&self, plan: &mut QueryPlan) -> Result<(), QueryError> {
        let keys = self.usage_keys(with_margin(plan.range)).await?;
        if DuplicateFilter::affects(plan) {
            let duplicates = self.duplicate_filter(plan, &keys).await?;
            if keys.has_uncounted_keys()
                && let Some(mut check) = unknown_usage_plan(plan)
            {
                duplicates.apply(&mut check);
                if let Some(warning) = unknown_usage_warning(&self.fetch_groups(check, &keys).await?) {
                    self.caveats().add_out_of_scope(&warning);
                }
            }
            duplicates.apply(plan);
        }
        keys.apply(plan);
        Ok(())
    }

    /// Returns the columns for the whole spans that a plan returns.
    pub async fn genai_columns(&self, plan: &QueryPlan) -> Result<GenAiColumns, QueryError> {
        let keys = self.usage_keys(with_margin(plan.range)).await?;
        let duplicates = self.duplicate_filter(plan, &keys).await?;
        Ok(GenAiColumns::new(&self.prices, &keys, &duplicates))
    }

    /// Returns the usage keys of the traces that `traces` selects by their id. It finds their time first, because
    /// listing the keys of all partitions would be slow.
    pub async fn usage_keys_of_traces(&self, traces: &SpanFilter) -> Result<Arc<UsageKeys>, QueryError> {
        let plan = trace_range_plan(self.tenant, traces);
        match range_of_calls(&self.fetch_groups(plan, &UsageKeys::default()).await?) {
            Some(range) => self.usage_keys(range).await,
            None => Ok(Arc::default()),
        }
    }

    async fn usage_keys(&self, range: TimeRange) -> Result<Arc<UsageKeys>, QueryError> {
        if let Some((covered, keys)) = &*self.latest_usage_keys.lock()
            && covered.contains(range.start)
            && covered.contains(range.end)
        {
            return Ok(keys.clone());
        }
        let plan = QueryPlan {
            range,
            ..QueryPlan::catalog(self.tenant, CatalogQuery::AttributeNames)
        };
        let QueryResult::AttributeNames(names) = self.collect(plan, PlanHints::default()).await? else {
            return Err(QueryError::unexpected());
        };
        let select = move |_: &QueryContext| {
            let span_keys = names.iter().filter(|(level, _)| *level == AttrLevel::Span);
            Ok::<_, QueryError>(UsageKeys::from_keys(span_keys.map(|(_, key)| &**key)))
        };
        let keys = Arc::new(self.run_on_pool(select).await?);
        if !keys.is_complete() {
            self.caveats().mark_partial_with_cause(TOO_MANY_KEYS);
        }
        *self.latest_usage_keys.lock() = Some((range, keys.clone()));
        Ok(keys)
    }

    /// Runs the plan of a lookup, which must not start further lookups.
    pub(super) async fn fetch_groups(
        &self,
        mut plan: QueryPlan,
        keys: &UsageKeys,
    ) -> Result<AggregateGroups, QueryError> {
        keys.apply(&mut plan);
        self.collect(plan, PlanHints::default()).await?.into_groups()
    }
}
