//! Tests of stopped consumers, services that stop exporting, and tenants without spans.

use super::with_reader;
use crate::testing::simulation::{END, MINUTE, SimulationRng, timestamp_at};
use crate::{AnalysisReader, AnomalyFinding, AnomalySymptom, DetectionDepth, detect_anomalies};
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Resource, Span, SpanKind, SpanLink, StatusCode};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::Attribute;
use common_plan::query::{Column, SpanFilter};
use std::sync::Arc;
use std::time::Duration;

const SECOND: f64 = 1_000.0;

pub(super) fn ago(minutes: f64) -> UnixNanos {
    timestamp_at(END - minutes * MINUTE)
}

fn resource(service: &str) -> Arc<Resource> {
    Arc::new(Resource {
        attributes: vec![Attribute::new("service.name", service)],
        ..Resource::default()
    })
}

/// Returns 25 minutes of traces at 0.6 per second. In each, `web` calls `orders`, which sends a message to the
/// consumer groups `mailer` and `audit`.
pub(super) fn shop() -> Vec<Span> {
    let steps = [
        ("web", "call", SpanKind::CLIENT, None, ("server.address", "orders")),
        ("orders", "order", SpanKind::SERVER, Some(0), ("tier", "free")),
        (
            "orders",
            "send",
            SpanKind::PRODUCER,
            Some(1),
            ("messaging.destination.name", "receipts"),
        ),
        ("mailer", "mail", SpanKind::CONSUMER, Some(2), ("tier", "free")),
        ("audit", "record", SpanKind::CONSUMER, Some(2), ("tier", "free")),
    ];
    let mut random = SimulationRng(1);
    let mut spans = Vec::new();
    let mut time = END - 25.0 * MINUTE;
    while time < END {
        let first = spans.len() as u64 + 1;
        let span_id = |index: u64| SpanId((first + index).to_be_bytes());
        for (index, (service, name, kind, parent, (key, value))) in (0..).zip(steps) {
            spans.push(Span {
                trace_id: TraceId(u128::from(first).to_be_bytes()),
                span_id: span_id(index),
                parent_span_id: parent.map(span_id),
                name: name.into(),
                kind,
                start: timestamp_at(time + index as f64),
                end: timestamp_at(time + 20.0 - index as f64),
                attributes: vec![Attribute::new(key, value)],
                resource: resource(service),
                ..Span::default()
            });
        }
        time -= random.between(0.0, 1.0).ln() * SECOND / 0.6;
    }
    spans
}

fn is_in(span: &Span, service: &str) -> bool {
    span.service_name() == service
}

pub(super) fn stop(spans: &mut Vec<Span>, service: &str, since: UnixNanos) {
    spans.retain(|span| !is_in(span, service) || span.start < since);
}

pub(super) fn change(spans: &mut [Span], service: &str, since: UnixNanos, edit: impl Fn(&mut Span)) {
    let changed = spans
        .iter_mut()
        .filter(|span| is_in(span, service) && span.start >= since);
    changed.for_each(edit);
}

/// Makes `mailer` consume in traces of its own, which link to the messages.
fn use_links(spans: &mut [Span]) {
    change(spans, "mailer", UnixNanos(0), |span| {
        span.links = vec![SpanLink {
            trace_id: span.trace_id,
            span_id: span.parent_span_id.take().unwrap(),
            ..SpanLink::default()
        }];
        span.trace_id.0[0] = 1;
    });
}

fn silences_at(spans: &[Span], end: UnixNanos, filter: SpanFilter) -> Vec<AnomalyFinding> {
    let range = TimeRange::new(end.saturating_sub(Duration::from_secs(3600)), end);
    let arrived: Vec<Span> = spans.iter().filter(|span| span.end <= end).cloned().collect();
    let report = with_reader(&arrived, |reader| {
        detect_anomalies(&AnalysisReader { filter, ..*reader }, range, DetectionDepth::Quick)
    });
    let symptoms = [
        AnomalySymptom::Unconsumed,
        AnomalySymptom::Unreported,
        AnomalySymptom::NoSpans,
    ];
    let findings = report.findings.into_iter();
    let with_evidence = findings.flat_map(|finding| [finding.evidence.clone(), vec![finding]].concat());
    with_evidence
        .filter(|found| symptoms.contains(&found.symptom))
        .collect()
}

fn silences(spans: &[Span]) -> Vec<AnomalyFinding> {
    silences_at(spans, ago(0.0), SpanFilter::All)
}

#[track_caller]
fn assert_one<'f>(found: &'f [AnomalyFinding], symptom: AnomalySymptom, suspect: &str) -> &'f AnomalyFinding {
    let summary = Vec::from_iter(found.iter().map(|found| (found.symptom, &*found.suspect)));
    assert_eq!(summary, [(symptom, suspect)]);
    &found[0]
}

#[test]
fn dead_consumer_group_is_found_within_two_minutes_of_any_onset() {
    for has_links in [false, true] {
        for onset in [3.0, 3.2, 3.4, 3.6, 3.8] {
            let mut spans = shop();
            if has_links {
                use_links(&mut spans);
            }
            stop(&mut spans, "mailer", ago(onset));
            let last = spans.iter().rfind(|span| is_in(span, "mailer")).unwrap();
            let found = silences_at(&spans, ago(onset - 2.0), SpanFilter::All);
            let found = assert_one(&found, AnomalySymptom::Unconsumed, "mailer");
            assert_eq!((found.since, found.current, found.baseline), (last.start, 1.0, 0.0));
            assert_eq!(found.peer.as_deref(), Some("receipts"));
            assert_eq!(found.impacted_callers[0].name.as_deref(), Some("send"));
            assert!((40.0..110.0).contains(&found.affected.hits), "{found:?}");
        }
    }
}

#[test]
fn worker_that_is_alive_but_does_not_consume_is_found() {
    let mut spans = shop();
    change(&mut spans, "mailer", ago(4.0), |span| {
        span.kind = SpanKind::CLIENT;
        span.parent_span_id = None;
    });
    assert_one(&silences(&spans), AnomalySymptom::Unconsumed, "mailer");
}

#[test]
fn batch_consumer_is_silent_only_beyond_its_ordinary_pause() {
    let in_batches = |period_minutes: u64| {
        let mut spans = shop();
        use_links(&mut spans);
        let period = period_minutes * 60_000_000_000;
        change(&mut spans, "mailer", UnixNanos(0), |span| {
            span.start = UnixNanos(span.start.0.next_multiple_of(period));
            span.end = span.start.saturating_add(Duration::from_millis(10));
        });
        spans
    };
    let spans = in_batches(4);
    for minutes in [0.0, 1.0, 2.0, 3.0] {
        assert_eq!(silences_at(&spans, ago(minutes), SpanFilter::All), []);
    }
    let mut spans = in_batches(2);
    stop(&mut spans, "mailer", ago(6.0));
    assert_one(&silences(&spans), AnomalySymptom::Unconsumed, "mailer");
}

#[test]
fn job_that_has_finished_is_not_silent() {
    let mut spans = shop();
    spans.retain(|span| !is_in(span, "mailer") || (ago(14.0)..ago(4.0)).contains(&span.start));
    assert_eq!(silences(&spans), []);
}

#[test]
fn long_spans_and_a_slow_clock_are_not_silence() {
    let shift = Duration::from_secs(180);
    let mut spans = shop();
    change(&mut spans, "mailer", UnixNanos(0), |span| {
        span.end = span.end.saturating_add(shift);
    });
    change(&mut spans, "orders", UnixNanos(0), |span| {
        span.start = span.start.saturating_sub(shift);
        span.end = span.end.saturating_sub(shift);
    });
    assert_eq!(silences(&spans), []);
}

#[test]
fn service_that_stops_exporting_is_found_unless_its_calls_fail() {
    for onset in [3.0, 3.3, 3.6] {
        let mut spans = shop();
        stop(&mut spans, "orders", ago(onset));
        let found = silences(&spans);
        let found = assert_one(&found, AnomalySymptom::Unreported, "orders");
        assert_eq!(&*found.impacted_callers[0].service, "web");
        change(&mut spans, "web", ago(onset), |span| {
            span.status_code = StatusCode::ERROR
        });
        assert_eq!(silences(&spans), []);
    }
}

#[test]
fn renamed_services_and_spans_are_not_silent() {
    for service in ["orders", "mailer"] {
        let mut spans = shop();
        change(&mut spans, service, ago(4.0), |span| span.resource = resource("new"));
        assert_eq!(silences(&spans), []);
        let mut spans = shop();
        use_links(&mut spans);
        change(&mut spans, service, ago(4.0), |span| span.name = "new".into());
        assert_eq!(silences(&spans), []);
    }
}

#[test]
fn traffic_that_stops_or_shrinks_upstream_is_not_silence() {
    let mut spans = shop();
    for service in ["orders", "mailer", "audit"] {
        stop(&mut spans, service, ago(4.0));
    }
    change(&mut spans, "web", ago(4.0), |span| {
        span.attributes = vec![Attribute::new("server.address", "partner")];
    });
    assert_eq!(silences(&spans), []);

    let mut spans = shop();
    spans.retain(|span| span.start < ago(4.0) || u128::from_be_bytes(span.trace_id.0).is_multiple_of(97));
    assert_eq!(silences(&spans), []);
}

#[test]
fn filter_selects_silent_operations_but_does_not_make_them_silent() {
    let mut spans = shop();
    change(&mut spans, "mailer", ago(4.0), |span| span.attributes.clear());
    let free_tier = SpanFilter::text_equals(Column::span("tier"), "free");
    assert_eq!(silences_at(&spans, ago(0.0), free_tier), []);

    stop(&mut spans, "mailer", ago(8.0));
    let in_service = |service| silences_at(&spans, ago(0.0), SpanFilter::text_equals(Column::service(), service));
    assert_one(&in_service("mailer"), AnomalySymptom::Unconsumed, "mailer");
    assert_eq!(in_service("audit"), []);
}

#[test]
fn tenant_without_spans_is_reported_for_a_day() {
    let spans = shop();
    let last = spans.iter().map(|span| span.start).max().unwrap();
    let after = |spans: &[Span], minutes: f64| silences_at(spans, ago(-minutes), SpanFilter::All);
    for minutes in [7.0, 178.0, 600.0] {
        let found = after(&spans, minutes);
        let found = assert_one(&found, AnomalySymptom::NoSpans, "");
        assert_eq!((found.since, found.current), (last, 0.0));
        assert!((150.0..210.0).contains(&found.baseline), "{found:?}");
    }
    assert_eq!(after(&spans, 3.0), []);
    assert_eq!(after(&spans, 25.0 * 60.0), []);
    assert_eq!(after(&spans[..50], 10.0), []);
    assert_eq!(after(&[], 10.0), []);

    let mut with_pause = spans;
    with_pause.retain(|span| !(ago(15.0)..ago(8.0)).contains(&span.start));
    assert_eq!(after(&with_pause, 10.0), []);
}
