//! Metrics queries over HTTP against an in-memory store, with hard-coded expected values.

mod compare;
mod exemplars;
mod random;
mod sampling;

use crate::tempo::message::QueryRangeResponse;
use crate::{SelectConfig, http_router};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::encode::{group_by_origin, protobuf};
use common_model::span::{Resource, Span, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{BatchWrite, SpanSink as _};
use common_plan::schedule::QueryThreadPool;
use prost::Message as _;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tower::ServiceExt as _;

const SECOND: u64 = 1_000_000_000;
/// A timestamp that is aligned to a full hour.
const START: u64 = 1_699_999_200 * SECOND;

async fn router(spans: &[Span]) -> Router {
    let store = MemoryStore::new();
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId(1),
        otlp: protobuf(group_by_origin(spans)).into(),
    };
    store.write(batch).await.unwrap();
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    http_router(&SelectConfig::default(), Arc::new(store), pool, None)
}

async fn get_bytes(router: &Router, path: &str, params: &[(&str, &str)], accept: &str) -> (u16, Vec<u8>) {
    let params: String = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs(params)
        .finish();
    let request = Request::get(format!("/select/tempo/api/metrics/{path}?{params}")).header("accept", accept);
    let response = router.clone().oneshot(request.body(Body::empty()).unwrap());
    let response = response.await.unwrap();
    let status = response.status().as_u16();
    (status, to_bytes(response.into_body(), 1 << 22).await.unwrap().to_vec())
}

/// Runs a range query over one minute from [`START`], with a step of ten seconds.
async fn query_range(router: &Router, query: &str, extra_params: &[(&str, &str)]) -> (u16, String) {
    let start = (START / SECOND).to_string();
    let end = (START / SECOND + 60).to_string();
    let mut params = vec![("q", query), ("start", &start), ("end", &end), ("step", "10s")];
    params.extend(extra_params);
    let (status, body) = get_bytes(router, "query_range", &params, "application/json").await;
    (status, String::from_utf8(body).unwrap())
}

async fn query_range_json(router: &Router, query: &str, extra_params: &[(&str, &str)]) -> Value {
    let (status, body) = query_range(router, query, extra_params).await;
    assert_eq!(status, 200, "{query}: {body}");
    serde_json::from_str(&body).unwrap()
}

/// Returns the series by their labels. Each value is keyed by the end of its interval, in tens of seconds since
/// [`START`].
fn parse_series(response: &Value) -> BTreeMap<String, BTreeMap<i64, f64>> {
    let label = |label: &Value| {
        let value = label["value"].as_object().unwrap().values().next().unwrap();
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        format!("{}={value}", label["key"].as_str().unwrap())
    };
    let sample = |sample: &Value| {
        let time: i64 = sample["timestampMs"].as_str().unwrap().parse().unwrap();
        let interval = (time - (START / 1_000_000) as i64) / 10_000;
        (interval, sample["value"].as_f64().unwrap_or_default())
    };
    let series = response["series"].as_array().unwrap().iter().map(|series| {
        let labels: Vec<String> = series["labels"].as_array().into_iter().flatten().map(label).collect();
        let samples = series["samples"].as_array().into_iter().flatten().map(sample);
        (labels.join(","), samples.collect())
    });
    series.collect()
}

/// Returns a span that starts `seconds` after [`START`].
fn span(number: u8, seconds: u64, millis: u64) -> Span {
    let start = START + seconds * SECOND;
    Span {
        trace_id: TraceId([number; 16]),
        span_id: SpanId([number; 8]),
        start: UnixNanos(start),
        end: UnixNanos(start + millis * 1_000_000),
        ..Span::default()
    }
}

/// Two traces of a shop service. In the second, the database call fails.
fn shop_spans() -> Vec<Span> {
    let with_service = |service: &str, span: Span| Span {
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("service.name", service)],
            ..Resource::default()
        }),
        ..span
    };
    let child = |parent: &Span, span: Span| Span {
        trace_id: parent.trace_id,
        parent_span_id: Some(parent.span_id),
        ..span
    };
    let root = |number, seconds| Span {
        name: "GET /cart".into(),
        kind: SpanKind::SERVER,
        ..with_service("shop", span(number, seconds, 200))
    };
    let first = root(1, 5);
    let second = root(2, 25);
    let query = |parent: &Span, number, seconds| Span {
        name: "select".into(),
        kind: SpanKind::CLIENT,
        attributes: vec![
            Attribute::new("db.rows", i64::from(number)),
            Attribute::new("db.system", "pg"),
        ],
        ..child(parent, with_service("db", span(number, seconds, 100)))
    };
    let failed = Span {
        status_code: StatusCode::ERROR,
        ..query(&second, 4, 26)
    };
    vec![query(&first, 3, 6), first, failed, second]
}

#[tokio::test]
async fn traces_drilldown_queries_are_supported() {
    let router = router(&shop_spans()).await;
    let nonzero_samples = |response: &Value, labels: &str| -> Vec<(i64, f64)> {
        let all = parse_series(response);
        let found = all.get(labels).unwrap_or_else(|| panic!("no {labels}: {all:?}"));
        found
            .iter()
            .filter(|(_, value)| **value > 0.0)
            .map(|(interval, value)| (*interval, *value))
            .collect()
    };
    let rate = query_range_json(
        &router,
        "{nestedSetParent<0 && true} | rate() by (resource.service.name)",
        &[],
    )
    .await;
    assert_eq!(
        nonzero_samples(&rate, "resource.service.name=shop"),
        [(1, 0.1), (3, 0.1)]
    );
    assert_eq!(parse_series(&rate).len(), 1);
    let errors = query_range_json(&router, "{kind=client && status=error} | rate()", &[]).await;
    assert_eq!(nonzero_samples(&errors, "__name__=rate"), [(3, 0.1)]);
    let histogram = query_range_json(&router, "{true} | histogram_over_time(duration) with(sample=true)", &[]).await;
    assert_eq!(
        nonzero_samples(&histogram, "__bucket=0.134217728"),
        [(1, 1.0), (3, 1.0)]
    );
    let quantile = query_range_json(
        &router,
        "{true} | quantile_over_time(duration, 0.9) by (span.db.system)",
        &[],
    )
    .await;
    assert_eq!(
        nonzero_samples(&quantile, "span.db.system=nil,p=0.9"),
        [(1, 0.2), (3, 0.2)]
    );
    let start = START + 20 * SECOND;
    let end = START + 30 * SECOND;
    let compare = format!("{{true}} | compare({{status = error}}, 10, {start}, {end})");
    let compare = query_range_json(&router, &compare, &[]).await;
    assert_eq!(
        nonzero_samples(&compare, "__meta_type=selection,span.db.rows=4"),
        [(3, 1.0)]
    );
    assert_eq!(
        nonzero_samples(&compare, "__meta_type=baseline,span.db.rows=3"),
        [(1, 1.0)]
    );
    assert_eq!(
        nonzero_samples(&compare, "__meta_type=baseline,kind=server"),
        [(1, 1.0), (3, 1.0)]
    );
    assert_eq!(
        nonzero_samples(&compare, "__meta_type=baseline_total,name=nil"),
        [(1, 2.0), (3, 1.0)]
    );
    let few = query_range_json(&router, "{ } | compare({ status = error }, 1)", &[]).await;
    assert!(
        parse_series(&few).contains_key("__meta_error=__too_many_values__,name=nil"),
        "{few}"
    );
}

#[tokio::test]
async fn missing_attributes_are_omitted_from_labels() {
    let query = Span {
        name: "select".into(),
        attributes: vec![Attribute::new("db.system", "pg")],
        ..span(1, 5, 100)
    };
    let root = Span {
        name: "GET /cart".into(),
        ..span(2, 5, 100)
    };
    let router = router(&[query, root]).await;
    for (by, expected) in [
        (
            "name, span.db.system",
            ["name=GET /cart", "name=select,span.db.system=pg"],
        ),
        ("span.db.system", ["span.db.system=nil", "span.db.system=pg"]),
        ("span.none, span.db.system", ["span.db.system=pg", "span.none=nil"]),
    ] {
        let found = query_range_json(&router, &format!("{{ }} | rate() by ({by})"), &[]).await;
        assert_eq!(parse_series(&found).into_keys().collect::<Vec<_>>(), expected, "{by}");
        // Each series has the exemplars of its own spans.
        let exemplars = found["series"]
            .as_array()
            .unwrap()
            .iter()
            .map(|series| &series["exemplars"]);
        assert_eq!(
            exemplars.filter(|exemplars| exemplars.is_array()).count(),
            2,
            "{by}: {found}"
        );
    }
}

#[tokio::test]
async fn adjacent_instant_queries_count_each_span_once() {
    let router = router(&[span(1, 10, 1), span(2, 20, 1)]).await;
    let mut counts = Vec::new();
    for seconds in [0, 10, 20] {
        let time = |seconds: u64| (START / SECOND + seconds).to_string();
        let start = time(seconds);
        let end = time(seconds + 10);
        let params = [("q", "{ } | count_over_time()"), ("start", &start), ("end", &end)];
        let (_, body) = get_bytes(&router, "query", &params, "*/*").await;
        let response: Value = serde_json::from_slice(&body).unwrap();
        counts.push(response["series"][0]["value"].as_f64().unwrap_or_default());
    }
    assert_eq!(counts, [1.0, 1.0, 0.0]);
}

#[tokio::test]
async fn trace_level_conditions_select_the_counted_spans() {
    let router = router(&shop_spans()).await;
    for (query, labels, number) in [
        (
            "{ name = \"GET /cart\" } >> { status = error } | count_over_time()",
            "__name__=count_over_time",
            1.0,
        ),
        (
            "{ } | count() > 1 | count_over_time() by (rootName)",
            "rootName=GET /cart",
            2.0,
        ),
        (
            "{ kind = client } | max_over_time(span.db.rows) by (parent.name)",
            "parent.name=GET /cart",
            4.0,
        ),
        (
            "{ } >> { } | avg_over_time(traceDuration)",
            "__name__=avg_over_time",
            1.1,
        ),
        (
            "{ } >> { } | histogram_over_time(duration)",
            "__bucket=0.134217728",
            1.0,
        ),
    ] {
        let found = parse_series(&query_range_json(&router, query, &[]).await);
        let numbers = found.get(labels).unwrap_or_else(|| panic!("{query}: {found:?}"));
        assert!((numbers[&3] - number).abs() < 1e-9, "{query}: {found:?}");
    }
}

#[tokio::test]
async fn histogram_prefers_span_attribute_over_resource_attribute() {
    let with_rows = |rows: i64, span: Span| Span {
        attributes: vec![Attribute::new("rows", rows)],
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("rows", 100i64)],
            ..Resource::default()
        }),
        ..span
    };
    let router = router(&[
        with_rows(0, span(1, 5, 1)),
        with_rows(1, span(2, 5, 1)),
        with_rows(7, span(3, 5, 1)),
    ])
    .await;
    for spans in ["{ }", "{ } | count() > 0"] {
        let query = format!("{spans} | histogram_over_time(.rows)");
        let found = parse_series(&query_range_json(&router, &query, &[]).await);
        assert_eq!(found.keys().collect::<Vec<_>>(), ["__bucket=8"], "{query}");
    }
}

#[tokio::test]
async fn max_series_keeps_the_largest_series() {
    let spans: Vec<Span> = (1..=9u8)
        .map(|number| Span {
            // Names later in the alphabet have longer durations.
            name: char::from(b'a' + number).to_string().into(),
            ..span(number, 5, u64::from(number) * 100)
        })
        .collect();
    let router = router(&spans).await;
    for query in [
        "{ } | max_over_time(duration) by (name)",
        "({ } | max_over_time(duration) by (name)) * 2",
        "{ } | max_over_time(duration) by (name) > 0",
        "{ } | max_over_time(duration) by (name) | topk(5)",
    ] {
        let found = query_range_json(&router, query, &[("maxSeries", "2")]).await;
        let names: Vec<String> = parse_series(&found).into_keys().collect();
        assert_eq!(names, ["name=i", "name=j"], "{query}");
        assert_eq!(found["status"], "PARTIAL", "{query}");
    }
}

#[tokio::test]
async fn responses_match_the_tempo_format() {
    let router = router(&shop_spans()).await;
    let start = START.to_string();
    let end = (START + 60 * SECOND).to_string();
    let params = [("q", "{ } | rate() by (name)"), ("start", &start), ("end", &end)];
    let (status, body) = get_bytes(&router, "query_range", &params, "application/protobuf").await;
    let message = QueryRangeResponse::decode(body.as_slice()).unwrap();
    // A one-minute range has a step of one second, plus one interval before the range.
    assert_eq!(
        (status, message.series.len(), message.series[0].samples.len()),
        (200, 2, 61)
    );
    assert_eq!(message.step, SECOND);
    let (_, body) = get_bytes(&router, "query_range", &params, "*/*").await;
    assert_eq!(serde_json::from_slice::<Value>(&body).unwrap()["step"], "1000000000");
    let (status, body) = get_bytes(&router, "query", &params, "*/*").await;
    let response: Value = serde_json::from_slice(&body).unwrap();
    let label = |name: &str| json!([{"key": "name", "value": {"stringValue": name}}]);
    let rate = 2.0 / 60.0;
    let expected = json!([{"labels": label("GET /cart"), "value": rate}, {"labels": label("select"), "value": rate}]);
    assert_eq!((status, &response["series"]), (200, &expected));
    let truncated = query_with_one_series_limit(&router).await;
    assert_eq!(
        (truncated["series"].as_array().unwrap().len(), &truncated["status"]),
        (1, &json!("PARTIAL"))
    );
}

#[tokio::test]
async fn duration_parameters_accept_traceql_units() {
    let router = router(&shop_spans()).await;
    let end = (START / SECOND / 86_400 * 86_400).to_string();
    let count_samples = async |since: &str, step: &str| {
        let params = [("q", "{ } | rate()"), ("since", since), ("end", &end), ("step", step)];
        let (status, body) = get_bytes(&router, "query_range", &params, "*/*").await;
        let response: Value = serde_json::from_slice(&body).unwrap_or_default();
        (status, response["series"][0]["samples"].as_array().map_or(0, Vec::len))
    };
    for (since, step, count) in [("2w", "1d", 15), ("1d12h", "6h", 7), ("90m", "30m", 4)] {
        assert_eq!(count_samples(since, step).await, (200, count), "{since} {step}");
    }
    assert_eq!(count_samples("-1h", "1m").await.0, 400);
}

async fn query_with_one_series_limit(router: &Router) -> Value {
    query_range_json(router, "{ } | rate() by (name)", &[("maxSeries", "1")]).await
}

#[tokio::test]
async fn errors_state_what_was_expected() {
    let router = router(&[]).await;
    for (query, extra_params, expected) in [
        ("{ }", None, "expected a metrics function, such as `{ true } | rate()`"),
        ("{ } | rate(", None, "column 12: expected"),
        (
            "{ } | quantile_over_time(duration, 99)",
            None,
            "expected quantiles from 0 to 1, got 99",
        ),
        (
            "{ } | compare({ status = error }, 0)",
            None,
            "a number of values above 0",
        ),
        (
            "{ } | rate()",
            Some(("step", "soon")),
            "step: expected a duration such as 30s",
        ),
        (
            "{ } | rate()",
            Some(("step", "1ms")),
            "step of 1ms is too small, minimum step for given range is 6ms",
        ),
        ("{ } | rate()", Some(("start", "yesterday")), ""),
        (
            "{ } | rate() with(exemplars=\"a\")",
            None,
            "exemplars: expected true, false or a number",
        ),
        (
            "{ } | rate() with(extrapolate=4)",
            None,
            "extrapolate: expected true or false, got 4",
        ),
        (
            "{ } | rate() with(extrapolate=\"true\")",
            None,
            "expected true or false without quotes, got the string",
        ),
    ] {
        let mut params = vec![("q", query), ("start", "1700000000"), ("end", "1700000060")];
        params.retain(|(name, _)| extra_params.is_none_or(|(other, _)| *name != other));
        params.extend(extra_params);
        let (status, body) = get_bytes(&router, "query_range", &params, "*/*").await;
        let body = String::from_utf8(body).unwrap();
        assert!(
            status == 400 && body.contains(expected),
            "{query} {extra_params:?}: {status} {body}"
        );
    }
}

#[tokio::test]
async fn the_range_may_have_any_unit() {
    let router = router(&shop_spans()).await;
    let query = "{ } | count_over_time()";
    let expected = parse_series(&query_range_json(&router, query, &[]).await);
    assert!(!expected.is_empty());
    for suffix in ["000", "000000", "000000000", ".0", "e+00"] {
        let [start, end] = [0, 60].map(|offset| format!("{}{suffix}", START / SECOND + offset));
        let params = [("q", query), ("start", &start), ("end", &end), ("step", "10s")];
        let (_, body) = get_bytes(&router, "query_range", &params, "application/json").await;
        assert_eq!(
            parse_series(&serde_json::from_slice(&body).unwrap()),
            expected,
            "{start}"
        );
    }
}

#[tokio::test]
async fn documented_metrics_queries_succeed() {
    let router = router(&shop_spans()).await;
    let page = include_str!("../../../../docs/query/traceql.md");
    let rows = page
        .lines()
        .filter_map(|line| line.strip_suffix("` |")?.split_once(" | `"));
    let queries = rows.map(|(_, query)| query.replace("\\|", "|"));
    let is_over_time = |query: &String| {
        ["rate()", "_over_time(", "compare("]
            .iter()
            .any(|name| query.contains(name))
    };
    let queries: Vec<String> = queries
        .filter(|query| !query.contains('`') && is_over_time(query))
        .collect();
    assert!(queries.len() >= 7, "{queries:?}");
    for query in queries {
        query_range_json(&router, &query, &[]).await;
    }
}
