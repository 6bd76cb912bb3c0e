//! Events in comparisons of spans and of traces.

use super::with_reader;
use crate::event_comparison::EVENT_NAME;
use crate::reader::longer_than;
use crate::testing::simulation::{END, MINUTE, last_hour, timestamp_at};
use crate::{span_differences, trace_differences};
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Span, SpanEvent};
use common_plan::query::SpanFilter;

const SLOW_NANOS: u64 = 500_000_000;

/// Returns 100 requests with one query each. The first 40 are slow.
fn requests(events: impl Fn(u8, bool) -> Vec<String>) -> Vec<Span> {
    let request = |number: u8| {
        let is_slow = number <= 40;
        let root = Span {
            trace_id: TraceId([number; 16]),
            span_id: SpanId([1; 8]),
            name: "request".into(),
            start: timestamp_at(END - MINUTE),
            end: timestamp_at(END - MINUTE + if is_slow { 900.0 } else { 100.0 }),
            ..Span::default()
        };
        let event = |name: String| SpanEvent {
            name: name.into(),
            ..SpanEvent::default()
        };
        let query = Span {
            span_id: SpanId([2; 8]),
            parent_span_id: Some(root.span_id),
            name: "query".into(),
            events: events(number, is_slow).into_iter().map(event).collect(),
            ..root.clone()
        };
        [root, query]
    };
    (1..=100).flat_map(request).collect()
}

fn lock_events(number: u8, is_slow: bool) -> Vec<String> {
    let mut events = vec!["connected".to_owned()];
    if is_slow {
        events.extend([format!("waiting behind {number} others"), "exception".to_owned()]);
    }
    events
}

fn differing_events(spans: &[Span]) -> Vec<(String, f64, f64)> {
    let slow = longer_than(SLOW_NANOS);
    let found = with_reader(spans, |reader| span_differences(reader, last_hour(), &slow));
    let fields = found.fields.into_iter().filter(|(column, _)| *column == EVENT_NAME);
    fields
        .flat_map(|(_, values)| values)
        .map(|entry| (entry.value.to_text(), entry.selected.hits, entry.rest.hits))
        .collect()
}

#[test]
fn later_event_with_varying_numbers_distinguishes_slow_spans() {
    let expected = ("waiting behind <N> others".to_owned(), 40.0, 0.0);
    assert_eq!(differing_events(&requests(lock_events)), [expected]);
}

#[test]
fn event_keeps_the_number_that_makes_the_difference() {
    let spans = requests(|_, is_slow| vec![format!("status {}", if is_slow { 503 } else { 200 })]);
    assert_eq!(differing_events(&spans), [("status 503".to_owned(), 40.0, 0.0)]);
}

#[test]
fn event_of_another_span_distinguishes_slow_traces() {
    let slow = SpanFilter::without_parent().and(longer_than(SLOW_NANOS));
    let found = with_reader(&requests(lock_events), |reader| {
        trace_differences(reader, last_hour(), &slow)
    });
    let values = Vec::from_iter(found.values.iter().map(|found| found.value.value.to_text()));
    assert_eq!(values, ["waiting behind <N> others"]);
}
