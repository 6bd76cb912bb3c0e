//! Tests span weights. In every API that counts, a trace with weight n gives the same results as n copies of it, and
//! the response is marked as an estimate.

mod long;
mod sampling;
mod sampling_rules;

use crate::open_engine;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_cluster::{
    DownsamplingAdmin as _, DownsamplingRequest, Extent, NodeQuery, RetentionRule, RetentionRules, SlotSet,
};
use common_memory_store::MemoryStore;
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::weight::WEIGHT_KEY;
use common_model::span::{Resource, Span, SpanKind, StatusCode};
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_model::value::Attribute;
use common_plan::contract::{PlanHints, QueryContext, QueryMemoryPool};
use common_plan::query::traces::SummariesQuery;
use common_plan::query::{Column, Predicate, QueryPlan, QueryShape, SpanField, SpanFilter, TraceOrder};
use common_plan::schedule::QueryThreadPool;
use common_plan::wire::WireSchema;
use common_server::rpc::messages;
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tests::contract_suite::{FlushMode, Random, StoreHarness, StoreUnderTest};
use tower::ServiceExt as _;
use vtselect::{SelectConfig, http_router};
use vtstorage::lifecycle::{DownsamplingService, LocalMetadataStore};
use vtstorage_engine::store::Engine;

const SECOND: u64 = 1_000_000_000;

/// Returns the start of a day that is old enough to be downsampled.
fn midnight() -> u64 {
    (UnixNanos::now().0 / NANOS_PER_DAY - 4) * NANOS_PER_DAY
}

fn service(name: &str) -> Arc<Resource> {
    Arc::new(Resource {
        attributes: vec![Attribute::new("service.name", name)],
        ..Resource::default()
    })
}

fn url_encode(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// Returns a trace in which `shop` calls `cart` a few times, and its weight. Failed traces are kept by a rule and have
/// weight 1. The others are samples.
fn trace(random: &mut Random, noon: u64) -> (Vec<Span>, u32) {
    let start = noon + random.below(1_500 * SECOND);
    let has_failed = random.chance(20);
    let calls = 1 + random.below(3) as u8;
    let weight = if has_failed { 1 } else { *random.pick(&[3, 20]) };
    let mut span = |id: u8, parent: Option<u8>, service_name: &str, kind| Span {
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
        resource: service(service_name),
        ..Span::default()
    };
    let mut spans = vec![span(1, None, "shop", SpanKind::SERVER)];
    for call in 1..=calls {
        spans.push(span(10 + call, Some(1), "shop", SpanKind::CLIENT));
        spans.push(span(20 + call, Some(10 + call), "cart", SpanKind::SERVER));
    }
    (spans, weight)
}

/// Returns the weighted spans that downsampling keeps, and the full set of spans that they represent.
fn spans(noon: u64) -> [Vec<Span>; 2] {
    let mut random = Random::new(1);
    let mut kept = Vec::new();
    let mut all = Vec::new();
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

fn suite_store(engine: &Arc<Engine>) -> StoreUnderTest {
    let engine = engine.clone();
    StoreUnderTest::new(engine.clone(), engine.clone()).with_flush(move || {
        let engine = engine.clone();
        async move { engine.force_flush().await.unwrap() }
    })
}

/// Writes the spans and returns a query router. Two thirds of the spans are flushed to blocks, if the store has blocks.
async fn router(store: StoreUnderTest, spans: &[Span]) -> Router {
    configured_router(&SelectConfig::default(), store, spans).await
}

async fn configured_router(config: &SelectConfig, store: StoreUnderTest, spans: &[Span]) -> Router {
    let fixture = StoreHarness::new(store, FlushMode::Head);
    for (number, part) in spans.chunks(spans.len().div_ceil(3)).enumerate() {
        for request in part.chunks(5_000) {
            fixture.write_as(TenantId::default(), request).await;
        }
        if number < 2 {
            fixture.store.flush().await;
        }
    }
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    http_router(config, fixture.store.source.clone(), pool, None)
}

/// Returns the JSON lines of a response, and whether it is marked as an estimate.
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

/// Returns a canonical form of a response: without exemplars, metadata, the weight attribute and the last digits of
/// numbers, and with lists sorted.
fn comparable(value: &Value) -> String {
    let rounded = |number: f64| format!("{number:.9e}");
    let mut parts: Vec<String> = match value {
        Value::Number(number) => return rounded(number.as_f64().unwrap()),
        Value::String(text) => return text.parse().map_or_else(|_| text.clone(), rounded),
        Value::Array(items) => items
            .iter()
            .filter(|item| !is_weight_field(item))
            .map(comparable)
            .collect(),
        Value::Object(fields) => {
            let is_compared = |name: &str| !["exemplars", "metrics", "warnings", "message"].contains(&name);
            let fields = fields.iter().filter(|(name, _)| is_compared(name));
            return format!(
                "{{{}}}",
                Vec::from_iter(fields.map(|(name, item)| format!("{name}:{}", comparable(item)))).join(",")
            );
        }
        other => return other.to_string(),
    };
    parts.sort();
    format!("[{}]", parts.join(","))
}

/// True if the item names the weight attribute, which LogsQL's field lists include like any other attribute.
fn is_weight_field(item: &Value) -> bool {
    let field = format!("span_attr:{WEIGHT_KEY}");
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

/// Returns request paths for the half hour from `start`, in seconds.
fn request_paths(start: u64) -> Vec<String> {
    let end = start + 1_800;
    let mut paths = Vec::new();
    let range = format!("start={start}&end={end}");
    paths
        .extend(TRACEQL.map(|query| format!("tempo/api/metrics/query_range?{range}&step=600&q={}", url_encode(query))));
    paths.extend(PROMQL.map(|query| format!("prometheus/api/v1/query?time={end}&query={}", url_encode(query))));
    // The first pipe is pushed down to storage, unless another pipe precedes it.
    for (pipes, prefix) in PIPES
        .iter()
        .flat_map(|pipes| [(pipes, "*"), (pipes, "* | math 1 as one | delete one")])
    {
        paths.push(format!(
            "logsql/query?{range}&query={}",
            url_encode(&format!("{prefix} | {pipes}"))
        ));
    }
    let jaeger_range = format!("endTs={end}000&lookback=1800000");
    let metrics_params = format!("{jaeger_range}&service=cart&step=600000&ratePer=600000");
    paths.extend([
        format!("logsql/hits?{range}&query=*&step=10m&field=name"),
        format!(
            "logsql/stats_query_range?{range}&step=10m&query={}",
            url_encode("* | stats count()")
        ),
        format!("logsql/calls?{range}&query=*"),
        format!("logsql/facets?{range}&query=*&max_values_per_field=10"),
        format!("logsql/field_names?{range}&query=*"),
        format!("logsql/field_values?{range}&query=*&field=name"),
        format!("logsql/streams?{range}&query=*"),
        format!("tempo/api/metrics/query?{range}&q={}", url_encode("{ } | rate()")),
        format!("jaeger/api/dependencies?{jaeger_range}"),
        format!("jaeger/api/metrics/calls?{metrics_params}"),
        format!("jaeger/api/metrics/errors?{metrics_params}"),
        format!("jaeger/api/metrics/latencies?{metrics_params}&quantile=0.9"),
        format!("zipkin/api/v2/dependencies?{jaeger_range}"),
    ]);
    paths.iter().map(|path| format!("/select/{path}")).collect()
}

/// Returns a response after asserting that it is marked as an estimate: by header, and also in the body if the API has
/// a field for it.
async fn get_estimate(router: &Router, path: &str) -> Vec<Value> {
    let (found, is_marked) = get(router, path).await;
    assert!(is_marked, "{path}");
    if path.contains("/tempo/") || path.contains("/prometheus/") {
        assert!(found[0].to_string().contains("estimated"), "{path}");
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn weighted_trace_gives_the_same_results_as_its_copies() {
    let noon = midnight() + NANOS_PER_DAY / 2;
    let [kept, all] = spans(noon);
    let directory = tempfile::tempdir().unwrap();
    let engine = open_engine(directory.path(), &[]);
    let memory = Arc::new(MemoryStore::new());
    let downsampled = router(suite_store(&engine), &kept).await;
    let full = router(StoreUnderTest::new(memory.clone(), memory), &all).await;
    let mut mismatches = Vec::new();
    for path in request_paths(noon / SECOND) {
        let found = get_estimate(&downsampled, &path).await;
        let (expected, is_marked) = get(&full, &path).await;
        let found = comparable(&found.into());
        let expected = comparable(&expected.into());
        if found != expected || is_marked {
            mismatches.push(format!("{path}\n{found}\n{expected}"));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n\n"));

    // The spans of one trace are too few to yield significant differences, whatever their weight.
    let trace = kept.iter().find(|span| span.weight() == 20).unwrap().trace_id;
    let path = format!("/select/logsql/differences?query=*&selection=trace_id:%3D{trace}+kind:%3D3");
    let found = &get_estimate(&downsampled, &path).await[0];
    let counted = ["selected", "rest"].map(|side| found[side].as_u64().unwrap());
    assert_eq!(counted.iter().sum::<u64>(), all.len() as u64);
    assert_eq!(found["fields"], Value::Array(Vec::new()));
}

/// Sets retention rules that keep only traces with an error, and waits until the partition of `noon` is downsampled.
async fn keep_only_errors(engine: &Arc<Engine>, noon: u64) {
    let search = QueryPlan {
        tenant: TenantId::default(),
        range: TimeRange::ALL,
        filter: SpanFilter::Test(Column::Field(SpanField::StatusCode), Predicate::Int { min: 2, max: 2 }),
        shape: QueryShape::Summaries(SummariesQuery::new(1, TraceOrder::Newest, 1, Vec::new())),
    };
    let rules = RetentionRules {
        keep: vec![RetentionRule::new("errors".to_owned(), Vec::new(), &search).unwrap()],
        full_days: 2,
        one_in: 0,
        text: String::new(),
    };
    let downsampler = DownsamplingService::new(engine.clone(), LocalMetadataStore::new(engine.clone()));
    downsampler
        .submit(DownsamplingRequest::SetRules(Some(rules)))
        .await
        .unwrap();
    let task = tokio::spawn(downsampler.run());
    let started = Instant::now();
    while !engine.downsampling().days.contains_key(&UnixNanos(noon).day()) {
        assert!(
            started.elapsed() < tests::process::TEST_TIMEOUT,
            "{:?}",
            engine.downsampling()
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    task.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downsampled_partition_is_marked_as_estimated_even_without_weights() {
    let noon = midnight() + NANOS_PER_DAY / 2;
    let [_, all] = spans(noon);
    let directory = tempfile::tempdir().unwrap();
    let engine = open_engine(directory.path(), &[]);
    let router = router(suite_store(&engine), &all).await;
    keep_only_errors(&engine, noon).await;
    for path in request_paths(noon / SECOND) {
        get_estimate(&router, &path).await;
    }
    let logsql = |query: &str| format!("/select/logsql/query?query={}", url_encode(query));
    let failed = all.iter().filter(|span| span.status_code == StatusCode::ERROR);
    let found = get_estimate(&router, &logsql("* | stats count() spans")).await;
    assert_eq!(found[0]["spans"], failed.count().to_string());
    // Results for later days, row listings and per-trace statistics are exact.
    for path in request_paths((noon + 3 * NANOS_PER_DAY) / SECOND) {
        assert!(!get(&router, &path).await.1, "{path}");
    }
    for query in ["* | limit 3", "* | stats by (trace_id) count()"] {
        assert!(!get(&router, &logsql(query)).await.1, "{query}");
    }
}

#[test]
fn query_request_tells_the_node_about_row_counting() {
    let query = NodeQuery {
        plan: QueryPlan::traces_by_id(TenantId::default(), Vec::new()),
        version: 1,
        extent: Extent::for_slots(16, SlotSet::all(16)),
        last_resort: false,
    };
    let memory = Arc::new(QueryMemoryPool::new(1 << 20, 1 << 20, 1, "--flag", None));
    let caller_context = QueryContext::unlimited();
    let on_node = |context: &QueryContext| {
        let request = messages::query_to_proto(&query, WireSchema::V5, context).unwrap();
        messages::query_from_proto(&request, &memory).unwrap().2
    };
    assert!(!on_node(&caller_context).counts_rows());
    let counting = caller_context.with_hints(PlanHints {
        counts_rows: true,
        ..PlanHints::default()
    });
    assert!(on_node(&counting).counts_rows());
}
