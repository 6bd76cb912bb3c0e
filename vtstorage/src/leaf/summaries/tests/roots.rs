//! Conditions on the roots of traces, which are not judged trace by trace, against the reference, where they are.

use super::{counted, counted_spans};
use crate::leaf::aggregate::tests::{self as aggregates, groups};
use crate::leaf::testing::{NOON, filter, single_column, spans};
use crate::leaf::tests::{Spread, answer, comparable, distinct, plan, ranges, spreads, view};
use common::contract::{QueryContext, QueryError};
use common::ids::{SpanId, TraceId};
use common::memory;
use common::query::traces::{Choice, Keep, Relation, SpanGroupsQuery, SpanKey, Stage, SummariesQuery};
use common::query::{
    Answer, Column, Comparison, Expr, Filter, FunctionKind, Order, Plan, Predicate, Shape, SpanField, TextMatch,
    TraceField,
};
use common::span::Span;
use common::time::{TimeRange, UnixNanos};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::time::Duration;

/// Traces without a root, with one, and with several spans that name no parent.
pub(super) fn rooted_spans() -> impl Strategy<Value = Vec<Span>> {
    (spans(60), vec((1..20u8, 0..4u8), 60)).prop_map(|(mut spans, changes)| {
        for (span, (trace, parent)) in spans.iter_mut().zip(changes) {
            span.trace_id = TraceId([trace; 16]);
            span.parent_span_id = span.parent_span_id.filter(|_| parent > 0);
        }
        distinct(spans)
    })
}

fn of_root() -> impl Strategy<Value = Expr> {
    select(vec![TraceField::RootName, TraceField::RootService]).prop_map(Expr::Trace)
}

pub(super) fn condition() -> BoxedStrategy<Filter> {
    let how = select(vec![
        Comparison::Equal,
        Comparison::Equal,
        Comparison::NotEqual,
        Comparison::Less,
    ]);
    let predicate = prop_oneof![
        4 => (how, select(vec!["", "a", "shop", "none"])).prop_map(|(how, text)| Predicate::Compare(how, text.into())),
        1 => Just(Predicate::Compare(Comparison::AtLeast, 0i64.into())),
        1 => Just(Predicate::Exists),
        1 => Just(Predicate::Like(TextMatch::Regex("^a.*$".into()))),
        1 => Just(Predicate::Unlike(TextMatch::In(vec!["a".into(), "ab".into()]))),
    ];
    let test = (of_root(), predicate).prop_map(|(of, predicate)| Filter::value(of, predicate));
    let simple = prop_oneof![6 => test, 2 => filter(), 1 => Just(Filter::All), 1 => Just(Filter::without_parent())];
    let combined = simple.prop_recursive(2, 6, 2, |inner| {
        prop_oneof![
            vec(inner.clone(), 2).prop_map(Filter::And),
            vec(inner.clone(), 2).prop_map(Filter::Or),
            inner.prop_map(|inner| !inner),
        ]
    });
    combined.boxed()
}

pub(super) fn stage() -> impl Strategy<Value = Stage> {
    let sides = || (condition(), condition()).prop_map(|(a, b)| Box::new((Choice::Spans(a), Choice::Spans(b))));
    let keep = select(vec![Keep::Related, Keep::Unrelated, Keep::Both]);
    let how = Relation::Descendant;
    let choice = prop_oneof![
        3 => condition().prop_map(Choice::Spans),
        1 => sides().prop_map(Choice::Both),
        1 => sides().prop_map(Choice::Either),
        1 => (keep, sides()).prop_map(move |(keep, sides)| Choice::Related { how, keep, sides }),
    ];
    choice.prop_map(Stage::Choose)
}

pub(super) fn key() -> impl Strategy<Value = SpanKey> {
    let holds = condition().prop_map(|condition| Expr::Holds(condition.into()));
    let of = prop_oneof![2 => of_root(), 1 => single_column().prop_map(Expr::Column), 1 => holds];
    of.prop_map(|of| SpanKey { of, bucket: None })
}

pub(super) fn grouped(stages: Vec<Stage>, by: Vec<SpanKey>) -> Shape {
    let duration = || Some(Column::Field(SpanField::Duration));
    let functions = vec![
        counted_spans(),
        counted(FunctionKind::Sum, duration()),
        counted(FunctionKind::Min, duration()),
        counted(FunctionKind::Quantile { at: vec![0.5] }, duration()),
    ];
    Shape::SpanGroups(SpanGroupsQuery {
        stages,
        by,
        functions,
        of_each: Vec::new(),
    })
}

pub(super) fn text(answer: Answer) -> String {
    match answer {
        Answer::Groups { .. } => format!("{:?}", aggregates::comparable(groups(answer))),
        answer => comparable(answer),
    }
}

pub(super) fn expected(plan: &Plan, spans: &[Span]) -> String {
    text(memory::answer(plan, spans, &QueryContext::unlimited()).unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common::effort::effort(64, 512)))]

    #[test]
    fn traces_are_found_by_their_roots_wherever_these_lie(
        spans in rooted_spans(), spread in spreads(), order in select(vec![Order::Newest, Order::Slowest]),
        queries in vec((condition(), vec(stage(), 0..2), 1..4usize, ranges()), 4),
    ) {
        let view = view(&spans, spread);
        for (filter, stages, limit, range) in queries {
            let query = SummariesQuery { stages, ..SummariesQuery::new(limit, order, 3, Vec::new()) };
            let plan = plan(Shape::Summaries(query), filter, range);
            let found = answer(&plan, &view, QueryContext::unlimited()).unwrap();
            prop_assert_eq!(text(found), expected(&plan, &spans), "{:?}", plan);
        }
    }

    #[test]
    fn spans_are_grouped_by_their_roots_wherever_these_lie(
        spans in rooted_spans(), spread in spreads(),
        queries in vec((condition(), vec(stage(), 0..2), vec(key(), 0..3), ranges()), 4),
    ) {
        let view = view(&spans, spread);
        for (filter, stages, by, range) in queries {
            let plan = plan(grouped(stages, by), filter, range);
            let context = QueryContext::unlimited();
            let found = answer(&plan, &view, context.clone()).unwrap();
            prop_assert_eq!(text(found), expected(&plan, &spans), "{:?}", plan);
            prop_assert_eq!(context.memory_used(), 0);
        }
    }
}

/// A trace for each nanosecond, with a root that begins long before its other span. The older they are, the rarer their roots.
fn many_traces() -> Vec<Span> {
    let trace = |number: u64| {
        let name = match number {
            0..3 => "rare",
            3..100 => "old",
            _ => "usual",
        };
        let span = |id: u8, name: &str, start: u64| Span {
            trace_id: TraceId(u128::from(number + 1).to_be_bytes()),
            span_id: SpanId([id; 8]),
            name: name.into(),
            start: UnixNanos(start + number),
            end: UnixNanos(start + 2 * number),
            ..Span::default()
        };
        let other = Span {
            // Some have a second span without a parent, which is not their root.
            parent_span_id: (!number.is_multiple_of(7)).then_some(SpanId([1; 8])),
            ..span(2, if number.is_multiple_of(2) { "rare" } else { "old" }, NOON)
        };
        [span(1, name, NOON - 1_000_000), other]
    };
    (0..600).flat_map(trace).collect()
}

pub(super) fn root_is(name: &str) -> Filter {
    Filter::compare(
        Expr::Trace(TraceField::RootName),
        Comparison::Equal,
        Expr::Value(name.into()),
    )
}

/// The spans of each trace lie apart.
const APART: Spread = Spread {
    heads: 1,
    blocks: 4,
    runs: false,
    max_columns: 1_024,
};

#[test]
fn traces_with_rare_roots_are_found_behind_many_others() {
    let spans = many_traces();
    let view = view(&spans, APART);
    let is_old = || Filter::text_equals(Column::Field(SpanField::Name), "old");
    let without_roots = TimeRange::new(UnixNanos(NOON), UnixNanos(2 * NOON));
    for (filter, count) in [
        (root_is("usual"), 5),
        (root_is("old"), 5),
        (root_is("rare"), 3),
        (root_is("none"), 0),
        (root_is("old").and(is_old()), 5),
        (Filter::Or(vec![root_is("rare"), root_is("none").and(is_old())]), 3),
    ] {
        for (order, range) in [(Order::Newest, without_roots), (Order::Slowest, TimeRange::ALL)] {
            let query = SummariesQuery::new(5, order, 3, Vec::new());
            let plan = plan(Shape::Summaries(query), filter.clone(), range);
            let context = QueryContext::unlimited();
            let found = answer(&plan, &view, context.clone()).unwrap();
            assert!(
                matches!(&found, Answer::Summaries { found, .. } if found.len() == count),
                "{plan:?}"
            );
            assert_eq!(text(found), expected(&plan, &spans), "{plan:?}");
            assert_eq!(context.memory_used(), 0);
        }
    }
}

#[test]
fn roots_keep_to_the_memory() {
    let spans = many_traces();
    let by = vec![SpanKey {
        of: Expr::Trace(TraceField::RootName),
        bucket: None,
    }];
    let plan = plan(grouped(Vec::new(), by), Filter::All, TimeRange::ALL);
    let ask = |bytes| {
        answer(
            &plan,
            &view(&spans, APART),
            QueryContext::new(Duration::from_secs(60), bytes),
        )
    };
    assert_eq!(text(ask(1 << 20).unwrap()), expected(&plan, &spans));
    // The smallest slice, a head and a block, has 480 traces.
    let refused = ask(30_000);
    assert!(
        matches!(&refused, Err(QueryError::OverBudget { what, .. }) if what.contains("roots")),
        "{refused:?}"
    );
}
