//! A store that behaves as if it had a huge trace, for tests.

use super::PrometheusApi;
use crate::SelectConfig;
use common_macros::boxed_async;
use common_memory_store::MemoryStore;
use common_model::ids::TraceId;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::{QueryPlan, QueryShape};
use common_plan::schedule::QueryThreadPool;
use std::sync::Arc;
use vtselect_runner::query::QueryRunner;

/// Fails service graph plans that have no trace limit.
struct HugeTraceSource(MemoryStore);

#[boxed_async]
impl SpanSource for HugeTraceSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        assert!(!context.is_partial_allowed());
        // Lets concurrent requests queue behind this one.
        tokio::task::yield_now().await;
        if matches!(plan.shape, QueryShape::ServiceGraph(_)) {
            if context.trace_limit().is_none() {
                return Err(QueryError::OverBudget {
                    limit_bytes: context.memory_limit(),
                    what: "joining a huge trace".into(),
                });
            }
            context.caveats().add_truncated_trace(TraceId([0xaa; 16]), 1_000_000);
        }
        self.0.query(plan, context).await
    }
}

/// Returns an API over `store` and a huge trace. Its plans must not allow partial results.
pub(super) fn api_with_huge_trace(store: MemoryStore) -> Arc<PrometheusApi> {
    let config = SelectConfig::default();
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    let runner = QueryRunner::new(config.runner_options(), Arc::new(HugeTraceSource(store)), pool);
    Arc::new(PrometheusApi::new(&config, runner.into()))
}
