//! Tests the Zipkin API against in-memory spans. Traces are parsed as strictly as by Zipkin's Go library, which
//! Grafana's data source uses. That library rejects the whole response if one span is invalid.

use super::{BASE, ZipkinApi};
use crate::SelectConfig;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_base::config::ByteSize;
use common_macros::boxed_async;
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Resource, Span, SpanEvent, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use futures::{StreamExt as _, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use tower::ServiceExt as _;
use vtselect_runner::http::RESPONSE_MEMORY_PURPOSE;
use vtselect_runner::query::QueryRunner;

/// 2026-01-01T00:00:00Z.
const START: u64 = 1_767_225_600_000_000_000;
const WINDOW: &str = "endTs=1767225660000&lookback=60000";

/// A source that serves `spans`. If `partial` is true, it flags every result as partial.
struct ZipkinTestSource {
    spans: Vec<Span>,
    partial: bool,
}

#[boxed_async]
impl SpanSource for ZipkinTestSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        if self.partial {
            context.mark_partial();
        }
        let result = common_memory_store::evaluate_plan(&plan, &self.spans, &context)?;
        Ok(stream::iter([Ok(result)]).boxed())
    }
}

#[derive(Deserialize, Debug)]
#[serde(rename_all = "camelCase")]
struct SpanModel {
    trace_id: String,
    id: String,
    parent_id: Option<String>,
    #[serde(default)]
    name: String,
    #[serde(default)]
    kind: String,
    #[serde(default)]
    timestamp: u64,
    #[serde(default)]
    duration: u64,
    local_endpoint: Option<EndpointModel>,
    remote_endpoint: Option<EndpointModel>,
    #[serde(default)]
    annotations: Vec<AnnotationModel>,
    #[serde(default)]
    tags: HashMap<String, String>,
}

#[derive(Deserialize, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
struct EndpointModel {
    #[serde(default)]
    service_name: String,
    ipv4: Option<Ipv4Addr>,
    ipv6: Option<Ipv6Addr>,
    port: Option<u16>,
}

#[derive(Deserialize, Debug)]
struct AnnotationModel {
    timestamp: u64,
    value: String,
}

impl SpanModel {
    fn check(&self) {
        let number = |id: &str| u64::from_str_radix(id, 16).unwrap();
        assert!(
            matches!(self.trace_id.len(), 16 | 32) && self.id.len() == 16,
            "{self:?}"
        );
        assert!(number(&self.id) > 0, "{self:?}");
        self.parent_id.as_deref().map(number);
        assert!(i64::try_from(self.timestamp).is_ok() && self.timestamp > 0, "{self:?}");
        assert!(
            self.annotations.iter().all(|annotation| annotation.timestamp > 0),
            "{self:?}"
        );
    }
}

fn span(trace: u8, id: u8, parent: Option<u8>, service: &str) -> Span {
    let resource = Resource {
        attributes: vec![Attribute::new("service.name", service), Attribute::new("zone", "eu")],
        ..Resource::default()
    };
    Span {
        trace_id: TraceId([trace; 16]),
        span_id: SpanId([id; 8]),
        parent_span_id: parent.map(|id| SpanId([id; 8])),
        name: format!("op{id}").into(),
        kind: SpanKind::SERVER,
        start: UnixNanos(START + u64::from(trace) * 1_000_000),
        end: UnixNanos(START + u64::from(trace) * 1_000_000 + u64::from(id) * 1_000_000),
        resource: resource.into(),
        ..Span::default()
    }
}

/// Returns two traces: a failed call from `shop` to `mail`, and a single span of `shop`.
fn spans() -> Vec<Span> {
    let failed = Span {
        status_code: StatusCode::ERROR,
        status_message: "boom".into(),
        attributes: vec![
            Attribute::new("http.status_code", 500i64),
            Attribute::new("peer.service", "smtp"),
        ],
        events: vec![SpanEvent {
            name: "retried".into(),
            time: UnixNanos(START),
            ..SpanEvent::default()
        }],
        ..span(1, 2, Some(1), "mail")
    };
    vec![span(1, 1, None, "shop"), failed, span(2, 3, None, "shop")]
}

async fn get_from(source: ZipkinTestSource, path: &str) -> (u16, String) {
    get_with_config(SelectConfig::default(), source, path).await
}

async fn get_with_config(config: SelectConfig, source: ZipkinTestSource, path: &str) -> (u16, String) {
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    let runner = Arc::new(QueryRunner::new(config.runner_options(), Arc::new(source), pool));
    let router = Router::new().nest(BASE, ZipkinApi::new(&config, runner).router());
    let request = Request::get(format!("{BASE}/api/v2/{path}"));
    let response = router.oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, String::from_utf8(body.into()).unwrap())
}

async fn get(path: &str) -> (u16, String) {
    let spans = spans();
    get_from(ZipkinTestSource { spans, partial: false }, path).await
}

async fn get_json(path: &str) -> Value {
    let (status, body) = get(path).await;
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

/// Runs a search and returns the numbers of the matching traces.
async fn search_trace_numbers(params: &str) -> Vec<u8> {
    let (status, body) = get(&format!("traces?{WINDOW}&{params}")).await;
    assert_eq!(status, 200, "{params}: {body}");
    let traces: Vec<Vec<SpanModel>> = serde_json::from_str(&body).unwrap();
    traces.iter().flatten().for_each(SpanModel::check);
    let number = |trace: &Vec<SpanModel>| trace[0].trace_id[..2].parse().unwrap();
    traces.iter().map(number).collect()
}

#[tokio::test]
async fn names_are_plain_lists() {
    assert_eq!(get_json("services").await, json!(["mail", "shop"]));
    assert_eq!(get_json("spans?serviceName=shop").await, json!(["op1", "op3"]));
    assert_eq!(get_json("spans?serviceName=none").await, json!([]));
    let keys = json!(["http.status_code", "peer.service", "service.name", "zone"]);
    assert_eq!(get_json("autocompleteKeys").await, keys);
    for (path, names) in [
        ("remoteServices?serviceName=mail", json!(["smtp"])),
        ("remoteServices?serviceName=shop", json!([])),
        ("autocompleteValues?key=zone", json!(["eu"])),
        ("autocompleteValues?key=http.status_code", json!(["500"])),
    ] {
        assert_eq!(get_json(&format!("{path}&{WINDOW}")).await, names, "{path}");
    }
    for path in ["spans", "remoteServices", "autocompleteValues"] {
        assert_eq!(get(path).await.0, 400, "{path}");
    }
}

#[tokio::test]
async fn long_list_is_complete_or_exceeds_the_memory_limit() {
    // JSON needs six bytes for each control character, so only the response is large.
    let name = |id: u8| format!("{id:03}{}", "\u{1}".repeat(600));
    let source = || ZipkinTestSource {
        spans: (1..=250).map(|id| span(id, id, None, &name(id))).collect(),
        partial: false,
    };
    let names: Vec<String> = (1..=250).map(name).collect();
    let (status, body) = get_from(source(), "services").await;
    assert_eq!(status, 200);
    assert!(body == serde_json::to_string(&names).unwrap());

    let config = SelectConfig {
        search_max_memory_per_query: ByteSize::kib(768),
        ..SelectConfig::default()
    };
    let (status, body) = get_with_config(config, source(), "services").await;
    assert_ne!(status, 200);
    assert!(body.contains(RESPONSE_MEMORY_PURPOSE), "{body}");
}

#[tokio::test]
async fn search_conditions_apply_to_one_span() {
    for (params, traces) in [
        ("", vec![2, 1]),
        ("limit=1", vec![2]),
        ("serviceName=mail", vec![1]),
        ("serviceName=shop&spanName=op3", vec![2]),
        ("serviceName=shop&spanName=all", vec![2, 1]),
        ("serviceName=none", vec![]),
        ("remoteServiceName=smtp", vec![1]),
        ("remoteServiceName=none", vec![]),
        ("minDuration=3000", vec![2]),
        ("minDuration=1000&maxDuration=2000", vec![1]),
        ("annotationQuery=error", vec![1]),
        ("annotationQuery=retried+and+http.status_code%3D500", vec![1]),
        ("annotationQuery=retried+and+http.status_code%3D200", vec![]),
        ("annotationQuery=zone%3Deu", vec![2, 1]),
    ] {
        assert_eq!(search_trace_numbers(params).await, traces, "{params}");
    }
    for params in ["limit=0", "limit=x", "limit=1000000", "endTs=-1", "minDuration=1ms"] {
        assert_eq!(get(&format!("traces?{params}")).await.0, 400, "{params}");
    }
}

#[tokio::test]
async fn every_shown_tag_finds_its_span() {
    let trace: Vec<SpanModel> = serde_json::from_value(get_json(&format!("trace/{}", "01".repeat(16))).await).unwrap();
    let failed = trace.iter().find(|span| span.name == "op2").unwrap();
    assert_eq!(failed.tags["otel.status_description"], "boom");
    for (key, value) in &failed.tags {
        for term in [key.clone(), format!("{key}%3D{value}")] {
            let found = search_trace_numbers(&format!("annotationQuery={term}")).await;
            assert!(found.contains(&1), "{term}");
        }
        let other = search_trace_numbers(&format!("annotationQuery={key}%3Dother")).await;
        assert!(other.is_empty(), "{key}");
    }
    assert_eq!(
        search_trace_numbers("annotationQuery=otel.status_description").await,
        [1]
    );
}

#[tokio::test]
async fn a_range_is_read_in_any_unit_and_cannot_be_empty() {
    for path in ["traces", "dependencies"] {
        let expected = get_json(&format!("{path}?{WINDOW}")).await;
        for end in [
            "1767225660",
            "1.76722566e12",
            "1767225660000000",
            "2026-01-01T00:01:00Z",
        ] {
            let found = get_json(&format!("{path}?endTs={end}&lookback=1m")).await;
            assert_eq!(found, expected, "{path} {end}");
        }
        for params in [
            "endTs=0",
            "lookback=0",
            "endTs=9999999999999",
            "endTs=1767225660&lookback=60",
        ] {
            assert_eq!(get(&format!("{path}?{params}")).await.0, 400, "{path} {params}");
        }
    }
}

#[tokio::test]
async fn a_trace_is_a_list_of_spans() {
    let id = "01".repeat(16);
    let (status, body) = get(&format!("trace/{id}")).await;
    let trace: Vec<SpanModel> = serde_json::from_str(&body).unwrap();
    trace.iter().for_each(SpanModel::check);
    let failed = trace.iter().find(|span| span.name == "op2").unwrap();
    assert_eq!((status, trace.len(), &*failed.kind), (200, 2, "SERVER"));
    assert_eq!(failed.parent_id.as_deref(), Some("0101010101010101"));
    assert_eq!((failed.timestamp, failed.duration), (START / 1000 + 1000, 2000));
    assert_eq!(failed.local_endpoint.as_ref().unwrap().service_name, "mail");
    assert_eq!(failed.annotations[0].value, "retried");
    let tag = |key: &str| failed.tags.get(key).map(String::as_str);
    let tags = ["error", "http.status_code", "zone", "service.name"].map(tag);
    assert_eq!(tags, [Some("boom"), Some("500"), Some("eu"), None]);

    let both = get_json(&format!("traceMany?traceIds={id},{}", "02".repeat(16))).await;
    assert_eq!(both.as_array().unwrap().len(), 2);
    assert_eq!(get("trace/9").await.0, 404);
    assert_eq!(get("trace/x").await.0, 400);
}

#[tokio::test]
async fn unusual_spans_are_valid_zipkin_json() {
    let event = SpanEvent {
        attributes: vec![Attribute::new("why", f64::NAN)],
        ..SpanEvent::default()
    };
    let unusual = Span {
        trace_id: TraceId([0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 1, 1, 1, 1]),
        kind: SpanKind(9),
        end: UnixNanos(0),
        attributes: vec![
            Attribute::new("none", AttrValue::Empty),
            Attribute::new("", f64::INFINITY),
            Attribute::new("network.peer.address", "not an address"),
            Attribute::new("net.peer.port", 70_000i64),
            Attribute::new("network.local.address", "::1"),
            Attribute::new("net.host.port", 80i64),
        ],
        events: vec![event],
        resource: Arc::default(),
        ..span(1, 1, None, "")
    };
    let without_id = Span {
        span_id: SpanId::default(),
        ..unusual.clone()
    };
    let spans = vec![unusual, without_id];
    let (status, body) = get_from(ZipkinTestSource { spans, partial: false }, "trace/0101010101010101").await;
    assert_eq!(status, 200, "{body}");
    let trace: Vec<SpanModel> = serde_json::from_str(&body).unwrap();
    trace.iter().for_each(SpanModel::check);
    let [span] = trace.as_slice() else { panic!("{trace:?}") };
    assert_eq!((&*span.trace_id, &span.remote_endpoint), ("0101010101010101", &None));
    let local = span.local_endpoint.as_ref().unwrap();
    assert_eq!((local.ipv6, local.port), (Some(Ipv6Addr::LOCALHOST), Some(80)));
}

#[tokio::test]
async fn services_are_linked_by_their_calls() {
    let link = json!({"parent": "shop", "child": "mail", "callCount": 1, "errorCount": 1});
    assert_eq!(get_json(&format!("dependencies?{WINDOW}")).await, json!([link]));
    assert_eq!(get_json("dependencies?endTs=1000000000000").await, json!([]));
}

#[tokio::test]
async fn dependencies_include_the_remote_services_that_spans_name() {
    let call = |trace, kind, service, key, value| Span {
        kind,
        attributes: vec![Attribute::new(key, value)],
        ..span(trace, 1, None, service)
    };
    let peer = "service.peer.name";
    let spans = vec![
        Span {
            status_code: StatusCode::ERROR,
            ..call(1, SpanKind::CLIENT, "shop", peer, "stock-db")
        },
        call(2, SpanKind::CLIENT, "shop", "db.system", "redis"),
        call(3, SpanKind::PRODUCER, "shop", peer, "broker"),
        call(4, SpanKind::CONSUMER, "mail", peer, "broker"),
        // Both halves of a root call share an id, and count as one call.
        call(5, SpanKind::CLIENT, "shop", peer, "cart"),
        span(5, 1, None, "cart"),
        // Neither an address nor an unnamed caller is a service.
        call(6, SpanKind::CLIENT, "shop", "server.address", "192.0.2.1"),
        span(7, 1, None, "shop"),
    ];
    let source = ZipkinTestSource { spans, partial: false };
    let (_, body) = get_from(source, &format!("dependencies?{WINDOW}")).await;
    let link = |parent, child, errors| json!({"parent": parent, "child": child, "callCount": 1, "errorCount": errors});
    let expected = json!([
        link("broker", "mail", 0),
        link("shop", "broker", 0),
        link("shop", "cart", 0),
        link("shop", "redis", 0),
        link("shop", "stock-db", 1),
    ]);
    assert_eq!(serde_json::from_str::<Value>(&body).unwrap(), expected);
}

#[tokio::test]
async fn partial_results_are_reported() {
    let get_partial = |path: String| async move {
        let spans = spans();
        get_from(ZipkinTestSource { spans, partial: true }, &path).await
    };
    let (status, body) = get_partial(format!("trace/{}", "01".repeat(16))).await;
    assert!(
        status == 200 && body.contains("spans may be missing"),
        "{status} {body}"
    );
    assert_eq!(get_partial("trace/9".to_owned()).await.0, 502);
    assert_eq!(get_partial(format!("traces?{WINDOW}&serviceName=none")).await.0, 502);
}
