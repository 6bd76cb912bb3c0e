//! Tests of the API with the requests that Grafana, Jaeger and vmalert send, over spans in memory.
mod compatibility;
mod counters;
mod folding;
mod fuzz_corpus;
mod missed_spans;
mod native_histograms;
mod quiet_series;
mod requests;
mod selectors;
mod slo;
mod synonyms;

use crate::{SelectConfig, http_router};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_base::config::Period;
use common_macros::boxed_async;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::encode::{group_by_origin, protobuf};
use common_model::span::{Resource, Span, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::{BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink as _, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use metrics_exporter_prometheus::PrometheusBuilder;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt as _;
use url::form_urlencoded::Serializer;

const MILLI_NANOS: u64 = 1_000_000;
/// A Unix time in seconds, on the hour.
const START: u64 = 1_755_849_600;
const END: u64 = START + 3_600;

fn span(trace: u8, (number, parent): (u8, u8), service: &str, name: &str, kind: SpanKind, millis: u64) -> Span {
    let resource = Resource {
        attributes: vec![
            Attribute::new("service.name", service),
            Attribute::new("k8s.pod.name", "a-1"),
        ],
        ..Resource::default()
    };
    let start = (START + u64::from(trace) * 60) * 1_000 * MILLI_NANOS + u64::from(number) * MILLI_NANOS;
    Span {
        trace_id: TraceId([trace + 1; 16]),
        span_id: SpanId([number; 8]),
        parent_span_id: (parent > 0).then_some(SpanId([parent; 8])),
        name: name.into(),
        kind,
        start: UnixNanos(start),
        end: UnixNanos(start + millis * MILLI_NANOS),
        resource: resource.into(),
        ..Span::default()
    }
}

/// Once a minute, the shop calls its cart. Each call takes a millisecond longer than the previous one, and every sixth
/// call fails.
fn spans() -> Vec<Span> {
    let trace_for_minute = |minute: u8| {
        let time = u64::from(minute) + 1;
        let status_code = match minute % 6 {
            0 => StatusCode::ERROR,
            _ => StatusCode::UNSET,
        };
        let cart = Span {
            status_code,
            attributes: vec![Attribute::new("http.route", "/cart/{id}")],
            ..span(minute, (3, 2), "cart", "Cart.Get", SpanKind::SERVER, time)
        };
        let database = Span {
            attributes: vec![Attribute::new("db.system", "redis")],
            ..span(minute, (4, 3), "cart", "HGET", SpanKind::CLIENT, 1)
        };
        [
            span(minute, (1, 0), "shop", "GET /a.b", SpanKind::SERVER, 100),
            span(minute, (2, 1), "shop", "call cart", SpanKind::CLIENT, 80),
            cart,
            database,
        ]
    };
    (0..60).flat_map(trace_for_minute).collect()
}

async fn store() -> MemoryStore {
    store_with(&spans()).await
}

async fn store_with(spans: &[Span]) -> MemoryStore {
    let store = MemoryStore::new();
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId(1),
        otlp: protobuf(group_by_origin(spans)).into(),
    };
    store.write(batch).await.unwrap();
    store
}

fn router_over(config: &SelectConfig, source: impl SpanSource) -> Router {
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    http_router(config, Arc::new(source), pool, None)
}

async fn router() -> Router {
    router_with(&spans()).await
}

async fn router_with(spans: &[Span]) -> Router {
    router_over(&SelectConfig::default(), store_with(spans).await)
}

/// A span source that responds after a few milliseconds.
struct SlowSpanSource(MemoryStore);

#[boxed_async]
impl SpanSource for SlowSpanSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        tokio::time::sleep(Duration::from_millis(5)).await;
        self.0.query(plan, context).await
    }
}

async fn send_request(router: &Router, path: &str, params: &[(&str, &str)], post: bool) -> (u16, Value) {
    let query = Serializer::new(String::new()).extend_pairs(params).finish();
    let path = format!("/select/prometheus/api/v1/{path}");
    let request = if post {
        Request::post(path)
            .header("content-type", "application/x-www-form-urlencoded")
            .body(Body::from(query))
    } else {
        Request::get(format!("{path}?{query}")).body(Body::empty())
    };
    let response = router.clone().oneshot(request.unwrap()).await.unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    let text = String::from_utf8_lossy(&body).into_owned();
    (status, serde_json::from_slice(&body).unwrap_or(Value::String(text)))
}

async fn fetch_data(router: &Router, path: &str, params: &[(&str, &str)]) -> Value {
    let (status, response) = send_request(router, path, params, false).await;
    assert_eq!(
        (status, &response["status"]),
        (200, &json!("success")),
        "{params:?}: {response}"
    );
    let posted = if path.starts_with("label/") || path == "metadata" {
        response.clone()
    } else {
        send_request(router, path, params, true).await.1
    };
    assert_eq!(posted, response, "the same in a form");
    response["data"].clone()
}

/// Runs an instant query at the end of the hour, and returns the labels and value of each series.
async fn query_at_end(router: &Router, query: &str) -> Vec<(Value, f64)> {
    let data = fetch_data(router, "query", &[("query", query), ("time", &END.to_string())]).await;
    assert_eq!(data["resultType"], "vector", "{data}");
    let series = data["result"].as_array().unwrap().iter();
    let value = |series: &Value| series["value"][1].as_str().unwrap().parse().unwrap();
    series.map(|series| (series["metric"].clone(), value(series))).collect()
}

async fn assert_series(router: &Router, query: &str, expected: &[(Value, f64)]) {
    let mut found = query_at_end(router, query).await;
    found.sort_by_key(|(labels, _)| labels.to_string());
    let mut expected = expected.to_vec();
    expected.sort_by_key(|(labels, _)| labels.to_string());
    assert_eq!(found.len(), expected.len(), "{query}: {found:?}");
    for ((labels, value), (expected_labels, expected_value)) in found.iter().zip(&expected) {
        assert_eq!(labels, expected_labels, "{query}");
        assert!(
            (value - expected_value).abs() < 1e-9,
            "{query}: {value} is not {expected_value}"
        );
    }
}

/// Runs a query at `step_count` minutes up to `END`, and checks the values of all series and a part of the warning.
async fn assert_values(router: &Router, query: &str, step_count: usize, expected: &[f64], warning: Option<&str>) {
    let start = (END - 60 * (step_count as u64 - 1)).to_string();
    let end = END.to_string();
    let (status, response) = if step_count == 1 {
        send_request(router, "query", &[("query", query), ("time", &end)], false).await
    } else {
        let params = [("query", query), ("start", &start), ("end", &end), ("step", "60")];
        send_request(router, "query_range", &params, false).await
    };
    assert_eq!(status, 200, "{query}: {response}");
    let series = response["data"]["result"].as_array().unwrap().iter();
    let samples = series.flat_map(|series| {
        series["values"]
            .as_array()
            .into_iter()
            .flatten()
            .chain(series.get("value"))
    });
    let found: Vec<f64> = samples
        .map(|sample| sample[1].as_str().unwrap().parse().unwrap())
        .collect();
    let is_close = found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-9);
    assert!(found.len() == expected.len() && is_close, "{query}: {response}");
    match warning {
        Some(part) => assert!(response["warnings"].to_string().contains(part), "{query}: {response}"),
        None => assert_eq!(response.get("warnings"), None, "{query}"),
    }
}

fn edge(client: &str, server: &str) -> Value {
    json!({"client": client, "server": server})
}

#[tokio::test]
async fn the_jaeger_monitor_api_has_the_same_quantiles() {
    let router = router().await;
    let query = r#"histogram_quantile(0.5, sum(rate(duration_bucket{span_name="Cart.Get"}[1h])))"#;
    assert_values(&router, query, 1, &[30.0], None).await;
    let window = format!("endTs={END}000&ratePer=3600000&lookback=1");
    let request = Request::get(format!(
        "/select/jaeger/api/metrics/latencies?service=cart&quantile=0.5&{window}"
    ));
    let response = router.oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    let body: Value = serde_json::from_slice(&to_bytes(response.into_body(), usize::MAX).await.unwrap()).unwrap();
    let median = &body["metrics"][0]["metricPoints"][0]["gaugeValue"]["doubleValue"];
    assert_eq!(median.as_f64(), Some(30.0), "{body}");
}

#[tokio::test]
async fn grafana_service_graph_queries() {
    let router = router().await;
    let per_second = |number: f64| number / 3_600.0;
    let edges = [("user", "shop"), ("shop", "cart"), ("cart", "redis")];
    let edge_rates = |numbers: [f64; 3]| {
        edges
            .iter()
            .zip(numbers)
            .map(|((a, b), n)| (edge(a, b), per_second(n)))
            .collect::<Vec<_>>()
    };
    let m = "traces_service_graph_request_";
    let rate = |metric: &str| format!("sum by (client, server) (rate({m}{metric}{{}}[3600s]))");
    assert_series(&router, &rate("total"), &edge_rates([60.0; 3])).await;
    let seconds = 60.0 * 61.0 / 2.0 / 1_000.0;
    assert_series(&router, &rate("server_seconds_sum"), &edge_rates([6.0, seconds, 0.06])).await;
    assert_series(
        &router,
        &rate("failed_total"),
        &[(edge("shop", "cart"), per_second(10.0))],
    )
    .await;
    assert_eq!(query_at_end(&router, &rate("server_seconds_bucket")).await.len(), 3);
    for metric in ["server_seconds_sum", "total", "server_seconds_bucket"] {
        let query = format!("group by (client, connection_type, server) ({m}{metric}{{}})");
        let typed = |(a, b), kind| (json!({"client": a, "server": b, "connection_type": kind}), 1.0);
        let expected = [
            typed(edges[0], "virtual_node"),
            typed(edges[1], ""),
            typed(edges[2], "database"),
        ];
        assert_series(&router, &query, &expected).await;
    }
    let filtered = format!(
        r#"sum by (client, server) (rate({m}total{{client="shop",}}[1h])) OR sum by (client, server) (rate({m}total{{server="redis"}}[1h]))"#
    );
    let expected = edge_rates([60.0; 3]);
    assert_series(&router, &filtered, &expected[1..]).await;
    // If Grafana found a native histogram, it would change all its other queries.
    let probe = [
        ("match[]", "traces_service_graph_request_server_seconds"),
        ("limit", "1"),
    ];
    assert_eq!(fetch_data(&router, "series", &probe).await, json!([]));
}

#[tokio::test]
async fn grafana_operations_table_queries() {
    let router = router().await;
    let rate = 60.0 / 3_600.0;
    assert_series(
        &router,
        r#"topk(5, sum(rate(traces_spanmetrics_calls_total{span_kind="SPAN_KIND_SERVER"}[3600s])) by (span_name))"#,
        &[
            (json!({"span_name": "GET /a.b"}), rate),
            (json!({"span_name": "Cart.Get"}), rate),
        ],
    )
    .await;
    assert_series(
        &router,
        r#"topk(5, sum(rate(traces_spanmetrics_calls_total{status_code="STATUS_CODE_ERROR",span_name=~"GET /a\\.b|Cart\\.Get"}[3600s])) by (span_name))"#,
        &[(json!({"span_name": "Cart.Get"}), rate / 6.0)],
    )
    .await;
    // The quantile is an actual duration, not an interpolation between buckets.
    assert_series(
        &router,
        r#"histogram_quantile(.9, sum(rate(traces_spanmetrics_latency_bucket{span_name=~"Cart\\.Get"}[3600s])) by (le))"#,
        &[(json!({}), 0.054)],
    )
    .await;
    for (phi, expected) in [("95", "+Inf"), ("-0.1", "-Inf"), ("NaN", "NaN")] {
        let query = format!("histogram_quantile({phi}, sum(rate(traces_spanmetrics_latency_bucket[1h])) by (le))");
        let found = fetch_data(&router, "query", &[("query", &query), ("time", &END.to_string())]).await;
        assert_eq!(found["result"][0]["value"][1], expected, "{phi}");
    }
    let buckets = r#"sum(increase(traces_spanmetrics_latency_bucket{span_name="Cart.Get",le=~"0.008|0.032|\\+Inf"}[1h])) by (le)"#;
    let bucket = |le: &str, count| (json!({"le": le}), count);
    assert_series(
        &router,
        buckets,
        &[bucket("0.008", 8.0), bucket("0.032", 32.0), bucket("+Inf", 60.0)],
    )
    .await;
}

#[tokio::test]
async fn histograms_include_empty_buckets() {
    let test = |trace| span(trace, (1, 0), "test-service", "test", SpanKind::CLIENT, 1_000);
    let instant = span(20, (1, 0), "instant", "test", SpanKind::SERVER, 0);
    let spans: Vec<Span> = (0..10).map(test).chain([instant]).collect();
    let router = router_with(&spans).await;
    let latency = "traces_spanmetrics_latency";
    let buckets = format!(r#"sum by (le) (increase({latency}_bucket{{service="test-service"}}[1h]))"#);
    let found = query_at_end(&router, &buckets).await;
    assert_eq!(found.len(), 15, "{found:?}");
    for (labels, count) in found {
        let is_hit = ["1.024", "2.048", "4.096", "8.192", "16.384", "+Inf"].contains(&labels["le"].as_str().unwrap());
        assert_eq!(count, if is_hit { 10.0 } else { 0.0 }, "{labels}");
    }
    // The alert condition must also hold if all spans are slow.
    let share = format!(
        r#"sum(rate({latency}_bucket{{le="0.512",service="test-service"}}[1h]))
            / sum(rate({latency}_count{{service="test-service"}}[1h])) < 0.95"#
    );
    assert_series(&router, &share, &[(json!({}), 0.0)]).await;
    let sums = [("instant", 0.0), ("test-service", 10.0)].map(|(service, sum)| (json!({"service": service}), sum));
    assert_series(
        &router,
        &format!("sum by (service) (increase({latency}_sum[1h]))"),
        &sums,
    )
    .await;
    for metric in ["latency_bucket", "latency_sum", "calls_total"] {
        // There were no spans at that time.
        let before = format!("sum(increase(traces_spanmetrics_{metric}[1h] offset 1d))");
        assert_series(&router, &before, &[]).await;
    }
}

#[tokio::test]
async fn jaeger_monitor_tab_queries() {
    let router = router().await;
    let range = |query: &'static str| {
        let end = END.to_string();
        let start = (END - 600).to_string();
        let router = router.clone();
        async move {
            let params = [("query", query), ("start", &start), ("end", &end), ("step", "300")];
            fetch_data(&router, "query_range", &params).await["result"].clone()
        }
    };
    let values = |rate: &str| json!([[END - 600, rate], [END - 300, rate], [END, rate]]);
    assert_eq!(
        range(r#"sum(rate(traces_span_metrics_calls{service_name =~ "cart|x", span_kind =~ "SPAN_KIND_SERVER"}[10m])) by (service_name)"#).await,
        json!([{"metric": {"service_name": "cart"}, "values": values("0.016666666666666666")}])
    );
    let share = range(
        r#"sum(rate(traces_span_metrics_calls{service_name =~ "cart", status_code = "STATUS_CODE_ERROR", span_kind =~ "SPAN_KIND_SERVER"}[30m])) by (service_name) / sum(rate(traces_span_metrics_calls{service_name =~ "cart", span_kind =~ "SPAN_KIND_SERVER"}[30m])) by (service_name)"#,
    )
    .await;
    let share: f64 = share[0]["values"][2][1].as_str().unwrap().parse().unwrap();
    assert!((share - 5.0 / 30.0).abs() < 1e-9, "{share}");
    let latency = range(
        r#"histogram_quantile(0.95, sum(rate(traces_span_metrics_duration_bucket{service_name =~ "cart", span_name="Cart.Get", }[10m])) by (service_name,span_name,le))"#,
    )
    .await;
    assert_eq!(
        latency[0]["metric"],
        json!({"service_name": "cart", "span_name": "Cart.Get"})
    );
    assert_eq!(latency[0]["values"][2], json!([END, "60"]));
}

/// Jaeger's settings `normalize_calls`, `normalize_duration` and `latency_unit` determine the metric names.
#[tokio::test]
async fn jaeger_monitor_tab_works_with_all_naming_settings() {
    let router = router().await;
    for (calls, latency, slowest) in [
        ("calls", "duration", 60.0),
        ("calls_total", "duration_milliseconds", 60.0),
        ("calls_total", "duration_seconds", 0.06),
    ] {
        let rate = format!(
            "sum(rate(traces_span_metrics_{calls}{{service_name =~ \"c.rt\", span_kind =~ \"SPAN_KIND_SERVER\", }}[10m])) by (service_name)"
        );
        assert_series(&router, &rate, &[(json!({"service_name": "cart"}), 1.0 / 60.0)]).await;
        let quantile = format!(
            "histogram_quantile(1, sum(rate(traces_span_metrics_{latency}_bucket{{service_name =~ \"cart\", span_kind =~ \"SPAN_KIND_SERVER\", }}[10m])) by (service_name,le))"
        );
        assert_series(&router, &quantile, &[(json!({"service_name": "cart"}), slowest)]).await;
        let unknown =
            format!("sum(rate(traces_span_metrics_{calls}{{service_name =~ \"x\", }}[10m])) by (service_name)");
        assert_series(&router, &unknown, &[]).await;
    }
}

#[tokio::test]
async fn alert_rules_and_attribute_labels() {
    let router = router().await;
    let failing = r#"sum by (service) (rate(traces_spanmetrics_calls_total{status_code="STATUS_CODE_ERROR"}[1h]))
        / sum by (service) (rate(traces_spanmetrics_calls_total{span_kind="SPAN_KIND_SERVER"}[1h])) > 0.1"#;
    assert_series(&router, failing, &[(json!({"service": "cart"}), 1.0 / 6.0)]).await;
    assert_series(
        &router,
        "sum by (http_route, k8s_pod_name) (increase(traces_spanmetrics_calls_total{http_route!=\"\"}[1h]))",
        &[(json!({"http_route": "/cart/{id}", "k8s_pod_name": "a-1"}), 60.0)],
    )
    .await;
    assert_series(
        &router,
        "sum by (server, server_http_route) (increase(traces_service_graph_request_total{client=\"shop\"}[30m]))",
        &[(json!({"server": "cart", "server_http_route": "/cart/{id}"}), 30.0)],
    )
    .await;
    assert_series(
        &router,
        "sum by (http_route) (increase(traces_service_graph_request_total{http_route=\"/cart/{id}\"}[30m]))",
        &[(json!({"http_route": "/cart/{id}"}), 30.0)],
    )
    .await;
    // Aggregations other than `sum` need the attribute in addition to the built-in labels.
    let by_route =
        |op: &str| format!("{op} by (http_route) (increase(traces_spanmetrics_calls_total{{service=\"cart\"}}[1h]))");
    let routes = |route, none| [(json!({"http_route": "/cart/{id}"}), route), (json!({}), none)];
    assert_series(&router, &by_route("avg"), &routes(30.0, 60.0)).await;
    assert_series(&router, &by_route("count"), &routes(2.0, 1.0)).await;
    let with_condition = by_route("sum").replace("[1h])", "[1h]) > 10");
    assert_series(&router, &with_condition, &routes(50.0, 60.0)).await;
    assert_series(&router, "sum(traces_target_info)", &[(json!({}), 2.0)]).await;
    assert_series(
        &router,
        "sum by (k8s_pod_name) (traces_target_info)",
        &[(json!({"k8s_pod_name": "a-1"}), 2.0)],
    )
    .await;
    let info = json!({"__name__": "traces_target_info", "job": "cart", "k8s_pod_name": "a-1"});
    assert_series(&router, "traces_target_info{job=\"cart\"}", &[(info, 1.0)]).await;
    let either = r#"{__name__="traces_spanmetrics_calls_total",span_name="HGET" or __name__="traces_service_graph_request_total",client="user"}"#;
    assert_series(
        &router,
        &format!("count by (client, span_name) ({either})"),
        &[(json!({"span_name": "HGET"}), 1.0), (json!({"client": "user"}), 1.0)],
    )
    .await;
    let health = fetch_data(&router, "query", &[("query", "1+1"), ("time", "4")]).await;
    assert_eq!(health, json!({"resultType": "scalar", "result": [4, "2"]}));
}

#[tokio::test]
async fn target_info_includes_all_resource_attributes() {
    let span_with_resource = |trace, attributes: &[(&str, &str)]| Span {
        resource: Resource {
            attributes: attributes
                .iter()
                .map(|(key, value)| Attribute::new(*key, *value))
                .collect(),
            ..Resource::default()
        }
        .into(),
        ..span(trace, (1, 0), "", "test", SpanKind::SERVER, 1)
    };
    let spans = [
        span_with_resource(
            0,
            &[
                ("service.name", "test-service"),
                ("job", "dummy-job"),
                ("service.instance.id", "instance"),
                ("instance", "dummy-instance"),
                ("", "nothing"),
                ("9x", "digit"),
            ],
        ),
        // These get no series: one has only a service name, and the other has no identifying attribute.
        span_with_resource(1, &[("service.name", "bare")]),
        span_with_resource(2, &[("os.type", "linux")]),
    ];
    let router = router_with(&spans).await;
    let expected = json!({
        "__name__": "traces_target_info",
        "job": "test-service",
        "__job": "dummy-job",
        "instance": "instance",
        "__instance": "dummy-instance",
    });
    assert_series(&router, "traces_target_info", &[(expected, 1.0)]).await;
    assert_series(&router, "count(traces_target_info)", &[(json!({}), 1.0)]).await;
    let start = START.to_string();
    let end = END.to_string();
    let params = [("match[]", "traces_target_info"), ("start", &start), ("end", &end)];
    assert_eq!(
        fetch_data(&router, "label/job/values", &params).await,
        json!(["test-service"])
    );
    assert_eq!(
        fetch_data(&router, "labels", &params).await,
        json!(["__instance", "__job", "__name__", "instance", "job", "os_type"])
    );
}
