//! Compares the estimates for a thousand downsampled days with the true values. Sampling does not depend on time, so
//! each day is compressed to one minute here.

use super::{SECOND, get_estimate, midnight, router, service, suite_store, url_encode};
use crate::open_engine;
use axum::Router;
use common_model::ids::{SpanId, TraceId};
use common_model::span::weight::is_in_sample;
use common_model::span::{Resource, Span, StatusCode};
use common_model::time::UnixNanos;
use serde_json::Value;
use std::sync::Arc;
use tests::contract_suite::Random;

const DAY_COUNT: u64 = 1_000;
const TRACES_PER_DAY: u64 = 3_000;
const SAMPLE_ONE_IN: u32 = 20;
const SERVICES: [&str; 3] = ["front", "cart", "db"];

/// The true counts of one service on one day.
#[derive(Clone, Copy, Default)]
struct GroundTruth {
    spans: u64,
    failed: u64,
    /// The variance of the estimate, computed from the kept spans only.
    variance: f64,
}

/// Adds the failed traces of a day to `kept`, and a sample of the others. Returns the true counts of each service.
fn downsampled_day(
    day: u64,
    start: UnixNanos,
    services: &[Arc<Resource>; 3],
    kept: &mut Vec<Span>,
) -> [GroundTruth; 3] {
    let mut random = Random::new(day);
    let mut truths = [GroundTruth::default(); 3];
    for number in 1..=TRACES_PER_DAY {
        // Ids are sequential, random, or like those that an SDK has sampled by their lowest bits.
        let bits = u128::from(random.next_u64());
        let id = [u128::from(day << 32 | number), bits << 64 | bits, bits << 56][day as usize % 3];
        let trace_id = TraceId(id.to_be_bytes());
        let has_failed = random.below(200) == 0;
        let is_sampled = !has_failed && is_in_sample(&trace_id, SAMPLE_ONE_IN);
        let counts = [1, u64::from(random.chance(60)), random.below(3)];
        for (index, (truth, spans)) in truths.iter_mut().zip(counts).enumerate() {
            truth.spans += spans;
            let generated = (1..=spans).map(|number| Span {
                trace_id,
                span_id: SpanId((10 * index as u64 + number).to_be_bytes()),
                name: "get".into(),
                start,
                end: UnixNanos(start.0 + SECOND),
                resource: services[index].clone(),
                ..Span::default()
            });
            if has_failed {
                truth.failed += spans;
                let status_code = StatusCode::ERROR;
                kept.extend(generated.map(|span| Span { status_code, ..span }));
            } else if is_sampled {
                truth.variance += f64::from(SAMPLE_ONE_IN * (SAMPLE_ONE_IN - 1)) * (spans * spans) as f64;
                kept.extend(generated.map(|mut span| {
                    span.set_weight(SAMPLE_ONE_IN);
                    span
                }));
            }
        }
    }
    truths
}

fn numbers<'v>(values: impl IntoIterator<Item = &'v Value>) -> Vec<f64> {
    let number = |value: &Value| value.as_str().map_or(value.as_f64(), |text| text.parse().ok());
    values
        .into_iter()
        .map(|value| number(value).unwrap_or_default())
        .collect()
}

/// Returns a service's failed spans per day, and its spans per day according to each query language.
async fn query_estimates(router: &Router, start: u64, service: &str) -> (Vec<f64>, [(&'static str, Vec<f64>); 3]) {
    let end = start + 60 * DAY_COUNT;
    let query = format!(
        "\"resource_attr:service.name\":={service} | stats by (_time:1m) count() spans, count() if (status_code:=2) failed | sort by (_time)"
    );
    let rows = get_estimate(router, &format!("/select/logsql/query?query={}", url_encode(&query))).await;
    let query = url_encode(&format!("{{ resource.service.name = `{service}` }} | rate()"));
    let path = format!("/select/tempo/api/metrics/query_range?start={start}&end={end}&step=60&exemplars=0&q={query}");
    let samples = get_estimate(router, &path).await[0]["series"][0]["samples"].clone();
    let query = url_encode(&format!(
        "sum(rate(traces_spanmetrics_calls_total{{service=`{service}`}}[1m]))"
    ));
    let path = format!("/select/prometheus/api/v1/query_range?start={start}&end={end}&step=60&query={query}");
    let points = get_estimate(router, &path).await[0]["data"]["result"][0]["values"].clone();
    // The languages differ in which empty steps they return at both ends.
    let per_day = |rates: Vec<f64>| Vec::from_iter(rates.iter().filter(|rate| **rate > 0.0).map(|rate| rate * 60.0));
    let traceql_rates = numbers(samples.as_array().unwrap().iter().map(|sample| &sample["value"]));
    let promql_rates = numbers(points.as_array().unwrap().iter().map(|point| &point[1]));
    let spans = [
        ("LogsQL's count", numbers(rows.iter().map(|row| &row["spans"]))),
        ("TraceQL's rate", per_day(traceql_rates)),
        ("PromQL's rate", per_day(promql_rates)),
    ];
    (numbers(rows.iter().map(|row| &row["failed"])), spans)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn over_a_thousand_days_counts_and_rates_are_unbiased_and_errors_exact() {
    let start = midnight() / SECOND;
    let services = SERVICES.map(service);
    let mut kept = Vec::new();
    let day = |day| downsampled_day(day, UnixNanos((start + 60 * day + 30) * SECOND), &services, &mut kept);
    let days: Vec<[GroundTruth; 3]> = (0..DAY_COUNT).map(day).collect();
    let directory = tempfile::tempdir().unwrap();
    let router = router(suite_store(&open_engine(directory.path(), &[])), &kept).await;
    for (index, service) in SERVICES.into_iter().enumerate() {
        let truths = || days.iter().map(|day| day[index]);
        let (failed, estimates) = query_estimates(&router, start, service).await;
        assert_eq!(failed, Vec::from_iter(truths().map(|truth| truth.failed as f64)));
        for (language, spans) in estimates {
            assert_eq!(spans.len(), days.len(), "{language}");
            let errors = || {
                truths()
                    .zip(&spans)
                    .map(|(truth, spans)| (spans - truth.spans as f64, truth.variance))
            };
            let within = errors().filter(|(error, variance)| error.abs() <= 1.96 * variance.sqrt());
            let (error, variance) = errors().fold((0.0, 0.0), |all, day| (all.0 + day.0, all.1 + day.1));
            let within = within.count();
            let bias = error / f64::sqrt(variance);
            eprintln!(
                "{service}, {language}: {within} days in the 95 % interval; together {bias:.2} standard deviations off"
            );
            assert!((930..=970).contains(&within) && bias.abs() < 3.0);
        }
    }
}
