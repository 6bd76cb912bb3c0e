//! Tests the response formats against a few in-memory spans.

mod edge_cases;

use crate::SelectConfig;
use crate::jaeger::JaegerApi;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use bytes::Bytes;
use common_macros::boxed_async;
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Resource, Span, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use std::sync::Arc;
use tower::ServiceExt as _;
use vtselect_runner::query::QueryRunner;

/// 2026-01-01T00:00:00Z.
const START: u64 = 1_767_225_600_000_000_000;
const WINDOW: &str = "query.startTimeMin=2026-01-01T00:00:00Z&query.startTimeMax=2026-01-01T00:01:00Z";

/// A source that serves `spans`. If `partial` is true, it flags every result as partial.
struct FixedSpanSource {
    spans: Vec<Span>,
    partial: bool,
}

#[boxed_async]
impl SpanSource for FixedSpanSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        if self.partial {
            context.mark_partial();
        }
        let result = common_memory_store::evaluate_plan(&plan, &self.spans, &context)?;
        Ok(stream::iter([Ok(result)]).boxed())
    }
}

fn span(trace: u8, id: u64, parent: Option<u64>, service: Option<&str>) -> Span {
    let name = service.map(|name| Attribute::new("service.name", name));
    let start = START + u64::from(trace) * 1_000 + id;
    Span {
        trace_id: TraceId([trace; 16]),
        span_id: SpanId(id.to_be_bytes()),
        parent_span_id: parent.map(|parent| SpanId(parent.to_be_bytes())),
        name: "GET /".into(),
        start: UnixNanos(start),
        end: UnixNanos(start + 10),
        resource: Arc::new(Resource {
            attributes: name.into_iter().collect(),
            ..Resource::default()
        }),
        ..Span::default()
    }
}

fn some_spans() -> Vec<Span> {
    let root = Span {
        kind: SpanKind::SERVER,
        status_code: StatusCode::ERROR,
        ..span(1, 1, None, Some("shop"))
    };
    vec![root, span(1, 2, Some(9), None), span(2, 3, None, Some("shop"))]
}

/// Sends a GET request and returns the status and body.
async fn get_bytes(source: FixedSpanSource, path: &str) -> (u16, Bytes) {
    let config = SelectConfig::default();
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    let runner = Arc::new(QueryRunner::new(config.runner_options(), Arc::new(source), pool));
    let request = Request::get(path).body(Body::empty()).unwrap();
    let router = JaegerApi::new(&config, runner).router();
    let response = router.oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    (status, to_bytes(response.into_body(), 1 << 20).await.unwrap())
}

async fn get_json(source: FixedSpanSource, path: &str) -> (u16, Value) {
    let (status, body) = get_bytes(source, path).await;
    (status, serde_json::from_slice(&body).unwrap())
}

async fn get(path: &str) -> (u16, Value) {
    let spans = some_spans();
    get_json(FixedSpanSource { spans, partial: false }, path).await
}

#[tokio::test]
async fn services_and_operations_are_bare_lists() {
    let services = json!({"services": ["shop", "unknown_service"]});
    assert_eq!(get("/api/v3/services").await, (200, services));
    let [internal, server] = ["internal", "server"].map(|kind| json!({"name": "GET /", "spanKind": kind}));
    for (params, operations) in [
        ("service=shop", json!([internal, server])),
        ("service=shop&spanKind=server", json!([server])),
        ("service=shop&span_kind=internal", json!([internal])),
        ("service=shop&spanKind=odd", json!([])),
        ("service=none", json!([])),
        ("", json!([])),
    ] {
        let response = get(&format!("/api/v3/operations?{params}")).await;
        assert_eq!(response, (200, json!({"operations": operations})), "{params}");
    }
}

#[tokio::test]
async fn traces_are_returned_in_one_otlp_list() {
    let id = "02".repeat(16);
    let start = (START + 2_003).to_string();
    let end = (START + 2_013).to_string();
    let span = json!({
        "traceId": id, "spanId": "0000000000000003", "name": "GET /",
        "startTimeUnixNano": start, "endTimeUnixNano": end, "status": {},
    });
    let service = json!({"key": "service.name", "value": {"stringValue": "shop"}});
    let item = json!({"resource": {"attributes": [service]}, "scopeSpans": [{"scope": {}, "spans": [span]}]});
    let expected = json!({"result": {"resourceSpans": [item]}});
    assert_eq!(
        get(&format!("/api/v3/traces/{id}?rawTraces=true")).await,
        (200, expected)
    );

    let (status, found) = get(&format!("/api/v3/traces?{WINDOW}")).await;
    assert_eq!(status, 200);
    let items = found["result"]["resourceSpans"].as_array().unwrap();
    let span = |item: &Value| item["scopeSpans"][0]["spans"][0]["spanId"].as_str().unwrap().to_owned();
    let ids: Vec<_> = items.iter().map(span).collect();
    assert_eq!(ids, ["0000000000000003", "0000000000000001", "0000000000000002"]);
}

#[tokio::test]
async fn summaries_count_whole_traces() {
    let path = format!("/api/v3/trace-summaries?{WINDOW}&query.attributes=%7B%22error%22:%22true%22%7D");
    let summary = json!({
        "traceId": "01".repeat(16), "rootServiceName": "shop", "rootOperationName": "GET /",
        "minStartTimeUnixNano": (START + 1_001).to_string(), "maxEndTimeUnixNano": (START + 1_012).to_string(),
        "spanCount": 2, "errorSpanCount": 1, "orphanSpanCount": 1,
        "services": [
            {"name": "shop", "spanCount": 1, "errorSpanCount": 1},
            {"name": "unknown_service", "spanCount": 1},
        ],
    });
    assert_eq!(get(&path).await, (200, json!({"summaries": [summary]})));
}

#[tokio::test]
async fn dependency_call_counts_are_strings() {
    let mut spans = some_spans();
    spans.push(span(1, 4, Some(1), Some("mail")));
    let window = "startTime=2026-01-01T00:00:00Z&endTime=2026-01-01T00:01:00Z";
    let call = json!({"parent": "shop", "child": "mail", "callCount": "1"});
    let earlier = "start_time=2025-01-01T00:00:00Z&end_time=2026-01-01T00:00:00Z";
    for (params, dependencies) in [(window, json!([call])), (earlier, json!([]))] {
        let source = FixedSpanSource {
            spans: spans.clone(),
            partial: false,
        };
        let response = get_json(source, &format!("/api/v3/dependencies?{params}")).await;
        assert_eq!(response, (200, json!({"dependencies": dependencies})), "{params}");
    }
}

#[tokio::test]
async fn empty_result_is_an_error_for_traces_only() {
    let error = |code: u16, message: &str| (code, json!({"error": {"httpCode": code, "message": message}}));
    let none = format!("{WINDOW}&query.serviceName=none");
    let search = format!("/api/v3/traces?{none}");
    assert_eq!(get(&search).await, error(404, "No traces found"));
    assert_eq!(get("/api/v3/traces/9").await, error(404, "No traces found"));
    let summaries = get(&format!("/api/v3/trace-summaries?{none}")).await;
    assert_eq!(summaries, (200, json!({"summaries": []})));
    // An empty partial result is an error, because matching traces may exist.
    for path in [search, format!("/api/v3/trace-summaries?{none}")] {
        let partial_source = FixedSpanSource {
            spans: some_spans(),
            partial: true,
        };
        assert_eq!(get_json(partial_source, &path).await.0, 502, "{path}");
    }
    for (path, parameter) in [
        ("/api/v3/traces/xyz", "trace_id"),
        ("/api/v3/traces/1?startTime=soon", "startTime"),
        ("/api/v3/traces", "query.startTimeMin"),
        ("/api/v3/trace-summaries", "query.startTimeMin"),
        ("/api/v3/dependencies", "startTime"),
        ("/api/v3/dependencies?startTime=2026-01-01T00:00:00Z", "endTime"),
    ] {
        let (status, body) = get(path).await;
        let message = body["error"]["message"].as_str().unwrap();
        assert_eq!((status, body["error"]["httpCode"].as_u64()), (400, Some(400)), "{path}");
        assert!(
            message.starts_with(&format!("malformed parameter {parameter}: ")),
            "{message}"
        );
    }
}

#[tokio::test]
async fn capabilities_list_the_supported_search_features() {
    let (status, response) = get("/api/v3/capabilities").await;
    let search = &response["search"];
    assert_eq!((status, &search["withoutServiceName"]), (200, &json!(true)));
    let operators = search["filter"]["operators"].as_array().unwrap();
    assert!(operators.contains(&json!("and")), "{response}");
    assert!(
        search["paginated"] == true && search["spanSearch"] == true,
        "{response}"
    );
    assert_eq!(search["spanSorting"], Value::Null);
}
