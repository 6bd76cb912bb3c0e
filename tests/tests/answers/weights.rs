//! A trace that stands for n answers as n copies of it do, in every API that counts; and says that it is an estimate.

use crate::engine;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common::cluster::{Extent, NodeQuery, SlotSet};
use common::contract::{QueryContext, SharedMemory};
use common::ids::{SpanId, TenantId, TraceId};
use common::memory::MemoryStore;
use common::query::Plan;
use common::rpc::messages;
use common::schedule::WorkPool;
use common::span::weight::STANDS_FOR;
use common::span::{Resource, Span, SpanKind, StatusCode};
use common::time::{NANOS_PER_DAY, UnixNanos};
use common::value::Attribute;
use common::wire::Schema;
use serde_json::Value;
use std::sync::Arc;
use tests::contract_suite::{Bench, Mode, Random, Store};
use tower::ServiceExt as _;
use vtselect::{SelectConfig, http_router};

const SECOND: u64 = 1_000_000_000;

/// A request of `shop` that calls `cart` a few times. One that fails is kept by a rule, the others are a sample.
fn trace(random: &mut Random, noon: u64) -> (Vec<Span>, u32) {
    let (start, has_failed) = (noon + random.below(1_500 * SECOND), random.chance(20));
    let calls = 1 + random.below(3) as u8;
    let weight = if has_failed { 1 } else { *random.pick(&[3, 20]) };
    let mut span = |id: u8, parent: Option<u8>, service: &str, kind| Span {
        span_id: SpanId([id; 8]),
        parent_span_id: parent.map(|id| SpanId([id; 8])),
        name: (*random.pick(&["get", "put"])).into(),
        kind,
        start: UnixNanos(start + u64::from(id)),
        end: UnixNanos(start + u64::from(id) + (1 + random.below(900)) * 1_000_000),
        status_code: if has_failed {
            StatusCode::ERROR
        } else {
            StatusCode::UNSET
        },
        attributes: vec![Attribute::new("items", random.below(4).cast_signed())],
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("service.name", service)],
            ..Resource::default()
        }),
        ..Span::default()
    };
    let mut spans = vec![span(1, None, "shop", SpanKind::SERVER)];
    for call in 1..=calls {
        spans.push(span(10 + call, Some(1), "shop", SpanKind::CLIENT));
        spans.push(span(20 + call, Some(10 + call), "cart", SpanKind::SERVER));
    }
    (spans, weight)
}

/// The spans that are kept, and those that they stand for.
fn spans(noon: u64) -> [Vec<Span>; 2] {
    let (mut random, mut kept, mut all) = (Random::new(1), Vec::new(), Vec::new());
    for number in 1..=24 {
        let (spans, weight) = trace(&mut random, noon);
        for copy in 0..weight {
            let trace_id = TraceId((number << 32 | u128::from(copy)).to_be_bytes());
            all.extend(spans.iter().map(|span| Span {
                trace_id,
                ..span.clone()
            }));
            if copy == 0 {
                let mut spans = all[all.len() - spans.len()..].to_vec();
                spans
                    .iter_mut()
                    .filter(|_| weight > 1)
                    .for_each(|span| span.set_weight(weight));
                kept.extend(spans);
            }
        }
    }
    [kept, all]
}

/// Two thirds of the spans are in blocks, where the store has any.
async fn router(store: Store, spans: &[Span]) -> Router {
    let bench = Bench::new(store, Mode::Head);
    for (number, part) in spans.chunks(spans.len().div_ceil(3)).enumerate() {
        bench.write_as(TenantId::default(), part).await;
        if number < 2 {
            bench.store.settle().await;
        }
    }
    let pool = Arc::new(WorkPool::new("test", 1).unwrap());
    http_router(&SelectConfig::default(), bench.store.source.clone(), pool, None)
}

/// The lines of an answer, and whether it is marked as an estimate.
async fn get(router: &Router, path: &str) -> (Vec<Value>, bool) {
    let request = Request::get(path).body(Body::empty()).unwrap();
    let (head, body) = router.clone().oneshot(request).await.unwrap().into_parts();
    let body = String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap();
    assert_eq!(head.status, 200, "{path}: {body}");
    let lines = serde_json::Deserializer::from_str(&body)
        .into_iter()
        .map(Result::unwrap);
    (lines.collect(), head.headers.contains_key("x-estimated-response"))
}

/// Without examples, words about the answer, what tells of the weights themselves, and the last digits of numbers; lists in any order.
fn comparable(value: &Value) -> String {
    let rounded = |number: f64| format!("{number:.9e}");
    let mut parts: Vec<String> = match value {
        Value::Number(number) => return rounded(number.as_f64().unwrap()),
        Value::String(text) => return text.parse().map_or_else(|_| text.clone(), rounded),
        Value::Array(items) => items.iter().map(comparable).collect(),
        Value::Object(fields) => {
            let is_told = |name: &str| !["exemplars", "metrics", "warnings", "message"].contains(&name);
            let fields = fields.iter().filter(|(name, _)| is_told(name));
            return format!(
                "{{{}}}",
                Vec::from_iter(fields.map(|(name, of)| format!("{name}:{}", comparable(of)))).join(",")
            );
        }
        other => return other.to_string(),
    };
    parts.sort();
    parts.retain(|part| !part.contains(STANDS_FOR));
    format!("[{}]", parts.join(","))
}

const TRACEQL: [&str; 10] = [
    "{ } | compare({ name = `get` })",
    "{ } | rate() by (resource.service.name)",
    "{ } | count_over_time()",
    "{ } | sum_over_time(span.items) by (name)",
    "{ } | avg_over_time(duration)",
    "{ } | quantile_over_time(duration, .5, .9)",
    "{ } | histogram_over_time(duration)",
    "{ rootName = `get` } | rate() by (rootServiceName)",
    "{ kind = client } > { } | quantile_over_time(duration, .9) by (name)",
    "{ } >> { } | avg_over_time(span.items) with(extrapolate=true)",
];

const PROMQL: [&str; 5] = [
    "sum by (service) (rate(traces_spanmetrics_calls_total[1h]))",
    "sum(increase(traces_spanmetrics_calls_total{status_code=`STATUS_CODE_ERROR`}[1h])) / sum(increase(traces_spanmetrics_calls_total[1h]))",
    "histogram_quantile(0.9, sum by (le) (rate(traces_spanmetrics_latency_bucket[1h])))",
    "sum by (client, server) (increase(traces_service_graph_request_total[1h]))",
    "histogram_quantile(0.5, sum by (le, server) (rate(traces_service_graph_request_server_seconds_bucket[1h])))",
];

const PIPES: [&str; 12] = [
    "stats by (name) count(), count_empty(parent_span_id), sum(duration), avg(duration), sum_len(name), rate(), quantile(0.9, duration)",
    "stats stddev(duration), histogram(duration), max(duration), count_uniq(name)",
    "top 5 by (name, kind)",
    "uniq by (name) with hits",
    "field_values kind",
    "field_names",
    "facets 3 max_values_per_field 10",
    "stats by (trace_id) count() spans | stats count(), avg(spans), max(spans)",
    "sort by (duration) | fields name | rename name as other | stats by (other) count()",
    "format '[1,2]' as list | unroll list | join by (name) (* | uniq by (name)) | stats by (list) count()",
    "filter kind:=0 | union (kind:=3 | fields name) | stats count()",
    "total_stats count() spans, sum(duration) time | stats max(spans), max(time)",
];

/// Paths that ask for the half hour from `start` on, in seconds.
fn questions(start: u64) -> Vec<String> {
    let encoded = |text: &str| url::form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let (end, mut paths) = (start + 1_800, Vec::new());
    let range = format!("start={start}&end={end}");
    paths.extend(TRACEQL.map(|query| format!("tempo/api/metrics/query_range?{range}&step=600&q={}", encoded(query))));
    paths.extend(PROMQL.map(|query| format!("prometheus/api/v1/query?time={end}&query={}", encoded(query))));
    // Storage does the first pipe, unless another one is in front of it.
    for (pipes, front) in PIPES
        .iter()
        .flat_map(|pipes| [(pipes, "*"), (pipes, "* | math 1 as one | delete one")])
    {
        paths.push(format!(
            "logsql/query?{range}&query={}",
            encoded(&format!("{front} | {pipes}"))
        ));
    }
    let of_jaeger = format!("endTs={end}000&lookback=1800000");
    let measured = format!("{of_jaeger}&service=cart&step=600000&ratePer=600000");
    paths.extend([
        format!("logsql/hits?{range}&query=*&step=10m&field=name"),
        format!(
            "logsql/stats_query_range?{range}&step=10m&query={}",
            encoded("* | stats count()")
        ),
        format!("logsql/calls?{range}&query=*"),
        format!("jaeger/api/dependencies?{of_jaeger}"),
        format!("jaeger/api/metrics/calls?{measured}"),
        format!("jaeger/api/metrics/errors?{measured}"),
        format!("jaeger/api/metrics/latencies?{measured}&quantile=0.9"),
        format!("zipkin/api/v2/dependencies?{of_jaeger}"),
    ]);
    paths.iter().map(|path| format!("/select/{path}")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_that_stands_for_many_answers_as_they_would() {
    let noon = (UnixNanos::now().0 / NANOS_PER_DAY - 2) * NANOS_PER_DAY + NANOS_PER_DAY / 2;
    let [kept, all] = spans(noon);
    let directory = tempfile::tempdir().unwrap();
    let (engine, memory) = (engine(directory.path(), &[]), Arc::new(MemoryStore::new()));
    let store = Store::new(engine.clone(), engine.clone()).settle_with(move || {
        let engine = engine.clone();
        async move { engine.force_flush().await.unwrap() }
    });
    let (thinned, whole) = (
        router(store, &kept).await,
        router(Store::new(memory.clone(), memory), &all).await,
    );
    for path in questions(noon / SECOND) {
        let ((found, is_estimated), (expected, of_whole)) = (get(&thinned, &path).await, get(&whole, &path).await);
        assert!(is_estimated && !of_whole, "{path}");
        let has_words = path.contains("/tempo/") || path.contains("/prometheus/");
        assert_eq!(found[0].to_string().contains("estimated"), has_words, "{path}");
        assert_eq!(comparable(&found.into()), comparable(&expected.into()), "{path}");
    }
    // What a rule has kept is exact, and lists are no estimates.
    for query in [
        "status_code:=2+|+stats+count()",
        "status_code:=2+|+math+1+|+stats+count()",
        "*+|+limit+3",
    ] {
        let path = format!("/select/logsql/query?query={}", query.replace('|', "%7C"));
        assert!(!get(&thinned, &path).await.1, "{query}");
    }
}

#[test]
fn a_node_tells_by_the_schema_whether_its_asker_knows_weights() {
    let query = NodeQuery {
        plan: Plan::traces_by_id(TenantId::default(), Vec::new()),
        version: 1,
        extent: Extent::of(16, SlotSet::all(16)),
        last_resort: false,
    };
    let memory = Arc::new(SharedMemory::new(1 << 20, 1 << 20, 1, "--flag", None));
    let is_refused = |schema| {
        let request = messages::query_request(&query, schema, &QueryContext::unlimited()).unwrap();
        messages::query_of(&request, &memory).unwrap().2.are_weights_forbidden()
    };
    assert_eq!(
        [Schema::V1, Schema::V2, Schema::V3].map(is_refused),
        [true, true, false]
    );
}
