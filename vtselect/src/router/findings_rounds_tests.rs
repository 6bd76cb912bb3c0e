//! Counts the sequential rounds of plans in a findings request. Each costs a round trip to a remote member.

use crate::SelectConfig;
use crate::router::query_apis;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use axum::{Extension, Router};
use common_macros::boxed_async;
use common_memory_store::evaluate_plan;
use common_model::span::Span;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use common_server::tenancy::{MemberSelection, QueryScope};
use futures::{StreamExt as _, stream};
use serde_json::Value;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use tower::ServiceExt as _;
use vtselect_findings::testing::incidents::SCENARIOS;
use vtselect_findings::testing::simulation::{SimulatedSystem, SpanFault, last_hour};
use vtselect_runner::query::federation::{CrossingBudget, Federation, LocalEndpoint, Member};

const MAX_ROUNDS: usize = 8;

static POOL: LazyLock<Arc<QueryThreadPool>> = LazyLock::new(|| QueryThreadPool::new("test", 2).unwrap().into());

/// Has a logical clock, on which each plan takes one round. Tokio's paused clock would jump to the deadline of the
/// query while the thread pool computes.
struct RoundCountingSource {
    spans: Vec<Span>,
    rounds: AtomicUsize,
    running_plans: AtomicUsize,
    /// Further plans exceed the memory limit
    max_running_plans: usize,
}

#[boxed_async]
impl SpanSource for RoundCountingSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        let round = self.rounds.load(Ordering::Relaxed) + 1;
        let other_plans = self.running_plans.fetch_add(1, Ordering::Relaxed);
        tokio::task::yield_now().await;
        self.running_plans.fetch_sub(1, Ordering::Relaxed);
        self.rounds.fetch_max(round, Ordering::Relaxed);
        if other_plans >= self.max_running_plans {
            return Err(QueryError::OverBudget {
                limit_bytes: 0,
                what: "testing".into(),
            });
        }
        Ok(stream::iter([evaluate_plan(&plan, &self.spans, &context)]).boxed())
    }
}

fn router_with_member(source: Arc<dyn SpanSource>) -> Router {
    let apis = query_apis(&SelectConfig::default(), source.clone(), POOL.clone(), None);
    let deployment_id = Box::new(|| None);
    let member = Member::new("eu", vec![Arc::new(LocalEndpoint { source, deployment_id })]);
    apis.runner
        .set_federation(Arc::new(Federation::new(vec![member], CrossingBudget::default())));
    apis.http.layer(Extension(QueryScope {
        other_tenants: Vec::new(),
        members: MemberSelection::All,
    }))
}

/// Returns the response and the number of rounds.
async fn request_findings(spans: &[Span], depth: &str, max_running_plans: usize) -> (Value, usize) {
    let source = Arc::new(RoundCountingSource {
        spans: spans.to_vec(),
        rounds: AtomicUsize::new(0),
        running_plans: AtomicUsize::new(0),
        max_running_plans,
    });
    let router = router_with_member(source.clone());
    let [start, end] = [last_hour().start, last_hour().end].map(|time| time.0 / 1_000_000_000);
    let path = format!("/select/logsql/findings?query=*&depth={depth}&start={start}&end={end}");
    let response = router
        .oneshot(Request::get(path).body(Body::empty()).unwrap())
        .await
        .unwrap();
    assert_eq!(response.status(), StatusCode::OK);
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (
        serde_json::from_slice(&body).unwrap(),
        source.rounds.load(Ordering::Relaxed),
    )
}

/// Returns the response, which must be the same if the memory suffices for only one plan at a time.
async fn assert_few_rounds(spans: &[Span], depth: &str) -> Value {
    let (response, rounds) = request_findings(spans, depth, usize::MAX).await;
    assert!(rounds <= MAX_ROUNDS, "{rounds} rounds");
    let (sequential_response, sequential_rounds) = request_findings(spans, depth, 1).await;
    assert!(sequential_rounds > MAX_ROUNDS, "{sequential_rounds} rounds");
    assert_eq!(response, sequential_response);
    response
}

#[tokio::test]
async fn the_full_analysis_of_a_healthy_system_needs_few_rounds() {
    let spans = SimulatedSystem::new(5).simulate(&|_, _, _| SpanFault::default());
    assert_few_rounds(&spans, "full").await;
}

#[tokio::test]
async fn the_first_findings_of_an_incident_need_few_rounds() {
    for name in ["a slow database", "an expired certificate"] {
        let scenario = SCENARIOS.into_iter().find(|scenario| scenario.name == name).unwrap();
        let (_, spans, _) = scenario.simulate(1);
        let response = assert_few_rounds(&spans, "first").await;
        assert!(response["findings"][0].is_object(), "{name}: {response}");
    }
}
