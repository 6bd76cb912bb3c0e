//! Tests that all query languages apply the same sampling rules, and warn of the rates that they do not apply.

use super::{SECOND, configured_router, midnight, service, suite_store, url_encode};
use crate::open_engine;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use serde_json::Value;
use tower::ServiceExt as _;
use vtselect::SelectConfig;

/// Returns one trace for each way to record a rate. It has a first span and a child with the same name. The first span
/// is a root, unless the name says that it was called.
fn spans(start: u64) -> Vec<Span> {
    let rate = |key: &str, value: f64| vec![Attribute::new(key, value)];
    let jaeger = vec![
        Attribute::new("sampler.type", "probabilistic"),
        Attribute::new("sampler.param", 0.01),
    ];
    let solarwinds = vec![
        Attribute::new("SampleRate", 10_000i64),
        Attribute::new("SampleSource", 6i64),
    ];
    let traces = [
        ("plain", "", Vec::new(), Vec::new()),
        ("jaeger", "", jaeger, Vec::new()),
        ("solarwinds", "", solarwinds, Vec::new()),
        ("audio", "", Vec::new(), rate("sampleRate", 16_000.0)),
        ("inherited", "ot=th:fffff", Vec::new(), Vec::new()),
        ("forged", "ot=th:fffff;rv:ffffffffffffff", Vec::new(), Vec::new()),
        ("consistent", "ot=th:ff", Vec::new(), Vec::new()),
        ("called_at_own_rate", "ot=th:ff", Vec::new(), Vec::new()),
        ("called_at_other_rate", "ot=th:f", Vec::new(), Vec::new()),
        (
            "resampled",
            "ot=th:0",
            rate("SampleRate", 20.0),
            rate("SampleRate", 20.0),
        ),
        ("root", "", rate("SampleRate", 20.0), Vec::new()),
        ("custom", "", rate("kept", 0.1), rate("kept", 0.1)),
        ("misread", "", rate("kept", 10.0), rate("kept", 10.0)),
        ("unsampled", "", rate("kept", 0.0), rate("kept", 0.0)),
    ];
    let mut spans = Vec::new();
    for (number, (name, trace_state, of_root, of_child)) in (0u128..).zip(traces) {
        let root = Span {
            trace_id: TraceId(((0xff << 48) + number).to_be_bytes()),
            span_id: SpanId([1; 8]),
            parent_span_id: name.starts_with("called").then_some(SpanId([9; 8])),
            name: name.into(),
            trace_state: trace_state.into(),
            start: UnixNanos(start + SECOND),
            end: UnixNanos(start + 2 * SECOND),
            resource: service("shop"),
            attributes: of_root,
            ..Span::default()
        };
        let child = Span {
            span_id: SpanId([2; 8]),
            parent_span_id: Some(root.span_id),
            attributes: of_child,
            ..root.clone()
        };
        spans.extend([root, child]);
    }
    spans
}

/// Returns requests that count the spans with a name, each with the JSON pointer to its result.
fn count_requests(name: &str, start: u64) -> [(String, &'static str); 5] {
    let end = start / SECOND + 600;
    let range = format!("start={}&end={end}", start / SECOND);
    let logsql = |pipes: &str| {
        let query = url_encode(&format!("name:={name} {pipes} | stats count() n"));
        (
            format!("/select/logsql/query?{range}&extrapolate=1&query={query}"),
            "/n",
        )
    };
    let traceql = |condition: &str| {
        let query = url_encode(&format!(
            "{{ name = `{name}` {condition} }} | count_over_time() with(extrapolate=true)"
        ));
        (
            format!("/select/tempo/api/metrics/query?{range}&q={query}"),
            "/series/0/value",
        )
    };
    let promql = url_encode(&format!(
        "sum(increase(traces_spanmetrics_calls_total{{span_name='{name}'}}[1h]))"
    ));
    [
        (
            format!("/select/prometheus/api/v1/query?time={end}&query={promql}"),
            "/data/result/0/value/1",
        ),
        logsql(""),
        // The select node weights these rows itself.
        logsql("| len(name) as letters | filter letters:>0"),
        traceql(""),
        // This condition needs whole traces.
        traceql("&& span:childCount < 5"),
    ]
}

/// Checks the count for each name, and a part of its warning.
async fn check(config: SelectConfig, expected: &[(&str, u32, Option<&str>)]) {
    let start = midnight();
    let directory = tempfile::tempdir().unwrap();
    let engine = open_engine(directory.path(), &[]);
    let router = configured_router(&config, suite_store(&engine), &spans(start)).await;
    for (name, count, part) in expected {
        for (path, pointer) in count_requests(name, start) {
            let request = Request::get(&path).body(Body::empty()).unwrap();
            let (head, body) = router.clone().oneshot(request).await.unwrap().into_parts();
            let body = String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap();
            assert_eq!(head.status, 200, "{path}: {body}");
            let response: Value = serde_json::from_str(&body).unwrap();
            let found = response
                .pointer(pointer)
                .and_then(|value| value.as_f64().or_else(|| value.as_str()?.parse().ok()));
            assert_eq!(found, Some(f64::from(*count)), "{path}: {body}");

            let warning = head
                .headers
                .get("x-sampling-warning")
                .map(|value| value.to_str().unwrap());
            assert_eq!(warning.is_some(), part.is_some(), "{path}: {warning:?}");
            if let Some((warning, part)) = warning.zip(*part) {
                assert!(warning.contains(part), "{path}: {warning}");
                assert!(path.contains("/logsql/") || body.contains(warning), "{path}: {body}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doubtful_rates_cause_a_warning_by_default() {
    let expected = [
        ("plain", 2, None),
        ("jaeger", 2, Some("(jaeger)")),
        ("solarwinds", 2, Some("SolarWinds")),
        ("audio", 2, Some("(one-in:sampleRate)")),
        ("inherited", 2, Some("randomness")),
        ("forged", 2, Some("--search.maxSamplingWeight")),
        ("consistent", 512, None),
        ("called_at_own_rate", 512, None),
        ("called_at_other_rate", 2, Some("no root span")),
        ("resampled", 40, None),
        ("root", 21, Some("only root spans")),
    ];
    check(SelectConfig::default(), &expected).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_flags_choose_the_sources_and_the_largest_weight() {
    let sources = ["probability:kept", "tracestate", "ignore:one-in:sampleRate"];
    let config = SelectConfig {
        search_sampling_sources: sources.map(|source| source.parse().unwrap()).into(),
        search_max_sampling_weight: 10,
        ..SelectConfig::default()
    };
    let expected = [
        ("custom", 20, None),
        ("misread", 2, Some("invalid for its source")),
        ("unsampled", 2, None),
        ("audio", 2, None),
        ("consistent", 2, Some("--search.maxSamplingWeight")),
        ("resampled", 2, Some("(one-in:SampleRate)")),
    ];
    check(config, &expected).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unchecked_thresholds_need_no_root_span() {
    let config = SelectConfig {
        search_sampling_sources: vec!["tracestate-unchecked".parse().unwrap()],
        ..SelectConfig::default()
    };
    check(config, &[("called_at_other_rate", 32, None)]).await;
}
