//! Estimates of a thousand thinned days against their truth. The sample does not depend on time, so each day is a minute here.

use super::{SECOND, encoded, estimate, midnight, router, service, store_of};
use crate::engine;
use axum::Router;
use common::ids::{SpanId, TraceId};
use common::span::weight::is_in_sample;
use common::span::{Resource, Span, StatusCode};
use common::time::UnixNanos;
use serde_json::Value;
use std::sync::Arc;
use tests::contract_suite::Random;

const DAYS: u64 = 1_000;
const TRACES: u64 = 3_000;
const ONE_IN: u32 = 20;
const SERVICES: [&str; 3] = ["front", "cart", "db"];

/// What a service had on a day.
#[derive(Clone, Copy, Default)]
struct Truth {
    spans: u64,
    failed: u64,
    /// Of the estimate, as those can tell who see only what is kept
    variance: f64,
}

/// Adds the failed traces of a day to `kept`, and a sample of the others.
fn thinned_day(day: u64, start: UnixNanos, services: &[Arc<Resource>; 3], kept: &mut Vec<Span>) -> [Truth; 3] {
    let (mut random, mut truths) = (Random::new(day), [Truth::default(); 3]);
    for number in 1..=TRACES {
        // Ids are counted up, random, or those that an SDK has sampled by their last bits.
        let bits = u128::from(random.bits());
        let id = [u128::from(day << 32 | number), bits << 64 | bits, bits << 56][day as usize % 3];
        let (trace_id, has_failed) = (TraceId(id.to_be_bytes()), random.below(200) == 0);
        let is_sampled = !has_failed && is_in_sample(&trace_id, ONE_IN);
        let counts = [1, u64::from(random.chance(60)), random.below(3)];
        for (place, (truth, spans)) in truths.iter_mut().zip(counts).enumerate() {
            truth.spans += spans;
            let made = (1..=spans).map(|number| Span {
                trace_id,
                span_id: SpanId((10 * place as u64 + number).to_be_bytes()),
                name: "get".into(),
                start,
                end: UnixNanos(start.0 + SECOND),
                resource: services[place].clone(),
                ..Span::default()
            });
            if has_failed {
                truth.failed += spans;
                let status_code = StatusCode::ERROR;
                kept.extend(made.map(|span| Span { status_code, ..span }));
            } else if is_sampled {
                truth.variance += f64::from(ONE_IN * (ONE_IN - 1)) * (spans * spans) as f64;
                kept.extend(made.map(|mut span| {
                    span.set_weight(ONE_IN);
                    span
                }));
            }
        }
    }
    truths
}

fn numbers<'v>(values: impl IntoIterator<Item = &'v Value>) -> Vec<f64> {
    let number = |of: &Value| of.as_str().map_or(of.as_f64(), |text| text.parse().ok());
    values.into_iter().map(|of| number(of).unwrap_or_default()).collect()
}

/// A service's failed spans by day, and its spans by day in each language.
async fn answers(router: &Router, start: u64, service: &str) -> (Vec<f64>, [(&'static str, Vec<f64>); 3]) {
    let end = start + 60 * DAYS;
    let query = format!(
        "\"resource_attr:service.name\":={service} | stats by (_time:1m) count() spans, count() if (status_code:=2) failed | sort by (_time)"
    );
    let rows = estimate(router, &format!("/select/logsql/query?query={}", encoded(&query))).await;
    let query = encoded(&format!("{{ resource.service.name = `{service}` }} | rate()"));
    let path = format!("/select/tempo/api/metrics/query_range?start={start}&end={end}&step=60&exemplars=0&q={query}");
    let samples = estimate(router, &path).await[0]["series"][0]["samples"].clone();
    let query = encoded(&format!(
        "sum(rate(traces_spanmetrics_calls_total{{service=`{service}`}}[1m]))"
    ));
    let path = format!("/select/prometheus/api/v1/query_range?start={start}&end={end}&step=60&query={query}");
    let points = estimate(router, &path).await[0]["data"]["result"][0]["values"].clone();
    // Languages differ in the empty steps that they give at the ends.
    let per_day = |rates: Vec<f64>| Vec::from_iter(rates.iter().filter(|rate| **rate > 0.0).map(|rate| rate * 60.0));
    let of_traceql = numbers(samples.as_array().unwrap().iter().map(|sample| &sample["value"]));
    let of_promql = numbers(points.as_array().unwrap().iter().map(|point| &point[1]));
    let spans = [
        ("LogsQL's count", numbers(rows.iter().map(|row| &row["spans"]))),
        ("TraceQL's rate", per_day(of_traceql)),
        ("PromQL's rate", per_day(of_promql)),
    ];
    (numbers(rows.iter().map(|row| &row["failed"])), spans)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn over_a_thousand_days_counts_and_rates_are_unbiased_and_errors_exact() {
    let (start, services, mut kept) = (midnight() / SECOND, SERVICES.map(service), Vec::new());
    let day = |day| thinned_day(day, UnixNanos((start + 60 * day + 30) * SECOND), &services, &mut kept);
    let days: Vec<[Truth; 3]> = (0..DAYS).map(day).collect();
    let directory = tempfile::tempdir().unwrap();
    let router = router(store_of(&engine(directory.path(), &[])), &kept).await;
    for (place, service) in SERVICES.into_iter().enumerate() {
        let truths = || days.iter().map(|day| day[place]);
        let (failed, estimates) = answers(&router, start, service).await;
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
            let (within, bias) = (within.count(), error / f64::sqrt(variance));
            eprintln!(
                "{service}, {language}: {within} days in the 95 % interval; together {bias:.2} standard deviations off"
            );
            assert!((930..=970).contains(&within) && bias.abs() < 3.0);
        }
    }
}
