//! Tests spans that their senders sampled. Span metrics count them by their sampling rate, and query languages do so
//! only on request.

use super::{
    SECOND, comparable, configured_router, get, get_estimate, midnight, request_paths, router, service, spans,
    suite_store, url_encode,
};
use crate::open_engine;
use axum::Extension;
use common_memory_store::MemoryStore;
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::weight::WEIGHT_KEY;
use common_model::span::{Span, SpanKind};
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_model::value::Attribute;
use common_server::tenancy::QueryScope;
use std::sync::Arc;
use tests::contract_suite::{FlushMode, Random, StoreHarness, StoreUnderTest};
use vtselect::SelectConfig;

fn memory_store() -> StoreUnderTest {
    let memory = Arc::new(MemoryStore::new());
    StoreUnderTest::new(memory.clone(), memory)
}

/// Replaces a weight of 3 with a sampling threshold, and a weight of 20 with a `SampleRate` of 10 and a weight of 2.
fn as_sampled(mut span: Span) -> Span {
    match span.weight() {
        3 => {
            span.attributes.retain(|attribute| &*attribute.key != WEIGHT_KEY);
            span.trace_state = "ot=th:aaab".into();
        }
        20 => {
            span.set_weight(2);
            span.attributes.push(Attribute::new("SampleRate", 10i64));
        }
        _ => {}
    }
    span
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sampled_trace_gives_the_same_results_as_its_copies() {
    let noon = midnight() + NANOS_PER_DAY / 2;
    let [kept, all] = spans(noon);
    let kept: Vec<Span> = kept.into_iter().map(as_sampled).collect();
    let directory = tempfile::tempdir().unwrap();
    let engine = open_engine(directory.path(), &[]);
    let sampled = router(suite_store(&engine), &kept).await;
    let full = router(memory_store(), &all).await;
    // TraceQL has its own hint, lists of fields show the sampling attributes, and groups by trace are not supported.
    let is_compared = |path: &String| {
        let excluded = ["/tempo/", "field_names", "facets", "trace_id"];
        excluded.iter().all(|part| !path.contains(part))
    };
    let mut mismatches = Vec::new();
    for mut path in request_paths(noon / SECOND).into_iter().filter(is_compared) {
        if path.contains("/logsql/") && !path.contains("/logsql/calls") {
            path.push_str("&extrapolate=1");
        }
        let found = comparable(&get_estimate(&sampled, &path).await.into());
        let (expected, is_marked) = get(&full, &path).await;
        let expected = comparable(&expected.into());
        if found != expected || is_marked {
            mismatches.push(format!("{path}\n{found}\n{expected}"));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn span_metrics_count_what_a_sample_represents_unless_the_flag_is_set() {
    let start = midnight();
    let span = |number: u64| Span {
        trace_id: TraceId(u128::from(number).to_be_bytes()),
        span_id: SpanId([1; 8]),
        trace_state: "ot=th:c".into(),
        start: UnixNanos(start + number * SECOND),
        end: UnixNanos(start + number * SECOND + SECOND / 100),
        resource: service("shop"),
        ..Span::default()
    };
    let spans: Vec<Span> = (1..=25).map(span).collect();
    let range = format!("start={}&end={}", start / SECOND, start / SECOND + 600);
    for (search_ignore_sampling, factor) in [(false, 4.0), (true, 1.0)] {
        let config = SelectConfig {
            search_ignore_sampling,
            ..SelectConfig::default()
        };
        let router = configured_router(&config, memory_store(), &spans).await;
        for (metric, stored) in [
            ("traces_span_metrics_calls_total", 25.0),
            ("traces_spanmetrics_calls_total", 25.0),
            ("traces_spanmetrics_latency_sum", 0.25),
        ] {
            let query = url_encode(&format!("sum(increase({metric}[1h]))"));
            let path = format!(
                "/select/prometheus/api/v1/query?time={}&query={query}",
                start / SECOND + 600
            );
            let (lines, is_marked) = get(&router, &path).await;
            let value: f64 = lines[0]["data"]["result"][0]["value"][1]
                .as_str()
                .unwrap()
                .parse()
                .unwrap();
            assert!((value - stored * factor).abs() < 1e-9, "{metric}: {value}");
            let warnings = lines[0]["warnings"].to_string();
            assert_eq!(
                [is_marked, warnings.contains("were sampled")],
                [!search_ignore_sampling; 2]
            );
            assert!(!warnings.contains("downsampled"), "{warnings}");
        }

        let count = format!(
            "/select/logsql/query?{range}&query={}",
            url_encode("* | stats count() n")
        );
        let (lines, is_marked) = get(&router, &count).await;
        assert_eq!((lines[0]["n"].as_str(), is_marked), (Some("25"), false));
        let (lines, _) = get(&router, &format!("{count}&extrapolate=1")).await;
        assert_eq!(lines[0]["n"], (25.0 * factor).to_string());

        for (hint, expected) in [("", 25.0), (" with(extrapolate=true)", 100.0)] {
            let query = url_encode(&format!("{{ }} | count_over_time(){hint}"));
            let (lines, _) = get(&router, &format!("/select/tempo/api/metrics/query?{range}&q={query}")).await;
            assert_eq!(lines[0]["series"][0]["value"].as_f64(), Some(expected), "{lines:?}");
        }
    }
}

/// Returns the spans of a request in which `shop` calls `cart`, starting with the root. They end 1 ms after `start`.
fn request(number: u64, trace_state: &str, start: u64) -> [Span; 3] {
    let span = |id: u8, service_name: &str, kind| Span {
        // Consistent with every threshold.
        trace_id: TraceId((u128::from(number) << 64 | u128::from(u64::MAX)).to_be_bytes()),
        span_id: SpanId([id; 8]),
        parent_span_id: (id > 1).then(|| SpanId([id - 1; 8])),
        trace_state: trace_state.into(),
        kind,
        start: UnixNanos(start),
        end: UnixNanos(start + SECOND / 1_000),
        resource: service(service_name),
        ..Span::default()
    };
    [
        span(1, "shop", SpanKind::SERVER),
        span(2, "shop", SpanKind::CLIENT),
        span(3, "cart", SpanKind::SERVER),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_root_spans_of_one_tenant_confirm_no_weight_of_another() {
    let noon = midnight() + NANOS_PER_DAY / 2;
    let memory = Arc::new(MemoryStore::new());
    let store = || StoreUnderTest::new(memory.clone(), memory.clone());
    let other = TenantId::new(7, 0);
    let harness = StoreHarness::new(store(), FlushMode::Head);
    harness
        .write_as(other, &request(1, "ot=th:c", noon + SECOND)[1..])
        .await;
    let scope = QueryScope {
        other_tenants: vec![other],
        ..QueryScope::default()
    };
    let router = router(store(), &request(2, "ot=th:c", noon + SECOND)).await;
    let router = router.layer(Extension(scope));
    for selector in [
        "traces_spanmetrics_calls_total{service='cart'}",
        "traces_service_graph_request_total{client='shop',server='cart'}",
    ] {
        let query = url_encode(&format!("sum(increase({selector}[1h]))"));
        let time = noon / SECOND + 600;
        let path = format!("/select/prometheus/api/v1/query?time={time}&query={query}");
        let (lines, _) = get(&router, &path).await;
        assert_eq!(lines[0]["data"]["result"][0]["value"][1], "5", "{selector}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_weight_applies_once_a_root_span_has_it() {
    const RATES: [(&str, u32); 5] = [
        ("", 1),
        ("ot=th:8", 2),
        ("ot=th:c", 4),
        ("ot=th:ff;rv:ffffffffffffff", 256),
        ("ot=th:fff8", 8_192),
    ];
    let noon = midnight() + NANOS_PER_DAY / 2;
    let mut random = Random::new(1);
    let mut roots = Vec::new();
    let mut children = Vec::new();
    let mut weights = Vec::new();
    for number in 0..20 {
        let (trace_state, weight) = RATES[number as usize % RATES.len()];
        let [root, client, server] = request(number + 1, trace_state, noon + SECOND + random.below(300 * SECOND));
        roots.push(root);
        children.extend([client, server]);
        weights.push(weight);
    }
    let directory = tempfile::tempdir().unwrap();
    let engine = open_engine(directory.path(), &[]);
    let memory = Arc::new(MemoryStore::new());
    let mut batch = children;
    // The roots of the rates arrive one by one.
    for (arrived, next_root) in roots.into_iter().enumerate().take(RATES.len() + 1) {
        let confirmed = &weights[..arrived];
        let applied = |weight: &u32| if confirmed.contains(weight) { *weight } else { 1 };
        let expected: u32 = weights.iter().map(applied).sum();
        for store in [
            suite_store(&engine),
            StoreUnderTest::new(memory.clone(), memory.clone()),
        ] {
            let router = router(store, &batch).await;
            for selector in [
                "traces_spanmetrics_calls_total{service='cart'}",
                "traces_service_graph_request_total{client='shop',server='cart'}",
            ] {
                let query = url_encode(&format!("sum(increase({selector}[1h]))"));
                let time = noon / SECOND + 600;
                let path = format!("/select/prometheus/api/v1/query?time={time}&query={query}");
                let (lines, _) = get(&router, &path).await;
                let found = &lines[0]["data"]["result"][0]["value"][1];
                assert_eq!(*found, expected.to_string(), "{selector} with {arrived} roots");
                let has_warning = lines[0]["warnings"].to_string().contains("no root span");
                assert_eq!(has_warning, arrived < RATES.len(), "{selector} with {arrived} roots");
            }
        }
        batch = vec![next_root];
    }
}
