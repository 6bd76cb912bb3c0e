use super::*;
use crate::ids::{SpanId, TenantId, TraceId};
use crate::span::repeats::{NO_START, Sameness, repeats};
use crate::span::{Event, Link, Resource, Scope, Span, SpanKind};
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

fn naming(target: Target, span: &Span) -> ErasureList {
    let mut list = ErasureList::new(TENANT, target);
    list.add(span.trace_id, ListedSpan::of(span));
    list
}

/// Records of one span id that differ in all the ways that matter.
fn records() -> Vec<Span> {
    let mut all = Vec::new();
    for kind in [SpanKind::UNSPECIFIED, SpanKind::SERVER, SpanKind::CLIENT] {
        for name in ["", "get", "put"] {
            for (start, has_start) in [(100, true), (150, true), (170, false)] {
                all.extend([0, 50].map(|duration| Span {
                    kind,
                    name: name.into(),
                    start: UnixNanos(start),
                    end: UnixNanos(start + duration),
                    attributes: Vec::from_iter((!has_start).then(|| Attribute::new(NO_START, true))),
                    ..span()
                }));
            }
        }
    }
    all
}

#[test]
fn a_listed_span_goes_with_just_those_records_that_are_the_same_span() {
    for listed in records() {
        let list = naming(Target::Spans, &listed);
        for mut record in records() {
            let is_same = !repeats(&[listed.clone(), record.clone()], Sameness::WithParts).is_empty();
            let goes = list.judge(TENANT, &mut record) == Verdict::Goes;
            assert_eq!(goes, is_same, "{listed:?}\n{record:?}");
        }
    }
}

#[test]
fn other_tenants_traces_and_spans_stay() {
    let other_span = Span {
        span_id: SpanId([3; 8]),
        ..span()
    };
    let other_trace = Span {
        trace_id: TraceId([3; 16]),
        ..span()
    };
    for (target, of_other_span) in [(Target::Traces, Verdict::Goes), (Target::Spans, Verdict::Stays)] {
        let doors = Doors::of([&Arc::new(naming(target, &span()))]);
        assert_eq!(doors.judge(TENANT, &mut span()), Verdict::Goes);
        assert_eq!(doors.judge(TenantId(8), &mut span()), Verdict::Stays);
        assert_eq!(doors.judge(TENANT, &mut other_trace.clone()), Verdict::Stays);
        assert_eq!(doors.judge(TENANT, &mut other_span.clone()), of_other_span);
    }
}

#[test]
fn an_attribute_goes_at_its_level_only_also_where_it_repeats_or_lies_in_a_map() {
    let attributes = |is_there: bool| {
        let secret = |key| is_there.then(|| Attribute::new(key, "secret"));
        let map = AttrValue::Map(
            [secret("b"), Some(Attribute::new("c", 1))]
                .into_iter()
                .flatten()
                .collect(),
        );
        let all = [secret("a.b"), Some(Attribute::new("a", map)), secret("a.b")];
        all.into_iter().flatten().collect::<Vec<_>>()
    };
    let without = |level: Option<Holder>| {
        let of = |holder| attributes(level != Some(holder));
        let event = Event {
            attributes: of(Holder::Event),
            ..Event::default()
        };
        Span {
            attributes: of(Holder::Span),
            resource: Arc::new(Resource {
                attributes: of(Holder::Resource),
                ..Resource::default()
            }),
            scope: Arc::new(Scope {
                attributes: of(Holder::Scope),
                ..Scope::default()
            }),
            events: vec![event; 2],
            links: vec![Link {
                attributes: of(Holder::Link),
                ..Link::default()
            }],
            ..span()
        }
    };
    for level in [
        Holder::Span,
        Holder::Resource,
        Holder::Scope,
        Holder::Event,
        Holder::Link,
    ] {
        let key = "a.b".to_owned();
        let (list, neighbour) = (naming(Target::Attribute { level, key }, &span()), without(None));
        let mut judged = neighbour.clone();
        assert_eq!(list.judge(TENANT, &mut judged), Verdict::Changed);
        assert_eq!((&judged, neighbour), (&without(Some(level)), without(None)));
        assert_eq!(list.judge(TENANT, &mut judged), Verdict::Stays);
    }
}

#[test]
fn a_list_keeps_its_form_and_one_that_was_cut_is_refused() {
    let target = Target::Attribute {
        level: Holder::Event,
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
        .for_each(|of| list.add(of.trace_id, ListedSpan::of(of)));
    let traces = ErasureList::of_traces(TENANT, [TraceId([1; 16]), TraceId([2; 16])]);
    for list in [list, traces] {
        let text = list.to_text();
        assert_eq!(ErasureList::parse(text.as_bytes()).as_ref(), Ok(&list));
        assert_eq!(list.split(7).iter().map(ErasureList::len).sum::<usize>(), list.len());
        for end in (0..text.len() - 1).rev().take(200) {
            assert!(ErasureList::parse(&text.as_bytes()[..end]).is_err(), "{end}");
        }
    }
}
