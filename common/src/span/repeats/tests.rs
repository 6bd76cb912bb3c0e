//! Which records are one span, and what it is.

use super::*;
use crate::ids::{SpanId, TraceId};
use crate::span::{Event, Resource, SERVICE_NAME};
use proptest::prelude::*;

const START: u64 = 1_000;

fn record(name: &str, duration: u64, attributes: &[(&str, &str)]) -> Span {
    Span {
        trace_id: TraceId([1; 16]),
        span_id: SpanId([2; 8]),
        name: name.into(),
        kind: SpanKind::SERVER,
        start: UnixNanos(START),
        end: UnixNanos(START + duration),
        attributes: attributes
            .iter()
            .map(|(key, text)| Attribute::new(*key, *text))
            .collect(),
        resource: service("shop"),
        ..Span::default()
    }
}

fn service(name: &str) -> Arc<Resource> {
    Arc::new(Resource {
        attributes: vec![Attribute::new(SERVICE_NAME, name)],
        ..Resource::default()
    })
}

fn event(time: u64, name: &str) -> Event {
    Event {
        time: UnixNanos(time),
        name: name.into(),
        ..Event::default()
    }
}

/// As a receiver makes it of what has no start, no name and no kind.
fn without_start(arrived: u64, duration: u64) -> Span {
    let mut part = record("", 0, &[("status", "200")]);
    part.attributes.push(Attribute::new(NO_START, true));
    Span {
        kind: SpanKind::UNSPECIFIED,
        start: UnixNanos(arrived),
        end: UnixNanos(arrived + duration),
        resource: service("unknown"),
        ..part
    }
}

/// In both orders.
#[track_caller]
fn assert_joined(a: &Span, b: &Span, expected: &Span) {
    for records in [vec![a.clone(), b.clone()], vec![b.clone(), a.clone()]] {
        assert_eq!(each_once(records), std::slice::from_ref(expected));
    }
}

#[test]
fn a_span_that_is_sent_at_its_start_and_at_its_end_is_the_finished_one() {
    let started = record("GET", 0, &[("state", "running")]);
    let finished = Span {
        status_code: StatusCode::ERROR,
        status_message: "late".into(),
        ..record("GET /cart", 95, &[("state", "done"), ("rows", "7")])
    };
    assert_joined(&started, &finished, &finished);
    assert_eq!(join(&[started, finished], &[0, 1]), Some(Joined::Record(1)));
}

#[test]
fn of_reports_on_a_running_span_the_last_counts() {
    let last = record("job", 60, &[("rows", "9")]);
    assert_joined(&record("job", 30, &[("rows", "4")]), &last, &last);
}

#[test]
fn two_parts_are_joined() {
    let first = Span {
        parent_span_id: Some(SpanId([3; 8])),
        events: vec![event(START + 60, "flush")],
        ..record("get", 0, &[("path", "/slow")])
    };
    let second = Span {
        kind: SpanKind::UNSPECIFIED,
        events: vec![event(START + 90, "retry")],
        resource: Arc::default(),
        ..record("", 95, &[("status", "200")])
    };
    let whole = Span {
        parent_span_id: first.parent_span_id,
        events: vec![event(START + 60, "flush"), event(START + 90, "retry")],
        ..record("get", 95, &[("status", "200"), ("path", "/slow")])
    };
    assert_joined(&first, &second, &whole);
    assert_joined(&whole, &first, &whole);
    assert_joined(&whole, &second, &whole);
}

#[test]
fn a_part_without_a_start_tells_the_end() {
    let first = record("get", 0, &[("path", "/slow")]);
    let whole = record("get", 95, &[("path", "/slow"), ("status", "200")]);
    assert_joined(&first, &without_start(9_000, 95), &whole);

    let events = vec![event(START + 95, FINISH)];
    let second = Span {
        events: events.clone(),
        ..without_start(START + 95, 0)
    };
    assert_joined(&first, &second, &Span { events, ..whole });
}

#[test]
fn a_failure_in_any_part_is_kept() {
    let failed = |span| Span {
        status_code: StatusCode::ERROR,
        status_message: "refused".into(),
        ..span
    };
    let finished = record("get", 95, &[]);
    assert_joined(&failed(record("get", 0, &[])), &finished, &failed(finished.clone()));
}

#[test]
fn spans_that_only_share_an_id_stay_apart() {
    let one = record("get", 5, &[]);
    let client = |span| Span {
        kind: SpanKind::CLIENT,
        ..span
    };
    let later = |span| Span {
        start: UnixNanos(START + 1),
        ..span
    };
    for (a, b) in [
        (one.clone(), client(one.clone())),
        (one.clone(), client(record("get", 0, &[]))),
        (one.clone(), record("put", 5, &[])),
        (one.clone(), later(one.clone())),
        (one, later(record("get", 0, &[]))),
        (record("get", 0, &[]), record("put", 0, &[])),
    ] {
        let records = vec![a, b];
        assert_eq!(each_once(records.clone()), records);
    }
}

#[test]
fn a_part_goes_to_the_span_of_its_kind() {
    let client = Span {
        kind: SpanKind::CLIENT,
        ..record("get", 9, &[])
    };
    let part = Span {
        kind: SpanKind::CLIENT,
        ..without_start(9_000, 0)
    };
    let records = [record("get", 5, &[]), client, part];
    assert_eq!(repeats(&records, Sameness::WithParts), [[1, 2]]);
    assert!(repeats(&records, Sameness::Identical).is_empty());
}

#[test]
fn very_many_records_of_one_id_are_not_compared_each_with_each() {
    let records: Vec<Span> = (0..30_000).map(|name| record(&name.to_string(), 0, &[])).collect();
    assert!(repeats(&records, Sameness::WithParts).is_empty());
}

/// What one span may be sent as, twice and in any order: by an SDK that reports on running spans, or by a client of Zipkin.
fn records() -> impl Strategy<Value = Vec<Span>> {
    let reports = vec![
        record("GET", 0, &[("path", "/a")]),
        record("GET /a", 40, &[("path", "/a"), ("rows", "1")]),
        record("GET /a", 95, &[("path", "/a"), ("rows", "7")]),
    ];
    let parts = vec![
        record("get", 0, &[("path", "/a")]),
        record("", 95, &[("bytes", "2")]),
        without_start(9_000, 0),
    ];
    let twice = |records: Vec<Span>| Just([records.clone(), records].concat()).prop_shuffle();
    prop_oneof![twice(reports), twice(parts)]
}

fn sorted(mut spans: Vec<Span>) -> Vec<Span> {
    for span in &mut spans {
        span.attributes.sort_by(|a, b| a.key.cmp(&b.key));
    }
    spans
}

#[test]
fn replicas_keep_the_same_of_two_records_that_contradict_each_other() {
    let [one, another] = ["one", "another"].map(|collector| record("get", 95, &[("by", collector)]));
    let kept = each_once(vec![one.clone(), another.clone()]);
    assert_joined(&one, &another, &kept[0]);
}

proptest! {
    #[test]
    fn the_order_of_records_does_not_matter(mut records in records()) {
        let whole = sorted(each_once(records.clone()));
        prop_assert_eq!(whole.len(), 1);
        records.sort_by_key(|record| record.end);
        prop_assert_eq!(sorted(each_once(records)), whole);
    }

    /// As a store does it.
    #[test]
    fn records_can_be_joined_as_they_come(records in records()) {
        let stored = records.iter().fold(Vec::new(), |stored, next| each_once([stored, vec![next.clone()]].concat()));
        prop_assert_eq!(sorted(stored), sorted(each_once(records)));
    }
}
