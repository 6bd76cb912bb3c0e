//! Findings where spans stand for others.

use super::world::{END, Harm, MINUTE, Role, World, moment};
use super::{day, held, last_hour, with_reader};
use crate::findings::reader::longer_than;
use crate::findings::{Depth, span_differences, standing_out};
use common::ids::{SpanId, TraceId};
use common::span::Span;
use common::span::weight::is_in_sample;
use common::value::Attribute;
use std::time::Duration;

/// One in four of the traces that begin in the last half hour, and all earlier ones.
fn thinned(mut spans: Vec<Span>) -> Vec<Span> {
    let earlier = spans.iter().filter(|span| span.start < moment(END - 30.0 * MINUTE));
    let whole: hashbrown::HashSet<TraceId> = earlier.map(|span| span.trace_id).collect();
    spans.retain(|span| whole.contains(&span.trace_id) || is_in_sample(&span.trace_id, 4));
    let sampled = spans.iter_mut().filter(|span| !whole.contains(&span.trace_id));
    sampled.for_each(|span| span.set_weight(4));
    spans
}

#[test]
fn thinning_does_not_stand_out_and_an_incident_still_does() {
    let world = World::new(1);
    let find = |harm: Harm| {
        let spans = thinned(day(&world, Role::Pool, (20.0, 0.0), |_, _| harm));
        with_reader(&spans, |reader| standing_out(reader, last_hour(), Depth::Full)).findings
    };
    assert_eq!(find(Harm::default()), []);
    let found = find(held(700.0));
    let first = found.first().map(|found| &found.operation);
    assert_eq!(first, Some(world.operations(Role::Pool)[0]), "{found:?}");
}

#[test]
fn a_few_spans_that_stand_for_many_do_not_tell_what_is_usual() {
    // Two spans a minute. A quarter are slow, but none of the first twelve: that is chance, unless there were twenty of each.
    let findings = |copies: u64, weight: u32| {
        let span = |(number, copy): (u64, u64)| {
            let start = moment(1_000.0 + number as f64 * MINUTE / 2.0);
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
        let found = with_reader(&spans, |reader| standing_out(reader, last_hour(), Depth::First));
        found.findings.len()
    };
    assert_eq!([findings(1, 20), findings(20, 1)], [0, 1]);
}

#[test]
fn a_span_that_stands_for_many_is_one_witness() {
    // Half of all spans are of one region, and so are the slow ones.
    let differing = |slow: u64| {
        let span = |number: u64| {
            let (start, is_slow) = (moment(END - MINUTE), number < slow);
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
