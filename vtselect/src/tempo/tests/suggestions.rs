//! Tests of the hints that tag name and tag value requests send to let storage skip work, in the Tempo API and in the
//! other APIs.

use crate::{SelectConfig, http_router};
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_macros::boxed_async;
use common_memory_store::MemoryStore;
use common_model::time::UnixNanos;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::{QueryPlan, QueryShape, SpanFilter};
use common_plan::schedule::QueryThreadPool;
use parking_lot::Mutex;
use std::sync::Arc;
use tower::ServiceExt as _;

#[derive(Clone, Debug)]
struct RecordedQuery {
    plan: QueryPlan,
    is_names_only: bool,
    counts_rows: bool,
    enough_groups: Option<usize>,
}

/// An empty store that records its queries.
struct RecordingSource {
    store: MemoryStore,
    queries: Mutex<Vec<RecordedQuery>>,
}

#[boxed_async]
impl SpanSource for RecordingSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        self.queries.lock().push(RecordedQuery {
            plan: plan.clone(),
            is_names_only: context.is_names_only(),
            counts_rows: context.counts_rows(),
            enough_groups: context.enough_groups(),
        });
        self.store.query(plan, context).await
    }
}

/// Returns the queries that a request for a path under `/select/` sends to storage.
async fn recorded_queries(path: &str) -> Vec<RecordedQuery> {
    let source = Arc::new(RecordingSource {
        store: MemoryStore::new(),
        queries: Mutex::default(),
    });
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    let router = http_router(&SelectConfig::default(), source.clone(), pool, None);
    let request = Request::get(format!("/select/{path}")).body(Body::empty()).unwrap();
    let response = router.oneshot(request).await.unwrap();
    assert_eq!(response.status(), 200, "{path}");
    to_bytes(response.into_body(), usize::MAX).await.unwrap();
    let mut queries = std::mem::take(&mut *source.queries.lock());
    // The checks for caveats look for single spans.
    queries.retain(|query| match &query.plan.shape {
        QueryShape::Ranking { limit, .. } => *limit != 1,
        QueryShape::Rows(rows) => rows.limit != Some(1),
        _ => true,
    });
    queries
}

async fn last_query(path: &str) -> RecordedQuery {
    recorded_queries(path).await.pop().unwrap()
}

#[tokio::test]
async fn names_only_hint_is_set_unless_counts_are_returned() {
    for (path, is_names_only) in [
        ("tempo/api/v2/search/tags", true),
        (
            "prometheus/api/v1/labels?match%5B%5D=traces_spanmetrics_calls_total%7Bservice%3D%22a%22%7D",
            true,
        ),
        ("logsql/field_names?query=*", false),
    ] {
        let query = last_query(path).await;
        assert_eq!(query.plan.shape, QueryShape::Columns, "{path}");
        assert_eq!(query.is_names_only, is_names_only, "{path}");
    }
}

#[tokio::test]
async fn enough_groups_hint_is_set_only_for_limited_value_lists() {
    for (path, enough_groups) in [
        ("tempo/api/v2/search/tag/span.user/values?limit=3", Some(1_000)),
        ("tempo/api/v2/search/tag/span.user/values?limit=5000", Some(5_000)),
        ("zipkin/api/v2/autocompleteValues?key=user", Some(10_000)),
        ("logsql/field_values?query=*&field=span_attr:user&limit=50", Some(400)),
        ("logsql/field_values?query=*&field=span_attr:user", None),
        ("logsql/query?query=*%7Ctop+5+by+(name)", None),
    ] {
        assert_eq!(last_query(path).await.enough_groups, enough_groups, "{path}");
    }
    let filtered = last_query("logsql/field_values?query=*&field=span_attr:user&limit=50&filter=ann").await;
    assert_eq!(filtered.enough_groups, Some(8_000));
    assert_ne!(filtered.plan.filter, SpanFilter::All);
}

#[tokio::test]
async fn subquery_limit_does_not_apply_to_later_subqueries() {
    let query = "*|union+(*|field_values+name+limit+50)|union+(*|stats+by+(name)+count())".replace('|', "%7C");
    let sent = recorded_queries(&format!("logsql/query?query={query}")).await;
    let hints: Vec<Option<usize>> = sent.iter().map(|query| query.enough_groups).collect();
    assert_eq!(hints, [None, Some(400), None]);
}

#[tokio::test]
async fn counts_rows_hint_reaches_nested_subqueries_but_not_later_ones() {
    let query = "*|union+(*|union+(*)|stats+count())|union+(*)".replace('|', "%7C");
    let sent = recorded_queries(&format!("logsql/query?query={query}")).await;
    let hints: Vec<bool> = sent.iter().map(|query| query.counts_rows).collect();
    // The second query checks whether the counted spans are sampled.
    assert_eq!(hints, [false, false, true, true, false]);
}

#[tokio::test]
async fn promql_looks_up_attributes_in_its_own_time_range() {
    let expression = "sum+by+(http_route)(rate(traces_spanmetrics_calls_total%5B5m%5D))";
    let all = recorded_queries(&format!("prometheus/api/v1/query?query={expression}&time=1700000000")).await;
    assert!(matches!(all[0].plan.shape, QueryShape::Catalog(_)), "{all:?}");
    assert_eq!(all[0].plan.range.start, UnixNanos::from_secs(1_700_000_000 - 300));
}
