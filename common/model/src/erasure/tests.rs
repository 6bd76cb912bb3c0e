use super::*;
use crate::ids::{SpanId, TenantId, TraceId};
use crate::span::dedup::{DedupMode, MISSING_START_KEY, find_duplicates};
use crate::span::{InstrumentationScope, Resource, Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use crate::time::UnixNanos;
use crate::value::{AttrValue, Attribute};
use std::sync::Arc;

const TENANT: TenantId = TenantId(7);

fn span() -> Span {
    Span {
        trace_id: TraceId([1; 16]),
        span_id: SpanId([2; 8]),
        name: "get".into(),
        kind: SpanKind::SERVER,
        start: UnixNanos(100),
        end: UnixNanos(200),
        ..Span::default()
    }
}

fn list_with(target: ErasureTarget, span: &Span) -> ErasureList {
    let mut list = ErasureList::new(TENANT, target);
    list.add(span.trace_id, ListedSpan::from_span(span));
    list
}

/// Returns records with the same span id that differ in every relevant way.
fn records() -> Vec<Span> {
    let mut all = Vec::new();
    for kind in [SpanKind::UNSPECIFIED, SpanKind::SERVER, SpanKind::CLIENT] {
        for name in ["", "get", "put"] {
            for (start, has_start) in [(101, true), (150, true), (170, false)] {
                all.extend([0, 50].map(|duration| Span {
                    kind,
                    name: name.into(),
                    start: UnixNanos(start),
                    end: UnixNanos(start + duration),
                    attributes: Vec::from_iter((!has_start).then(|| Attribute::new(MISSING_START_KEY, true))),
                    ..span()
                }));
            }
        }
    }
    all
}

#[test]
fn listed_span_erases_exactly_the_records_of_the_same_span() {
    for listed in records() {
        let list = list_with(ErasureTarget::Spans, &listed);
        for mut record in records() {
            let is_same = !find_duplicates(&[listed.clone(), record.clone()], DedupMode::Complete).is_empty();
            let is_erased = list.apply(TENANT, &mut record) == ErasureVerdict::Erased;
            assert_eq!(is_erased, is_same, "{listed:?}\n{record:?}");
        }
    }
}

#[test]
fn parallel_jobs_with_one_identity_are_erased_separately() {
    let job = |start, seconds: u64, status_code| Span {
        start: UnixNanos(start),
        end: UnixNanos(start + seconds * 1_000_000_000),
        status_code,
        ..span()
    };
    let list_of_first = |stored: &[Span]| {
        let mut list = ErasureList::new(TENANT, ErasureTarget::Spans);
        list.add(span().trace_id, ListedSpan::for_trace(stored)[0]);
        ErasureList::parse(list.to_text().as_bytes()).unwrap()
    };
    // With a start in whole seconds, the second job need not be stored yet.
    for (start, stored) in [(101, 2), (7_000_000_000, 1)] {
        let jobs = [job(start, 5, StatusCode::ERROR), job(start, 9, StatusCode::OK)];
        let list = list_of_first(&jobs[..stored]);
        let is_erased = |mut span: Span| list.apply(TENANT, &mut span) == ErasureVerdict::Erased;
        assert_eq!(jobs.map(is_erased), [true, false]);
        assert!(is_erased(job(start, 0, StatusCode::UNSET)), "an earlier state");
        assert!(list.to_text().starts_with("{\"format\":2,") && list.to_ids().ends_with(" true (5000000000 2)"));
    }
    assert!(!list_of_first(&[span()]).has_endings());
}

#[test]
fn an_erased_span_does_not_return_with_another_precision() {
    let record = |start, kind, name: &str| Span {
        kind,
        name: name.into(),
        start: UnixNanos(start),
        end: UnixNanos(start + 5_000_000),
        ..span()
    };
    let original = record(7_123_456, SpanKind::INTERNAL, "Get");
    for (other, is_erased) in [
        (record(7_123_000, SpanKind::UNSPECIFIED, "get"), true),
        (record(7_000_000, SpanKind::INTERNAL, "Get"), true),
        (record(7_000_000, SpanKind::INTERNAL, "Put"), false),
        (record(7_123_000, SpanKind::CLIENT, "Get"), false),
        (record(7_122_000, SpanKind::INTERNAL, "Get"), false),
    ] {
        for (listed, arriving) in [(&original, &other), (&other, &original)] {
            let verdict = list_with(ErasureTarget::Spans, listed).apply(TENANT, &mut arriving.clone());
            assert_eq!(verdict == ErasureVerdict::Erased, is_erased, "{other:?}");
        }
    }
}

#[test]
fn other_tenants_traces_and_spans_are_unaffected() {
    let other_span = Span {
        span_id: SpanId([3; 8]),
        ..span()
    };
    let other_trace = Span {
        trace_id: TraceId([3; 16]),
        ..span()
    };
    for (target, other_span_verdict) in [
        (ErasureTarget::Traces, ErasureVerdict::Erased),
        (ErasureTarget::Spans, ErasureVerdict::Unchanged),
    ] {
        let tombstones = TombstoneSet::from_lists([&Arc::new(list_with(target, &span()))]);
        assert_eq!(tombstones.apply(TENANT, &mut span()), ErasureVerdict::Erased);
        assert_eq!(tombstones.apply(TenantId(8), &mut span()), ErasureVerdict::Unchanged);
        assert_eq!(
            tombstones.apply(TENANT, &mut other_trace.clone()),
            ErasureVerdict::Unchanged
        );
        assert_eq!(tombstones.apply(TENANT, &mut other_span.clone()), other_span_verdict);
    }
}

#[test]
fn attribute_is_erased_only_at_its_level_including_duplicates_and_map_entries() {
    let attributes = |has_secret: bool| {
        let secret = |key| has_secret.then(|| Attribute::new(key, "secret"));
        let map = AttrValue::Map(
            [secret("b"), Some(Attribute::new("c", 1))]
                .into_iter()
                .flatten()
                .collect(),
        );
        let all = [secret("a.b"), Some(Attribute::new("a", map)), secret("a.b")];
        all.into_iter().flatten().collect::<Vec<_>>()
    };
    let without = |level: Option<AttributeOwner>| {
        let attributes_for = |owner| attributes(level != Some(owner));
        let event = SpanEvent {
            attributes: attributes_for(AttributeOwner::Event),
            ..SpanEvent::default()
        };
        Span {
            attributes: attributes_for(AttributeOwner::Span),
            resource: Arc::new(Resource {
                attributes: attributes_for(AttributeOwner::Resource),
                ..Resource::default()
            }),
            scope: Arc::new(InstrumentationScope {
                attributes: attributes_for(AttributeOwner::Scope),
                ..InstrumentationScope::default()
            }),
            events: vec![event; 2],
            links: vec![SpanLink {
                attributes: attributes_for(AttributeOwner::Link),
                ..SpanLink::default()
            }],
            ..span()
        }
    };
    for level in [
        AttributeOwner::Span,
        AttributeOwner::Resource,
        AttributeOwner::Scope,
        AttributeOwner::Event,
        AttributeOwner::Link,
    ] {
        let key = "a.b".to_owned();
        let list = list_with(ErasureTarget::Attribute { level, key }, &span());
        let original = without(None);
        let mut redacted = original.clone();
        assert_eq!(list.apply(TENANT, &mut redacted), ErasureVerdict::Redacted);
        assert_eq!((&redacted, original), (&without(Some(level)), without(None)));
        assert_eq!(list.apply(TENANT, &mut redacted), ErasureVerdict::Unchanged);
    }
}

#[test]
fn list_format_is_stable_and_truncated_lists_are_rejected() {
    let target = ErasureTarget::Attribute {
        level: AttributeOwner::Event,
        key: "user".to_owned(),
    };
    let mut list = ErasureList::new(TENANT, target);
    list.add(
        span().trace_id,
        ListedSpan::new(SpanId([2; 8]), SpanKind::SERVER, 100, 5, ""),
    );
    let text = "{\"format\":1,\"tenant\":\"0:7\",\"what\":\"attribute\",\"level\":\"event\",\"key\":\"user\",\"entries\":1}\n\
                01010101010101010101010101010101 0202020202020202 2 100 - true\n";
    assert_eq!(list.to_text(), text);
    records()
        .iter()
        .for_each(|record| list.add(record.trace_id, ListedSpan::from_span(record)));
    let traces = ErasureList::from_traces(TENANT, [TraceId([1; 16]), TraceId([2; 16])]);
    for list in [list, traces] {
        let text = list.to_text();
        assert_eq!(ErasureList::parse(text.as_bytes()).as_ref(), Ok(&list));
        assert_eq!(list.split(7).iter().map(ErasureList::len).sum::<usize>(), list.len());
        for end in (0..text.len() - 1).rev().take(200) {
            assert!(ErasureList::parse(&text.as_bytes()[..end]).is_err(), "{end}");
        }
    }
}

#[test]
fn ids_and_reasons_survive_their_text_forms() {
    let tenant = TenantId(7);
    let trace = |number: u128| TraceId(number.to_be_bytes());
    let traces = ErasureList::from_traces(tenant, [trace(1), trace(2)]);
    let mut spans = ErasureList::new(tenant, ErasureTarget::Spans);
    for name in ["get", ""] {
        spans.add(trace(1), ListedSpan::new(SpanId([3; 8]), SpanKind(2), 5, 6, name));
    }
    for (list, other) in [(&traces, &spans), (&spans, &traces)] {
        let parse = |ids: &str| ErasureList::from_ids(tenant, list.target().clone(), ids);
        let ids = list.to_ids();
        assert_eq!(parse(&ids).as_ref(), Some(list));
        for invalid in ["", &ids[..ids.len() - 1], &other.to_ids()] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
        let text = list.to_text_with_reason(Some("request\n117"));
        assert_eq!(ErasureList::parse(text.as_bytes()).as_ref(), Ok(list));
        assert_eq!(ErasureList::parse_reason(text.as_bytes()).unwrap(), "request\n117");
        assert!(!list.to_text().contains("reason"));
    }
}
