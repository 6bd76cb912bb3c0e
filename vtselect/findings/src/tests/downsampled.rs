//! Tests of the analyses on downsampled data, where spans have weights.

use super::{delay, last_hour, simulate_fault, with_reader};
use crate::reader::longer_than;
use crate::testing::simulation::{END, MINUTE, OperationRole, SimulatedSystem, SpanFault, timestamp_at};
use crate::{DetectionDepth, detect_anomalies, span_differences};
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::span::weight::is_in_sample;
use common_model::value::Attribute;
use std::time::Duration;

/// Keeps one in four of the traces that begin in the last half hour, and all earlier ones.
fn downsample(mut spans: Vec<Span>) -> Vec<Span> {
    let earlier = spans
        .iter()
        .filter(|span| span.start < timestamp_at(END - 30.0 * MINUTE));
    let unsampled: hashbrown::HashSet<TraceId> = earlier.map(|span| span.trace_id).collect();
    spans.retain(|span| unsampled.contains(&span.trace_id) || is_in_sample(&span.trace_id, 4));
    let sampled = spans.iter_mut().filter(|span| !unsampled.contains(&span.trace_id));
    sampled.for_each(|span| span.set_weight(4));
    spans
}

#[test]
fn downsampling_is_not_an_anomaly_and_incidents_are_still_detected() {
    let world = SimulatedSystem::new(1);
    let find = |fault: SpanFault| {
        let spans = downsample(simulate_fault(&world, OperationRole::Pool, (20.0, 0.0), |_, _| fault));
        with_reader(&spans, |reader| {
            detect_anomalies(reader, last_hour(), DetectionDepth::Full)
        })
        .findings
    };
    assert_eq!(find(SpanFault::default()), []);
    let found = find(delay(700.0));
    let first = found.first().map(|found| &found.operation);
    assert_eq!(first, Some(world.operations(OperationRole::Pool)[0]), "{found:?}");
}

#[test]
fn few_heavily_weighted_spans_are_not_a_baseline() {
    // Two spans per minute. A quarter are slow, but none of the first twelve. That can be chance, unless each span
    // really occurred twenty times.
    let findings = |copies: u64, weight: u32| {
        let span = |(number, copy): (u64, u64)| {
            let start = timestamp_at(1_000.0 + number as f64 * MINUTE / 2.0);
            let millis = if number >= 12 && number.is_multiple_of(4) {
                200
            } else {
                10
            };
            let mut span = Span {
                trace_id: TraceId(u128::from((number + 1) << 8 | copy).to_be_bytes()),
                span_id: SpanId([1; 8]),
                name: "get".into(),
                start,
                end: start.saturating_add(Duration::from_millis(millis)),
                ..Span::default()
            };
            span.set_weight(weight);
            span
        };
        let all = (0..180).flat_map(|number| (0..copies).map(move |copy| (number, copy)));
        let spans: Vec<Span> = all.map(span).collect();
        let found = with_reader(&spans, |reader| {
            detect_anomalies(reader, last_hour(), DetectionDepth::Quick)
        });
        found.findings.len()
    };
    assert_eq!([findings(1, 20), findings(20, 1)], [0, 1]);
}

#[test]
fn weighted_span_counts_as_one_observation() {
    // Half of all spans are in one region, including all slow ones.
    let differing = |slow: u64| {
        let span = |number: u64| {
            let start = timestamp_at(END - MINUTE);
            let is_slow = number < slow;
            let mut span = Span {
                trace_id: TraceId(u128::from(number + 1).to_be_bytes()),
                span_id: SpanId([1; 8]),
                start,
                end: start.saturating_add(Duration::from_secs(is_slow.into())),
                attributes: vec![Attribute::new("in_north", is_slow || number.is_multiple_of(2))],
                ..Span::default()
            };
            span.set_weight(20);
            span
        };
        let spans: Vec<Span> = (0..100).map(span).collect();
        with_reader(&spans, |reader| span_differences(reader, last_hour(), &longer_than(1)))
            .fields
            .len()
    };
    assert_eq!([differing(2), differing(20)], [0, 1]);
}
