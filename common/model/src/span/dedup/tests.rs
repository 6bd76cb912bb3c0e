//! Tests of duplicate detection and record merging.

use super::*;
use crate::ids::{SpanId, TraceId};
use crate::span::{Resource, SERVICE_NAME, SpanEvent, Trace};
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

fn event(time: u64, name: &str) -> SpanEvent {
    SpanEvent {
        time: UnixNanos(time),
        name: name.into(),
        ..SpanEvent::default()
    }
}

/// Builds the record that a receiver produces from input without a start, a name or a kind.
fn without_start(arrived: u64, duration: u64) -> Span {
    let mut part = record("", 0, &[("status", "200")]);
    part.attributes.push(Attribute::new(MISSING_START_KEY, true));
    Span {
        kind: SpanKind::UNSPECIFIED,
        start: UnixNanos(arrived),
        end: UnixNanos(arrived + duration),
        resource: service("unknown"),
        ..part
    }
}

/// Asserts that the records merge into `expected` in both orders.
#[track_caller]
fn assert_merged(a: &Span, b: &Span, expected: &Span) {
    for records in [vec![a.clone(), b.clone()], vec![b.clone(), a.clone()]] {
        assert_eq!(deduplicate(records), std::slice::from_ref(expected));
    }
}

#[test]
fn the_finished_record_replaces_the_started_one() {
    let started = record("GET", 0, &[("state", "running")]);
    let finished = Span {
        status_code: StatusCode::ERROR,
        status_message: "late".into(),
        ..record("GET /cart", 95, &[("state", "done"), ("rows", "7")])
    };
    assert_merged(&started, &finished, &finished);
    assert_eq!(
        merge_records(&[started, finished], &[0, 1]),
        Some(MergedSpan::Record(1))
    );
}

#[test]
fn the_last_update_of_a_running_span_wins() {
    let last = record("job", 60, &[("rows", "9")]);
    assert_merged(&record("job", 30, &[("rows", "4")]), &last, &last);
}

#[test]
fn a_merged_span_has_the_lowest_weight_of_its_records() {
    let sampled = |duration, weight| {
        let mut span = record("job", duration, &[]);
        span.set_weight(weight);
        span
    };
    assert_merged(&sampled(30, 10), &sampled(60, 20), &sampled(60, 10));
    assert_merged(&sampled(30, 20), &sampled(60, 10), &sampled(60, 10));
    assert_merged(&record("job", 30, &[]), &sampled(60, 20), &record("job", 60, &[]));
}

#[test]
fn two_partial_records_are_merged() {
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
    assert_merged(&first, &second, &whole);
    assert_merged(&whole, &first, &whole);
    assert_merged(&whole, &second, &whole);
}

#[test]
fn a_partial_record_without_a_start_provides_the_end() {
    let first = record("get", 0, &[("path", "/slow")]);
    let whole = record("get", 95, &[("path", "/slow"), ("status", "200")]);
    assert_merged(&first, &without_start(9_000, 95), &whole);

    let events = vec![event(START + 95, FINISH_EVENT)];
    let second = Span {
        events: events.clone(),
        ..without_start(START + 95, 0)
    };
    assert_merged(&first, &second, &Span { events, ..whole });
}

#[test]
fn an_error_status_in_any_record_is_kept() {
    let failed = |span| Span {
        status_code: StatusCode::ERROR,
        status_message: "refused".into(),
        ..span
    };
    let finished = record("get", 95, &[]);
    assert_merged(&failed(record("get", 0, &[])), &finished, &failed(finished.clone()));
}

fn job(seconds: u64, status_code: StatusCode) -> Span {
    let start = 1_790_000_000;
    Span {
        start: UnixNanos(start * 1_000_000_000),
        end: UnixNanos((start + seconds) * 1_000_000_000),
        status_code,
        ..record("test", 0, &[("runner", &format!("{seconds} {status_code:?}"))])
    }
}

#[test]
fn a_record_that_outlasts_a_final_one_is_another_span() {
    for jobs in [
        [job(90, StatusCode::OK), job(40, StatusCode::ERROR)],
        [job(90, StatusCode::UNSET), job(40, StatusCode::ERROR)],
        [job(90, StatusCode::ERROR), job(40, StatusCode::ERROR)],
        [job(90, StatusCode::OK), job(40, StatusCode::OK)],
        [job(90, StatusCode::OK), job(0, StatusCode::ERROR)],
    ] {
        assert!(find_duplicates(&jobs, DedupMode::Identical).is_empty());
        let records = [&jobs[..], &jobs[..], &[job(0, StatusCode::UNSET)]].concat();
        assert_eq!(deduplicate(records), jobs);
    }
}

#[test]
fn a_failure_wins_among_records_that_end_together() {
    let failed = job(40, StatusCode::ERROR);
    let mut passed = job(40, StatusCode::OK);
    assert_merged(&failed, &passed, &failed);
    passed.end.0 += 7;
    let merged = Span {
        status_code: StatusCode::ERROR,
        ..passed.clone()
    };
    assert_merged(&failed, &passed, &merged);
}

#[test]
fn spans_that_only_share_an_id_are_not_merged() {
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
        assert_eq!(deduplicate(records.clone()), records);
    }
}

#[test]
fn a_partial_record_merges_with_the_span_of_the_same_kind() {
    let client = Span {
        kind: SpanKind::CLIENT,
        ..record("get", 9, &[])
    };
    let part = Span {
        kind: SpanKind::CLIENT,
        ..without_start(9_000, 0)
    };
    let records = [record("get", 5, &[]), client, part];
    assert_eq!(find_duplicates(&records, DedupMode::Complete), [[1, 2]]);
    assert!(find_duplicates(&records, DedupMode::Identical).is_empty());
}

#[test]
fn many_records_with_one_id_are_not_compared_pairwise() {
    let records: Vec<Span> = (0..30_000).map(|name| record(&name.to_string(), 0, &[])).collect();
    assert!(find_duplicates(&records, DedupMode::Complete).is_empty());
}

/// A start and a duration that use all their digits.
const PRECISE_TIMES: (u64, u64) = (1_790_000_000_123_456_789, 41_999_873);

fn original((start, duration): (u64, u64)) -> Span {
    let retry = |time| SpanEvent {
        attributes: vec![Attribute::new("attempt", 2_i64)],
        ..event(time, "retry")
    };
    Span {
        kind: SpanKind::INTERNAL,
        start: UnixNanos(start),
        end: UnixNanos(start + duration),
        attributes: vec![Attribute::new("rows", 7_i64)],
        events: vec![retry(start + 611), retry(start + 733)],
        status_code: StatusCode::ERROR,
        status_message: "late".into(),
        ..record("Load Cart", 0, &[])
    }
}

const ROUNDINGS: [fn(u64) -> u64; 8] = [
    |time| time / 1_000 * 1_000,
    |time| (time + 500) / 1_000 * 1_000,
    |time| time / 1_000_000 * 1_000_000,
    |time| (time + 500_000) / 1_000_000 * 1_000_000,
    |time| time / 100 * 100,
    |time| time as f64 as u64,
    |time| (time as f64).to_string().parse().unwrap(),
    |time| (time as f64 / 1e9 * 1e9) as u64,
];

fn rounded(span: &Span, round: fn(u64) -> u64) -> Span {
    let mut copy = span.clone();
    copy.start.0 = round(span.start.0);
    copy.end.0 = round(span.end.0);
    for event in &mut copy.events {
        event.time.0 = round(event.time.0);
    }
    copy
}

#[test]
fn an_original_replaces_its_rounded_copies() {
    let (start, duration) = PRECISE_TIMES;
    for step in 0..200 {
        for duration in [0, 300, duration + step * 7_919] {
            let span = original((start + step * 104_730, duration));
            for round in ROUNDINGS {
                assert_merged(&span, &rounded(&span, round), &span);
            }
        }
    }
}

#[test]
fn a_truncated_and_a_rounded_copy_are_one_span() {
    let span = original(PRECISE_TIMES);
    let merged = deduplicate(vec![rounded(&span, ROUNDINGS[0]), rounded(&span, ROUNDINGS[1])]);
    assert_eq!((merged.len(), merged[0].events.len()), (1, 2));
}

#[test]
fn a_conversion_adds_nothing_to_the_original() {
    let tags = [
        ("rows", "7"),
        ("error", "late"),
        ("otel.status_code", "ERROR"),
        (SERVICE_NAME, "shop"),
    ];
    for times in [PRECISE_TIMES, (1_790_000_000_123_000_000, 42_000_000)] {
        for annotation in [
            r#""retry":{"attempt":2}"#,
            r#"{"retry": {"attempt": 2}}"#,
            r#"retry|{"attempt":2}|0"#,
        ] {
            let span = original(times);
            let converted = Span {
                kind: SpanKind::UNSPECIFIED,
                start: span.start,
                end: span.end,
                events: span
                    .events
                    .iter()
                    .map(|retry| event(retry.time.0, annotation))
                    .collect(),
                status_code: StatusCode::ERROR,
                ..record("load cart", 0, &tags)
            };
            assert_merged(&span, &rounded(&converted, ROUNDINGS[0]), &span);
        }
    }
}

#[test]
fn data_that_only_a_copy_has_is_kept() {
    let span = original(PRECISE_TIMES);
    let mut enriched = span.clone();
    enriched.attributes.push(Attribute::new("region", "eu"));
    enriched.events.push(event(1_790_000_000_123_460_000, "retry"));
    assert_merged(&span, &rounded(&enriched, ROUNDINGS[0]), &enriched);
}

#[test]
fn a_copy_does_not_join_distinct_spans() {
    let (start, duration) = PRECISE_TIMES;
    let spans = [original(PRECISE_TIMES), original((start + 2, duration))];
    let copy = rounded(&spans[0], ROUNDINGS[0]);
    assert_eq!(deduplicate([&spans[..], &[copy]].concat()), spans);
}

#[test]
fn a_rounded_record_of_another_span_is_not_a_copy() {
    let span = original(PRECISE_TIMES);
    let changes: [fn(&mut Span); 5] = [
        |other| other.kind = SpanKind::CLIENT,
        |other| other.name = "Save Cart".into(),
        |other| other.resource = service("cart"),
        |other| other.start.0 -= 1_000_000,
        |other| other.end.0 += 2_000_000,
    ];
    for change in changes {
        let mut other = rounded(&span, ROUNDINGS[2]);
        change(&mut other);
        assert_eq!(deduplicate(vec![span.clone(), other]).len(), 2);
    }
}

#[test]
fn a_copy_is_merged_in_a_trace_but_not_between_replicas() {
    let span = original(PRECISE_TIMES);
    let records = vec![rounded(&span, ROUNDINGS[0]), span.clone()];
    assert!(find_duplicates(&records, DedupMode::Identical).is_empty());
    assert_eq!(Trace::new(span.trace_id, records).spans, [span]);
}

/// Generates the records of one span, each twice and in any order, as sent by an SDK that reports running spans or by a
/// Zipkin client.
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
fn conflicting_records_resolve_the_same_way_in_any_order() {
    let [one, another] = ["one", "another"].map(|collector| record("get", 95, &[("by", collector)]));
    let kept = deduplicate(vec![one.clone(), another.clone()]);
    assert_merged(&one, &another, &kept[0]);
}

proptest! {
    #[test]
    fn replicas_keep_the_same_jobs_and_every_failure(endings in prop::collection::vec((1..5_u64, 0..3), 1..8)) {
        let jobs: Vec<Span> = endings.into_iter().map(|(seconds, code)| job(seconds, StatusCode(code))).collect();
        let stored = jobs.iter().fold(Vec::new(), |stored, next| deduplicate([stored, vec![next.clone()]].concat()));
        let kept: BTreeSet<SpanEnding> = stored.iter().map(Span::ending).collect();
        for failed in jobs.iter().filter(|job| job.status_code == StatusCode::ERROR) {
            prop_assert!(kept.contains(&failed.ending()));
        }
        prop_assert_eq!(kept, deduplicate(jobs).iter().map(Span::ending).collect::<BTreeSet<_>>());
    }

    #[test]
    fn the_order_of_records_does_not_matter(mut records in records()) {
        let whole = sorted(deduplicate(records.clone()));
        prop_assert_eq!(whole.len(), 1);
        records.sort_by_key(|record| record.end);
        prop_assert_eq!(sorted(deduplicate(records)), whole);
    }

    /// Merges incrementally, as a store does.
    #[test]
    fn records_can_be_merged_incrementally(records in records()) {
        let stored = records.iter().fold(Vec::new(), |stored, next| deduplicate([stored, vec![next.clone()]].concat()));
        prop_assert_eq!(sorted(stored), sorted(deduplicate(records)));
    }
}
