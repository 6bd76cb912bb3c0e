//! Queries over HTTP, about spans in memory: what they say is counted here by hand.

mod compared;
mod exemplars;
mod random;
mod sampled;

use super::super::message::QueryRangeResponse;
use crate::{SelectConfig, http_router};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common::contract::{BatchWrite, SpanSink as _};
use common::ids::{RequestId, SpanId, TenantId, TraceId};
use common::memory::MemoryStore;
use common::otlp::encode::{by_origin, protobuf};
use common::schedule::WorkPool;
use common::span::{Resource, Span, SpanKind, StatusCode};
use common::time::UnixNanos;
use common::value::{AttrValue, Attribute};
use prost::Message as _;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tower::ServiceExt as _;

const SECOND: u64 = 1_000_000_000;
/// A full hour.
const START: u64 = 1_699_999_200 * SECOND;

async fn router(spans: &[Span]) -> Router {
    let store = MemoryStore::new();
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId(1),
        otlp: protobuf(by_origin(spans)).into(),
    };
    store.write(batch).await.unwrap();
    let pool = Arc::new(WorkPool::new("test", 1).unwrap());
    http_router(&SelectConfig::default(), Arc::new(store), pool, None)
}

async fn bytes(router: &Router, path: &str, params: &[(&str, &str)], accept: &str) -> (u16, Vec<u8>) {
    let params: String = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs(params)
        .finish();
    let request = Request::get(format!("/select/tempo/api/metrics/{path}?{params}")).header("accept", accept);
    let response = router.clone().oneshot(request.body(Body::empty()).unwrap());
    let response = response.await.unwrap();
    let status = response.status().as_u16();
    (status, to_bytes(response.into_body(), 1 << 22).await.unwrap().to_vec())
}

/// The answer about a minute from [`START`], in steps of ten seconds.
async fn range(router: &Router, query: &str, more: &[(&str, &str)]) -> (u16, String) {
    let (start, end) = ((START / SECOND).to_string(), (START / SECOND + 60).to_string());
    let mut params = vec![("q", query), ("start", &start), ("end", &end), ("step", "10s")];
    params.extend(more);
    let (status, body) = bytes(router, "query_range", &params, "application/json").await;
    (status, String::from_utf8(body).unwrap())
}

async fn answer(router: &Router, query: &str, more: &[(&str, &str)]) -> Value {
    let (status, body) = range(router, query, more).await;
    assert_eq!(status, 200, "{query}: {body}");
    serde_json::from_str(&body).unwrap()
}

/// Series by their labels, with numbers by the tens of seconds from [`START`] to the end of their interval.
fn series(answer: &Value) -> BTreeMap<String, BTreeMap<i64, f64>> {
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
    let series = answer["series"].as_array().unwrap().iter().map(|series| {
        let labels: Vec<String> = series["labels"].as_array().into_iter().flatten().map(label).collect();
        let samples = series["samples"].as_array().into_iter().flatten().map(sample);
        (labels.join(","), samples.collect())
    });
    series.collect()
}

/// A span that starts so many seconds after [`START`].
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

/// Two calls of a shop, one of which failed below it.
fn shop() -> Vec<Span> {
    let of = |service: &str, span: Span| Span {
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
        ..of("shop", span(number, seconds, 200))
    };
    let (first, second) = (root(1, 5), root(2, 25));
    let query = |parent: &Span, number, seconds| Span {
        name: "select".into(),
        kind: SpanKind::CLIENT,
        attributes: vec![
            Attribute::new("db.rows", i64::from(number)),
            Attribute::new("db.system", "pg"),
        ],
        ..child(parent, of("db", span(number, seconds, 100)))
    };
    let failed = Span {
        status_code: StatusCode::ERROR,
        ..query(&second, 4, 26)
    };
    vec![query(&first, 3, 6), first, failed, second]
}

#[tokio::test]
async fn what_traces_drilldown_asks_is_answered() {
    let router = router(&shop()).await;
    let of = |answer: &Value, labels: &str| -> Vec<(i64, f64)> {
        let all = series(answer);
        let found = all.get(labels).unwrap_or_else(|| panic!("no {labels}: {all:?}"));
        found
            .iter()
            .filter(|(_, value)| **value > 0.0)
            .map(|(at, value)| (*at, *value))
            .collect()
    };
    let rate = answer(
        &router,
        "{nestedSetParent<0 && true} | rate() by (resource.service.name)",
        &[],
    )
    .await;
    assert_eq!(of(&rate, "resource.service.name=shop"), [(1, 0.1), (3, 0.1)]);
    assert_eq!(series(&rate).len(), 1);
    let errors = answer(&router, "{kind=client && status=error} | rate()", &[]).await;
    assert_eq!(of(&errors, "__name__=rate"), [(3, 0.1)]);
    let histogram = answer(&router, "{true} | histogram_over_time(duration) with(sample=true)", &[]).await;
    assert_eq!(of(&histogram, "__bucket=0.134217728"), [(1, 1.0), (3, 1.0)]);
    let quantile = answer(
        &router,
        "{true} | quantile_over_time(duration, 0.9) by (span.db.system)",
        &[],
    )
    .await;
    assert_eq!(of(&quantile, "span.db.system=nil,p=0.9"), [(1, 0.2), (3, 0.2)]);
    let (start, end) = (START + 20 * SECOND, START + 30 * SECOND);
    let compare = format!("{{true}} | compare({{status = error}}, 10, {start}, {end})");
    let compare = answer(&router, &compare, &[]).await;
    assert_eq!(of(&compare, "__meta_type=selection,span.db.rows=4"), [(3, 1.0)]);
    assert_eq!(of(&compare, "__meta_type=baseline,span.db.rows=3"), [(1, 1.0)]);
    assert_eq!(of(&compare, "__meta_type=baseline,kind=server"), [(1, 1.0), (3, 1.0)]);
    assert_eq!(
        of(&compare, "__meta_type=baseline_total,name=nil"),
        [(1, 2.0), (3, 1.0)]
    );
    let few = answer(&router, "{ } | compare({ status = error }, 1)", &[]).await;
    assert!(
        series(&few).contains_key("__meta_error=__too_many_values__,name=nil"),
        "{few}"
    );
}

#[tokio::test]
async fn what_spans_lack_is_no_label() {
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
        let found = answer(&router, &format!("{{ }} | rate() by ({by})"), &[]).await;
        assert_eq!(series(&found).into_keys().collect::<Vec<_>>(), expected, "{by}");
        // Each has the exemplars of its spans.
        let exemplars = found["series"].as_array().unwrap().iter().map(|of| &of["exemplars"]);
        assert_eq!(exemplars.filter(|of| of.is_array()).count(), 2, "{by}: {found}");
    }
}

#[tokio::test]
async fn times_side_by_side_count_each_span_once() {
    let router = router(&[span(1, 10, 1), span(2, 20, 1)]).await;
    let mut counts = Vec::new();
    for seconds in [0, 10, 20] {
        let time = |seconds: u64| (START / SECOND + seconds).to_string();
        let (start, end) = (time(seconds), time(seconds + 10));
        let params = [("q", "{ } | count_over_time()"), ("start", &start), ("end", &end)];
        let (_, body) = bytes(&router, "query", &params, "*/*").await;
        let answer: Value = serde_json::from_slice(&body).unwrap();
        counts.push(answer["series"][0]["value"].as_f64().unwrap_or_default());
    }
    assert_eq!(counts, [1.0, 1.0, 0.0]);
}

#[tokio::test]
async fn conditions_on_whole_traces_choose_what_is_counted() {
    let router = router(&shop()).await;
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
        let found = series(&answer(&router, query, &[]).await);
        let numbers = found.get(labels).unwrap_or_else(|| panic!("{query}: {found:?}"));
        assert!((numbers[&3] - number).abs() < 1e-9, "{query}: {found:?}");
    }
}

#[tokio::test]
async fn a_histogram_counts_each_span_by_its_own_number() {
    let of = |rows: i64, span: Span| Span {
        attributes: vec![Attribute::new("rows", rows)],
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("rows", 100i64)],
            ..Resource::default()
        }),
        ..span
    };
    let router = router(&[of(0, span(1, 5, 1)), of(1, span(2, 5, 1)), of(7, span(3, 5, 1))]).await;
    for spans in ["{ }", "{ } | count() > 0"] {
        let query = format!("{spans} | histogram_over_time(.rows)");
        let found = series(&answer(&router, &query, &[]).await);
        assert_eq!(found.keys().collect::<Vec<_>>(), ["__bucket=8"], "{query}");
    }
}

#[tokio::test]
async fn the_series_with_the_largest_numbers_are_kept() {
    let spans: Vec<Span> = (1..=9u8)
        .map(|number| Span {
            // The later in the alphabet, the longer.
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
        let found = answer(&router, query, &[("maxSeries", "2")]).await;
        let names: Vec<String> = series(&found).into_keys().collect();
        assert_eq!(names, ["name=i", "name=j"], "{query}");
        assert_eq!(found["status"], "PARTIAL", "{query}");
    }
}

#[tokio::test]
async fn answers_have_the_forms_of_tempo() {
    let router = router(&shop()).await;
    let (start, end) = (START.to_string(), (START + 60 * SECOND).to_string());
    let params = [("q", "{ } | rate() by (name)"), ("start", &start), ("end", &end)];
    let (status, body) = bytes(&router, "query_range", &params, "application/protobuf").await;
    let message = QueryRangeResponse::decode(body.as_slice()).unwrap();
    // A minute has steps of a second, and one begins before it.
    assert_eq!(
        (status, message.series.len(), message.series[0].samples.len()),
        (200, 2, 61)
    );
    let (status, body) = bytes(&router, "query", &params, "*/*").await;
    let answer: Value = serde_json::from_slice(&body).unwrap();
    let label = |name: &str| json!([{"key": "name", "value": {"stringValue": name}}]);
    let rate = 2.0 / 60.0;
    let expected = json!([{"labels": label("GET /cart"), "value": rate}, {"labels": label("select"), "value": rate}]);
    assert_eq!((status, &answer["series"]), (200, &expected));
    let cut = answer_of_one(&router).await;
    assert_eq!(
        (cut["series"].as_array().unwrap().len(), &cut["status"]),
        (1, &json!("PARTIAL"))
    );
}

#[tokio::test]
async fn durations_have_the_units_that_queries_know() {
    let router = router(&shop()).await;
    let end = (START / SECOND / 86_400 * 86_400).to_string();
    let ask = async |since: &str, step: &str| {
        let params = [("q", "{ } | rate()"), ("since", since), ("end", &end), ("step", step)];
        let (status, body) = bytes(&router, "query_range", &params, "*/*").await;
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        (status, answer["series"][0]["samples"].as_array().map_or(0, Vec::len))
    };
    for (since, step, count) in [("2w", "1d", 15), ("1d12h", "6h", 7), ("90m", "30m", 4)] {
        assert_eq!(ask(since, step).await, (200, count), "{since} {step}");
    }
    assert_eq!(ask("-1h", "1m").await.0, 400);
}

async fn answer_of_one(router: &Router) -> Value {
    answer(router, "{ } | rate() by (name)", &[("maxSeries", "1")]).await
}

#[tokio::test]
async fn errors_say_what_was_expected() {
    let router = router(&[]).await;
    for (query, more, expected) in [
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
    ] {
        let mut params = vec![("q", query), ("start", "1700000000"), ("end", "1700000060")];
        params.retain(|(name, _)| more.is_none_or(|(other, _)| *name != other));
        params.extend(more);
        let (status, body) = bytes(&router, "query_range", &params, "*/*").await;
        let body = String::from_utf8(body).unwrap();
        assert!(
            status == 400 && body.contains(expected),
            "{query} {more:?}: {status} {body}"
        );
    }
}

#[tokio::test]
async fn the_queries_of_the_documentation_are_answered() {
    let router = router(&shop()).await;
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
        answer(&router, &query, &[]).await;
    }
}
