//! A trace that stands for n answers as n copies of it do, in every API that counts; and says that it is an estimate.

mod long;

use crate::engine;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common::cluster::{Extent, KeepOrder, KeepRule, KeepRules, Keeper as _, NodeQuery, SlotSet};
use common::contract::{QueryContext, SharedMemory};
use common::ids::{SpanId, TenantId, TraceId};
use common::memory::MemoryStore;
use common::query::traces::SummariesQuery;
use common::query::{Column, Filter, Order, Plan, Predicate, Shape, SpanField};
use common::rpc::messages;
use common::schedule::WorkPool;
use common::span::weight::STANDS_FOR;
use common::span::{Resource, Span, SpanKind, StatusCode};
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common::value::Attribute;
use common::wire::Schema;
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tests::contract_suite::{Bench, Mode, Random, Store};
use tower::ServiceExt as _;
use vtselect::{SelectConfig, http_router};
use vtstorage::Engine;
use vtstorage::node::NodeKeeper;

const SECOND: u64 = 1_000_000_000;

/// Of a day that is old enough to be thinned.
fn midnight() -> u64 {
    (UnixNanos::now().0 / NANOS_PER_DAY - 4) * NANOS_PER_DAY
}

fn service(name: &str) -> Arc<Resource> {
    Arc::new(Resource {
        attributes: vec![Attribute::new("service.name", name)],
        ..Resource::default()
    })
}

fn encoded(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// A request of `shop` that calls `cart` a few times. One that fails is kept by a rule, the others are a sample.
fn trace(random: &mut Random, noon: u64) -> (Vec<Span>, u32) {
    let (start, has_failed) = (noon + random.below(1_500 * SECOND), random.chance(20));
    let calls = 1 + random.below(3) as u8;
    let weight = if has_failed { 1 } else { *random.pick(&[3, 20]) };
    let mut span = |id: u8, parent: Option<u8>, of: &str, kind| Span {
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
        attributes: vec![
            Attribute::new("items", random.below(4).cast_signed()),
            Attribute::new("gen_ai.operation.name", "chat"),
            Attribute::new("gen_ai.usage.input_tokens", 100i64 << random.below(3)),
            Attribute::new("gen_ai.usage.cost", (1 + random.below(3)) as f64 / 8.0),
        ],
        resource: service(of),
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

fn store_of(engine: &Arc<Engine>) -> Store {
    let engine = engine.clone();
    Store::new(engine.clone(), engine.clone()).settle_with(move || {
        let engine = engine.clone();
        async move { engine.force_flush().await.unwrap() }
    })
}

/// Two thirds of the spans are in blocks, where the store has any.
async fn router(store: Store, spans: &[Span]) -> Router {
    let bench = Bench::new(store, Mode::Head);
    for (number, part) in spans.chunks(spans.len().div_ceil(3)).enumerate() {
        for request in part.chunks(5_000) {
            bench.write_as(TenantId::default(), request).await;
        }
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
        Value::Array(items) => items.iter().filter(|of| !names_weights(of)).map(comparable).collect(),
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
    format!("[{}]", parts.join(","))
}

/// Lists of LogsQL's fields have the attribute, as any other.
fn names_weights(item: &Value) -> bool {
    let field = format!("span_attr:{STANDS_FOR}");
    ["name", "field_name", "value"].iter().any(|name| item[name] == field)
}

const TRACEQL: [&str; 14] = [
    "{ } | compare({ status = error })",
    "{ kind = client } > { } | compare({ name = `get` })",
    "{ } | sum_over_time(genai:input_tokens) by (resource.service.name)",
    "{ } >> { } | sum_over_time(genai:cost)",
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

const PROMQL: [&str; 9] = [
    "sum by (service) (increase(gen_ai_client_inference_usage_input_tokens_total[1h]))",
    "sum(increase(traces_genai_cost_total[1h]))",
    "sum by (service) (increase(traces_spanmetrics_latency_sum[1h]))",
    "sum(increase(traces_service_graph_request_client_seconds_sum[1h]))",
    "sum by (service) (rate(traces_spanmetrics_calls_total[1h]))",
    "sum(increase(traces_spanmetrics_calls_total{status_code=`STATUS_CODE_ERROR`}[1h])) / sum(increase(traces_spanmetrics_calls_total[1h]))",
    "histogram_quantile(0.9, sum by (le) (rate(traces_spanmetrics_latency_bucket[1h])))",
    "sum by (client, server) (increase(traces_service_graph_request_total[1h]))",
    "histogram_quantile(0.5, sum by (le, server) (rate(traces_service_graph_request_server_seconds_bucket[1h])))",
];

const PIPES: [&str; 14] = [
    "stats by (name) sum(genai:input_tokens), sum(genai:cost)",
    "pack_json as all | stats count(all)",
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
        format!("logsql/facets?{range}&query=*&max_values_per_field=10"),
        format!("logsql/field_names?{range}&query=*"),
        format!("logsql/field_values?{range}&query=*&field=name"),
        format!("logsql/streams?{range}&query=*"),
        format!("tempo/api/metrics/query?{range}&q={}", encoded("{ } | rate()")),
        format!("jaeger/api/dependencies?{of_jaeger}"),
        format!("jaeger/api/metrics/calls?{measured}"),
        format!("jaeger/api/metrics/errors?{measured}"),
        format!("jaeger/api/metrics/latencies?{measured}&quantile=0.9"),
        format!("zipkin/api/v2/dependencies?{of_jaeger}"),
    ]);
    paths.iter().map(|path| format!("/select/{path}")).collect()
}

/// The answer, which says that it is an estimate: in words, too, where there is room for them.
async fn estimate(router: &Router, path: &str) -> Vec<Value> {
    let (found, is_marked) = get(router, path).await;
    assert!(is_marked, "{path}");
    if path.contains("/tempo/") || path.contains("/prometheus/") {
        assert!(found[0].to_string().contains("estimated"), "{path}");
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_that_stands_for_many_answers_as_they_would() {
    let noon = midnight() + NANOS_PER_DAY / 2;
    let [kept, all] = spans(noon);
    let directory = tempfile::tempdir().unwrap();
    let (engine, memory) = (engine(directory.path(), &[]), Arc::new(MemoryStore::new()));
    let thinned = router(store_of(&engine), &kept).await;
    let whole = router(Store::new(memory.clone(), memory), &all).await;
    let mut wrong = Vec::new();
    for path in questions(noon / SECOND) {
        let (found, (expected, is_marked)) = (estimate(&thinned, &path).await, get(&whole, &path).await);
        let (found, expected) = (comparable(&found.into()), comparable(&expected.into()));
        if found != expected || is_marked {
            wrong.push(format!("{path}\n{found}\n{expected}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));

    // The spans of one trace are too few to tell what differs, for however many they stand.
    let trace = kept.iter().find(|span| span.weight() == 20).unwrap().trace_id;
    let path = format!("/select/logsql/differences?query=*&selection=trace_id:%3D{trace}+kind:%3D3");
    let found = &estimate(&thinned, &path).await[0];
    let counted = ["selected", "rest"].map(|side| found[side].as_u64().unwrap());
    assert_eq!(counted.iter().sum::<u64>(), all.len() as u64);
    assert_eq!(found["fields"], Value::Array(Vec::new()));
}

/// Has old days thinned to the traces with an error, and waits for that of `noon`.
async fn keep_only_errors(engine: &Arc<Engine>, noon: u64) {
    let search = Plan {
        tenant: TenantId::default(),
        range: TimeRange::ALL,
        filter: Filter::Test(Column::Field(SpanField::StatusCode), Predicate::Int { min: 2, max: 2 }),
        shape: Shape::Summaries(SummariesQuery::new(1, Order::Newest, 1, Vec::new())),
    };
    let rules = KeepRules {
        keep: vec![KeepRule::new("errors".to_owned(), Vec::new(), &search).unwrap()],
        full_days: 2,
        one_in: 0,
        text: String::new(),
    };
    let keeper = NodeKeeper::alone(engine.clone());
    keeper.order(KeepOrder::SetRules(Some(rules))).await.unwrap();
    let (thinning, began) = (tokio::spawn(keeper.follow()), Instant::now());
    while !engine.keeping().days.contains_key(&UnixNanos(noon).day()) {
        assert!(began.elapsed() < tests::process::PATIENCE, "{:?}", engine.keeping());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    thinning.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thinned_day_is_marked_although_no_span_has_a_weight() {
    let noon = midnight() + NANOS_PER_DAY / 2;
    let [_, all] = spans(noon);
    let directory = tempfile::tempdir().unwrap();
    let engine = engine(directory.path(), &[]);
    let router = router(store_of(&engine), &all).await;
    keep_only_errors(&engine, noon).await;
    for path in questions(noon / SECOND) {
        estimate(&router, &path).await;
    }
    let logsql = |query: &str| format!("/select/logsql/query?query={}", encoded(query));
    let failed = all.iter().filter(|span| span.status_code == StatusCode::ERROR);
    let found = estimate(&router, &logsql("* | stats count() spans")).await;
    assert_eq!(found[0]["spans"], failed.count().to_string());
    // Later days, lists, and the numbers of single traces are exact.
    for path in questions((noon + 3 * NANOS_PER_DAY) / SECOND) {
        assert!(!get(&router, &path).await.1, "{path}");
    }
    for query in ["* | limit 3", "* | stats by (trace_id) count()"] {
        assert!(!get(&router, &logsql(query)).await.1, "{query}");
    }
}

#[test]
fn a_node_learns_whether_its_asker_knows_weights_and_counts_rows() {
    let query = NodeQuery {
        plan: Plan::traces_by_id(TenantId::default(), Vec::new()),
        version: 1,
        extent: Extent::of(16, SlotSet::all(16)),
        last_resort: false,
    };
    let memory = Arc::new(SharedMemory::new(1 << 20, 1 << 20, 1, "--flag", None));
    let asker = QueryContext::unlimited();
    let on_node = |schema| {
        let request = messages::query_request(&query, schema, &asker).unwrap();
        messages::query_of(&request, &memory).unwrap().2
    };
    let all = [Schema::V1, Schema::V2, Schema::V3];
    assert_eq!(all.map(|of| on_node(of).are_weights_forbidden()), [true, true, false]);
    assert!(!on_node(Schema::V3).counts_rows());
    asker.set_counts_rows();
    assert!(on_node(Schema::V3).counts_rows());
}
