//! Calls over heads and blocks against their definition.

mod split_traces;

use crate::leaf::aggregate::tests::{comparable, groups};
use crate::leaf::testing::{NOON, filter, single_column, spans};
use crate::leaf::tests::{Spread, answer, distinct, plan, ranges, some_spans, spreads, view};
use common::contract::{QueryContext, QueryError};
use common::ids::SpanId;
use common::memory;
use common::query::graph::{
    ADDRESS, CallFunction, CallKey, GraphQuery, OPERATIONS, PEERS, PORT, RECEIVE, SERVER, Side,
};
use common::query::regexp::Regexp;
use common::query::text_filter::TextFilter;
use common::query::{Column, Filter, GroupKey, Predicate, Shape, SpanField};
use common::span::{Span, SpanKind};
use common::time::{TimeRange, UnixNanos};
use common::value::Attribute;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::HashSet;
use std::time::Duration;

const SIDES: [Side; 3] = [Side::Client, Side::Server, Side::Call];

fn query() -> impl Strategy<Value = GraphQuery> {
    let key = (select(&SIDES[..]), single_column()).prop_map(|(of, column)| CallKey {
        of,
        key: GroupKey { column, bucket: None },
    });
    let function = (select(&SIDES[..]), 0..7usize).prop_map(|(side, kind)| match kind {
        0 => CallFunction::Calls,
        1 => CallFunction::Failed,
        2 => CallFunction::Time(side),
        3 => CallFunction::Times(side),
        4 => CallFunction::Waits,
        5 => CallFunction::Unanswered,
        _ => CallFunction::Within { side, nanos: 100 },
    });
    (vec(key, 0..2), vec(function, 1..4)).prop_map(|(by, functions)| GraphQuery { by, functions })
}

/// Spans some of which name whom they call. Only clients and servers share ids.
fn calling(spans: Vec<Span>, names: &[usize]) -> Vec<Span> {
    const KEYS: [&str; 8] = [
        "db.namespace",
        "db.name",
        "db.system",
        PEERS[0],
        PEERS[1],
        SERVER,
        ADDRESS,
        PORT,
    ];
    let mut ids = HashSet::new();
    let mut spans = distinct(spans);
    spans.retain(|span| ids.insert((span.trace_id, span.span_id)));
    for (span, name) in spans.iter_mut().zip(names) {
        for (place, attribute) in (0..).zip(&mut span.attributes) {
            if let Some(key) = KEYS.get(name + place) {
                attribute.key = (*key).into();
            }
        }
        if let Some(key) = OPERATIONS.get(name % 4) {
            span.attributes.push(Attribute::new(*key, RECEIVE));
        }
    }
    distinct(with_shared_ids(spans))
}

/// Adds a server's span under the id of one span of each trace, as Zipkin's clients have it.
fn with_shared_ids(mut spans: Vec<Span>) -> Vec<Span> {
    let resources: Vec<_> = spans.iter().rev().map(|span| span.resource.clone()).collect();
    let (mut traces, mut servers) = (HashSet::new(), Vec::new());
    for (span, resource) in spans.iter_mut().zip(resources) {
        let has_parent = span.parent_span_id.is_some_and(|parent| parent != span.span_id);
        if has_parent && traces.insert(span.trace_id) {
            span.kind = SpanKind::CLIENT;
            servers.push(Span {
                kind: SpanKind::SERVER,
                resource,
                ..span.clone()
            });
        }
    }
    spans.extend(servers);
    spans
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common::effort::effort(48, 384)))]

    #[test]
    fn calls_are_what_their_definition_says(
        spans in spans(60),
        names in vec(0..12usize, 60),
        queries in vec((query(), prop_oneof![3 => Just(Filter::All), 1 => filter()], ranges()), 1..5),
        spread in spreads(),
        max_columns in prop_oneof![Just(1_024usize), 0..6usize],
    ) {
        let spans = calling(spans, &names);
        let view = view(&spans, Spread { max_columns, ..spread });
        for (query, filter, range) in queries {
            let plan = plan(Shape::ServiceGraph(query), filter, range);
            let expected = groups(memory::answer(&plan, &spans, &QueryContext::unlimited()).unwrap());
            let expected = comparable(expected);
            // The second time, calls of blocks are kept.
            for _ in 0..2 {
                let found = groups(answer(&plan, &view, QueryContext::unlimited()).unwrap());
                prop_assert_eq!(comparable(found), expected.clone(), "{:?}", plan);
            }
        }
    }
}

const ONE_BLOCK: Spread = Spread {
    heads: 0,
    blocks: 1,
    runs: true,
    max_columns: 1_024,
};

/// An expression for a whole text and one for a part of it may be written alike.
#[test]
fn kept_calls_answer_no_question_but_their_own() {
    let called = Span {
        kind: SpanKind::SERVER,
        name: "shop".into(),
        ..some_spans().remove(0)
    };
    let view = view(&[called], ONE_BLOCK);
    let calls = |name: Regexp| {
        let named = Predicate::Field(TextFilter::Regexp(name));
        let filter = Filter::Test(Column::Field(SpanField::Name), named);
        let plan = plan(Shape::ServiceGraph(GraphQuery::summary()), filter, TimeRange::ALL);
        groups(answer(&plan, &view, QueryContext::unlimited()).unwrap()).len()
    };
    assert_eq!(calls(Regexp::unanchored("o+").unwrap()), 1);
    assert_eq!(calls(Regexp::anchored("o+").unwrap()), 0);
}

#[test]
fn traces_that_may_go_on_elsewhere_take_memory_of_the_query() {
    let mut spans = some_spans();
    let unknown = SpanId([99; 8]);
    spans.iter_mut().for_each(|span| span.parent_span_id = Some(unknown));
    let view = view(&spans, ONE_BLOCK);
    // No span starts in it, but all are near.
    let range = TimeRange::new(UnixNanos(NOON + 1), UnixNanos(NOON + 2));
    let plan = plan(Shape::ServiceGraph(GraphQuery::summary()), Filter::All, range);
    let enough = QueryContext::new(Duration::from_secs(60), 1 << 20);
    assert!(groups(answer(&plan, &view, enough.clone()).unwrap()).is_empty());
    assert_eq!(enough.memory_used(), 0);
    let small = QueryContext::new(Duration::from_secs(60), 1_000);
    let refused = answer(&plan, &view, small);
    assert!(matches!(refused, Err(QueryError::OverBudget { .. })), "{refused:?}");
}
