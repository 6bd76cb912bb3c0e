//! Tests of the API with the requests that Grafana sends, against an in-memory store.

mod conditions;
mod explanations;
mod grafana;
mod grpc;
mod links;
mod subset_and_diff;
mod suggestions;

use super::message::streaming_querier_client::StreamingQuerierClient;
use super::message::{QueryRangeRequest, SearchRequest, SearchTagValuesRequest, SearchTagsRequest};
use crate::{QueryApis, SelectConfig, query_apis};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_macros::boxed_async;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::decode;
use common_model::otlp::encode::{group_by_origin, protobuf};
use common_model::span::{Resource, Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink as _, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use common_server::http::ServerLifecycle;
use common_server::tenancy::QueryScope;
use futures::StreamExt as _;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::mpsc;
use tower::ServiceExt as _;
use vtselect_traceql::{ast, parse};

const MILLI: u64 = 1_000_000;
const TRACE_ID: &str = "0af7651916cd43dd8448eb211c80319c";

fn span(number: u8, parent: u8, service: &str, (start, millis): (u64, u64), attributes: Vec<Attribute>) -> Span {
    let resource = Resource {
        attributes: vec![Attribute::new("service.name", service)],
        ..Resource::default()
    };
    Span {
        trace_id: TRACE_ID.parse().unwrap(),
        span_id: SpanId([0, 0xf0, 0, 0, 0, 0, 0, number]),
        parent_span_id: (parent > 0).then_some(SpanId([0, 0xf0, 0, 0, 0, 0, 0, parent])),
        start: UnixNanos(start),
        end: UnixNanos(start + millis * MILLI),
        attributes,
        resource: resource.into(),
        ..Span::default()
    }
}

/// A trace in which a frontend calls a cart service.
fn cart_trace(start: u64) -> Vec<Span> {
    let tags = AttrValue::Array(vec!["a".into(), "b".into()]);
    vec![
        Span {
            name: "GET /cart".into(),
            kind: SpanKind::SERVER,
            status_code: StatusCode::ERROR,
            events: vec![SpanEvent {
                name: "exception".into(),
                time: UnixNanos(start + 5 * MILLI),
                attributes: vec![Attribute::new("exception.type", "E")],
                ..SpanEvent::default()
            }],
            ..span(
                1,
                0,
                "frontend",
                (start, 200),
                vec![Attribute::new("http.status_code", 500i64), Attribute::new("tags", tags)],
            )
        },
        Span {
            name: "call cart".into(),
            kind: SpanKind::CLIENT,
            ..span(
                2,
                1,
                "frontend",
                (start + 10 * MILLI, 150),
                vec![Attribute::new("ratio", 0.25)],
            )
        },
        Span {
            name: "Cart.Get".into(),
            kind: SpanKind::SERVER,
            ..span(3, 2, "cart", (start + 20 * MILLI, 120), Vec::new())
        },
    ]
}

async fn router() -> Router {
    let start = UnixNanos::now().0 - 60_000 * MILLI;
    apis_with_spans(&cart_trace(start)).await.http
}

/// Returns the query APIs over a store with `spans`.
async fn apis_with_spans(spans: &[Span]) -> QueryApis {
    apis_with_tenants(&[(TenantId::default(), spans)]).await
}

/// Returns the query APIs over a store with the spans of several tenants.
async fn apis_with_tenants(tenants: &[(TenantId, &[Span])]) -> QueryApis {
    let store = MemoryStore::new();
    for (number, (tenant, spans)) in (1..).zip(tenants) {
        let batch = BatchWrite {
            tenant: *tenant,
            request_id: RequestId(number),
            otlp: protobuf(group_by_origin(spans)).into(),
        };
        store.write(batch).await.unwrap();
    }
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    query_apis(&SelectConfig::default(), Arc::new(store), pool, None)
}

async fn get_bytes(router: &Router, path: &str, accept: &str) -> (u16, Vec<u8>) {
    let request = Request::get(format!("/select/tempo{path}")).header("accept", accept);
    let response = router
        .clone()
        .oneshot(request.body(Body::empty()).unwrap())
        .await
        .unwrap();
    let status = response.status().as_u16();
    (status, to_bytes(response.into_body(), 1 << 20).await.unwrap().to_vec())
}

async fn get_text(router: &Router, path: &str) -> (u16, String) {
    let (status, body) = get_bytes(router, path, "application/json").await;
    (status, String::from_utf8(body).unwrap())
}

async fn get_json(router: &Router, path: &str) -> Value {
    let (status, body) = get_text(router, path).await;
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

async fn search(router: &Router, query: &str) -> Value {
    let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
    get_json(router, &format!("/api/search?q={query}")).await
}

/// Returns one string per spanset, made of the last digit of each span id.
async fn matched_span_ids(router: &Router, query: &str) -> Vec<String> {
    let response = search(router, query).await;
    let sets = response["traces"][0]["spanSets"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let ids = |set: &Value| {
        let spans = set["spans"].as_array().unwrap().iter();
        let mut ids: Vec<char> = spans
            .filter_map(|span| span["spanID"].as_str()?.chars().last())
            .collect();
        ids.sort_unstable();
        ids.into_iter().collect()
    };
    sets.iter().map(ids).collect()
}

#[tokio::test]
async fn a_long_list_of_spansets_is_accepted_in_a_form() {
    let router = router().await;
    let mut spansets = vec![r#"{ name = "other" }"#; 300];
    spansets.push(r#"{ name = "Cart.Get" }"#);
    let query = spansets.join(" || ");
    assert_eq!(matched_span_ids(&router, &query).await, ["3"]);
    for (path, query, expected) in [
        ("search", query, TRACE_ID),
        ("metrics/query", "{ } | rate() by (name)".to_owned(), "Cart.Get"),
        ("metrics/query_range", "{ } | rate() by (name)".to_owned(), "Cart.Get"),
    ] {
        let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let request = Request::post(format!("/select/tempo/api/{path}"))
            .header("content-type", "application/x-www-form-urlencoded")
            .body(Body::from(format!("q={query}")));
        let response = router.clone().oneshot(request.unwrap()).await.unwrap();
        let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        let body = String::from_utf8_lossy(&body);
        assert!(body.contains(expected), "{path}: {body}");
    }
}

#[tokio::test]
async fn search_responses_match_the_tempo_format() {
    let router = router().await;
    let response = search(
        &router,
        "{ .tags != nil || status = unset } | by(kind) | avg(duration) > 130ms",
    )
    .await;
    let trace = &response["traces"][0];
    assert_eq!(
        (&trace["traceID"], &trace["rootServiceName"], &trace["rootTraceName"]),
        (&json!(TRACE_ID), &json!("frontend"), &json!("GET /cart"))
    );
    assert_eq!(trace["durationMs"], 200);
    assert_eq!(
        trace["serviceStats"],
        json!({"cart": {"spanCount": 1}, "frontend": {"spanCount": 2, "errorCount": 1}})
    );
    let text = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let server = &trace["spanSets"][0];
    assert_eq!(
        server["attributes"],
        json!([text("by(kind)", "server"), text("avg(duration)", "160ms")])
    );
    assert_eq!((&server["matched"], &trace["spanSet"]), (&json!(2), server));
    let tags = text("tags", "[\"a\",\"b\"]");
    assert_eq!(
        server["spans"][0]["attributes"],
        json!([tags, text("status", "error"), text("kind", "server")])
    );
    assert_eq!(server["spans"][0]["durationNanos"], "200000000");
    let by_tags = get_json(
        &router,
        "/api/search?tags=service.name%3DFRONT+http.status_code%3D500&minDuration=100ms",
    )
    .await;
    assert_eq!(
        (&by_tags["traces"][0]["traceID"], &by_tags["traces"][0]["spanSets"]),
        (&json!(TRACE_ID), &Value::Null)
    );
    let long = get_json(&router, "/api/search?tags=service.name%3Dfrontend&minDuration=1s").await;
    assert_eq!(long["traces"], json!([]));
    let unlimited = get_json(&router, "/api/search?q=%7B%7D&minDuration=0s&maxDuration=0s&spss=0").await;
    assert_eq!(
        unlimited["traces"][0]["spanSets"][0]["spans"].as_array().map(Vec::len),
        Some(3)
    );
}

#[tokio::test]
async fn trace_split_across_tenants_is_merged() {
    let spans = cart_trace(UnixNanos::now().0 - 60_000 * MILLI);
    let other = TenantId::new(7, 0);
    let apis = apis_with_tenants(&[(other, &spans[..1]), (TenantId::default(), &spans[1..])]).await;
    let request = Request::get("/select/tempo/api/search?q=%7B%7D&spss=2").extension(QueryScope {
        other_tenants: vec![other],
        ..QueryScope::default()
    });
    let response = apis.http.oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    let json: Value = serde_json::from_slice(&to_bytes(response.into_body(), 1 << 20).await.unwrap()).unwrap();
    assert_eq!(json["traces"].as_array().map(Vec::len), Some(1), "{json}");
    let trace = &json["traces"][0];
    assert_eq!(
        (&trace["rootTraceName"], &trace["durationMs"]),
        (&json!("GET /cart"), &json!(200))
    );
    let set = &trace["spanSets"][0];
    assert_eq!(
        (&set["matched"], set["spans"].as_array().map(Vec::len)),
        (&json!(3), Some(2))
    );
    assert_eq!(trace["serviceStats"]["frontend"]["spanCount"], 2);
}

#[tokio::test]
async fn traces_are_fetched_by_id() {
    let router = router().await;
    let path = format!("/api/traces/{TRACE_ID}");
    let (status, body) = get_bytes(&router, &path, "application/protobuf").await;
    assert_eq!((status, decode::spans(&body).unwrap().len()), (200, 3));
    let trace = get_json(&router, &path).await;
    assert_eq!(
        trace["batches"][0]["scopeSpans"][0]["spans"][0]["traceId"],
        "CvdlGRbNQ92ESOshHIAxnA=="
    );
    assert_eq!(get_text(&router, "/api/traces/123").await, (404, String::new()));
    assert_eq!(get_text(&router, "/api/traces/zz").await.0, 400);
    let filtered = get_json(&router, &format!("/api/v2/traces/{TRACE_ID}?q=%7Bkind%3Dclient%7D")).await;
    let spans = &filtered["trace"]["resourceSpans"][0]["scopeSpans"][0]["spans"];
    assert_eq!(
        (spans.as_array().unwrap().len(), &spans[0]["name"]),
        (1, &json!("call cart"))
    );
    assert_eq!(
        get_json(&router, "/api/v2/traces/123").await,
        json!({"trace": {}, "metrics": {}})
    );
    let (_, body) = get_bytes(&router, &format!("/api/v2/traces/{TRACE_ID}"), "application/protobuf").await;
    let field = body[0];
    let length = usize::from(body[1] & 0x7f) | usize::from(body[2]) << 7;
    assert_eq!((field, decode::spans(&body[3..3 + length]).unwrap().len()), (0x0a, 3));
    let (_, body) = get_bytes(&router, "/api/v2/traces/123", "application/protobuf").await;
    assert_eq!(body[..2], [0x0a, 0]);
}

#[tokio::test]
async fn tags_and_their_values_are_suggested() {
    let router = router().await;
    let names = get_json(&router, "/api/search/tags").await;
    let expected = ["exception.type", "http.status_code", "ratio", "service.name", "tags"];
    assert_eq!(names["tagNames"], json!(expected));
    let cart_tags = get_json(&router, "/api/v2/search/tags?scope=span&q=%7Bname%3D%22call+cart%22%7D").await;
    assert_eq!(cart_tags["scopes"], json!([{"name": "span", "tags": ["ratio"]}]));
    // A metrics query also narrows the spans.
    let path = "/api/v2/search/tags?scope=span&q=%7Bname%3D%22call+cart%22%7D%7Crate()%7Ctopk(5)";
    assert_eq!(get_json(&router, path).await["scopes"], cart_tags["scopes"]);
    assert_eq!(get_text(&router, "/api/v2/search/tags?scope=foo").await.0, 400);
    let intrinsics = get_json(&router, "/api/v2/search/tags?scope=intrinsic&limit=1").await;
    assert_eq!(intrinsics["scopes"][0]["tags"].as_array().unwrap().len(), 25);
    let value = |value_type: &str, value: &str| json!({"type": value_type, "value": value});
    for (path, expected) in [
        (".http.status_code", vec![value("int", "500")]),
        ("span.ratio", vec![value("float", "0.25")]),
        ("span.tags", vec![value("string", "a"), value("string", "b")]),
        (
            "resource.service.name",
            vec![value("string", "cart"), value("string", "frontend")],
        ),
        ("event%253Aname", vec![value("string", "exception")]),
        ("rootName", vec![value("string", "GET /cart")]),
        ("duration", Vec::new()),
    ] {
        let found = get_json(&router, &format!("/api/v2/search/tag/{path}/values")).await;
        assert_eq!(found["tagValues"], json!(expected), "{path}");
    }
    let filtered = get_json(
        &router,
        "/api/v2/search/tag/name/values?q=%7Bresource.service.name%3D%22cart%22+%26%26+.a%3D",
    )
    .await;
    assert_eq!(filtered["tagValues"], json!([value("string", "Cart.Get")]));
    let v1_values = get_json(&router, "/api/search/tag/service.name/values").await;
    assert_eq!(v1_values["tagValues"], json!(["frontend", "cart"]));
    assert_eq!(get_text(&router, "/api/v2/search/tag/service.name/values").await.0, 400);
}

#[tokio::test]
async fn zero_count_condition_is_rejected_with_an_alternative() {
    let router = router().await;
    for query in [
        "{ } | count() = 0",
        "{ } | count() < 1",
        "{ } | by(name) | count() <= 0.5",
        "{ } | 1 > count()",
        "({ kind = client } | count()) = 0",
        "{ } >> ({ } | count() <= 0)",
    ] {
        let encoded: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let (status, body) = get_text(&router, &format!("/api/search?q={encoded}")).await;
        assert!(status == 400 && body.contains("!<<"), "{query}: {status} {body}");
    }
    for query in [
        "{ } | count() != 1",
        "{ kind = client } | count() < 2",
        "{ } | count() >= 0",
        "{ name = \"payment\" } !<< { nestedSetParent < 0 }",
    ] {
        assert!(!matched_span_ids(&router, query).await.is_empty(), "{query}");
    }
}

#[tokio::test]
async fn invalid_and_unsupported_requests_return_clear_errors() {
    let router = router().await;
    for (path, status, message) in [
        ("/api/metrics/query?q=%7B%7D", 400, "expected a metrics function"),
        ("/api/search?q=%7B%7D%7Crate()", 400, "use /api/metrics/query_range"),
        ("/api/search?q=%7B%7D&tags=a%3Db", 400, "either q or tags"),
        (
            "/api/search?q=%7B+%7D+%26%26+%7B+.foo+",
            400,
            "line 1, column 15: expected an operator",
        ),
        ("/api/search?q=%7B%7D&limit=0", 400, "limit: expected an integer from 1"),
        (
            "/api/search?q=%7B%7D&spss=200",
            400,
            "spss: expected an integer from 0 to 100",
        ),
        (
            "/api/search?q=%7B%7D&start=1700000020&end=1700000010",
            400,
            "start must be before end",
        ),
        ("/api/search?q=%7B%7D&start=yesterday", 400, "start: expected a time"),
        ("/api/search?q=%7Btrace:id!=%22xyz%22%7D", 400, "hexadecimal digits"),
        ("/api/search?q=%7Bspan:id!~%221%7Cx%22%7D", 400, "hexadecimal digits"),
        ("/api/search?q=%7Blink:traceID=%225b8efff7%22%7D", 400, "a complete id"),
        ("/api/search?tags=a%3D%22b", 400, "tags: expected pairs"),
        ("/api/search?tags=a%3D1+b%3D%3D2", 400, "got \"b==2\""),
        ("/api/search?tags=a%3D%22b+c%22+d+e%3D1", 200, ""),
        (
            "/api/search?minDuration=2s&maxDuration=1s",
            400,
            "maxDuration must not be below minDuration",
        ),
        (
            "/api/search?q=%7B%7Dwith(order%3D%22x%22)",
            400,
            "order must be \"newest\" or \"slowest\"",
        ),
        ("/api/overrides", 404, "/api/overrides is not supported"),
    ] {
        let (found, body) = get_text(&router, path).await;
        assert!(found == status && body.contains(message), "{path}: {found} {body}");
    }
    // Errors quote only a readable amount of the query.
    let long = format!("/api/search?q=%7B%7Dwith(order%3D%22{}%22)", "x".repeat(60_000));
    let (status, body) = get_text(&router, &long).await;
    assert!(status == 400 && body.len() < 1_100, "{status} {}", body.len());
    assert_eq!(get_text(&router, "/api/echo").await, (200, "echo\n".to_owned()));
}

/// Returns a single-span trace that is `minutes` old and links to the spans of other such traces.
fn single_span_trace(number: u8, service: &str, minutes: u64, links: &[u8]) -> Span {
    let start = UnixNanos::now().0 - minutes * 60_000 * MILLI;
    let link = |target: &u8| SpanLink {
        trace_id: TraceId([*target; 16]),
        span_id: SpanId([0, 0xf0, 0, 0, 0, 0, 0, *target]),
        ..SpanLink::default()
    };
    Span {
        trace_id: TraceId([number; 16]),
        links: links.iter().map(link).collect(),
        ..span(number, 0, service, (start, 10), Vec::new())
    }
}

#[tokio::test]
async fn documented_queries_succeed() {
    let page = include_str!("../../../docs/query/traceql.md");
    let rows = page
        .lines()
        .filter_map(|line| line.strip_suffix("` |")?.split_once(" | `{"));
    let rows = rows.filter(|(_, query)| !query.contains('`'));
    let queries: Vec<String> = rows
        .map(|(_, query)| format!("{{{query}").replace("\\|", "|"))
        .collect();
    assert!(queries.len() >= 10, "{queries:?}");
    let router = router().await;
    for query in queries {
        match parse(&query).unwrap().body {
            ast::TraceQlBody::Traces(_) => search(&router, &query).await,
            ast::TraceQlBody::Metrics(_) => {
                let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
                get_json(&router, &format!("/api/metrics/query_range?q={query}&since=1h&step=1m")).await
            }
        };
    }
}
