//! Random conditions on random traces, against an evaluator that goes by the words of the documentation.

mod naive;

use super::*;
use crate::ids::{SpanId, TraceId};
use crate::query::eval::{ColumnValue, matches};
use crate::query::{Cells, Column, Predicate, SpanField, TraceField, first_result};
use crate::span::{Resource, Span, StatusCode, Trace};
use crate::time::{TimeRange, UnixNanos};
use crate::value::Attribute;
use naive::{Naive, Place};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeSet;

prop_compose! {
    fn span()(
        ids in (1..12u8, 0..14u8), name in select(vec!["a", "b", "c"]), start in 0..6u64, lasts in 0..9u64,
        x in proptest::option::of(-2..4i64), is_error in any::<bool>(), service in select(vec!["s", "t"]),
    ) -> Span {
        Span {
            trace_id: TraceId([7; 16]),
            span_id: SpanId([ids.0; 8]),
            parent_span_id: (1..12).contains(&ids.1).then_some(SpanId([ids.1; 8])),
            name: name.into(),
            start: UnixNanos(start),
            end: UnixNanos(start + lasts),
            attributes: x.map(|x| Attribute::new("x", x)).into_iter().collect(),
            status_code: if is_error { StatusCode::ERROR } else { StatusCode::UNSET },
            resource: Resource { attributes: vec![Attribute::new("service.name", service)], ..Resource::default() }.into(),
            ..Span::default()
        }
    }
}

fn expr() -> impl Strategy<Value = Expr> {
    use TraceField::{Children, Duration, NestedLeft, NestedParent, NestedRight};
    let column = || {
        select(vec![
            Column::span("x"),
            Column::Field(SpanField::Duration),
            Column::Field(SpanField::Start),
        ])
    };
    prop_oneof![
        4 => column().prop_map(Expr::Column),
        1 => column().prop_map(|column| Expr::Parent(Box::new(column.into()))),
        2 => select(vec![Duration, Children, NestedLeft, NestedRight, NestedParent]).prop_map(Expr::Trace),
    ]
}

fn comparison() -> impl Strategy<Value = Comparison> {
    use Comparison::{AtLeast, AtMost, Equal, Greater, Less, NotEqual};
    select(vec![Equal, NotEqual, Less, AtMost, Greater, AtLeast])
}

fn filter() -> BoxedStrategy<Filter> {
    let name = || select(vec!["a", "b", "c"]);
    let text = |column: Expr, text: &str| Filter::compare(column, Comparison::Equal, Expr::Value(text.into()));
    let leaf = prop_oneof![
        1 => Just(Filter::All),
        6 => name().prop_map(move |name| text(Column::Field(SpanField::Name).into(), name)),
        1 => name().prop_map(move |name| text(Expr::Trace(TraceField::RootName), name)),
        1 => select(vec!["s", "t"]).prop_map(move |name| text(Expr::Trace(TraceField::RootService), name)),
        3 => (expr(), comparison(), expr()).prop_map(|(left, how, right)| Filter::compare(left, how, right)),
        3 => (expr(), comparison(), -2..9i64).prop_map(|(left, how, right)| {
            Filter::compare(left, how, Expr::Value(right.into()))
        }),
        1 => Just(Filter::Test(Column::span("x"), Predicate::Exists)),
    ];
    let nested = leaf.prop_recursive(2, 6, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 1..3).prop_map(Filter::And),
            vec(inner.clone(), 1..3).prop_map(Filter::Or),
            inner.prop_map(|filter| !filter),
        ]
    });
    nested.boxed()
}

fn scalar() -> impl Strategy<Value = Scalar> {
    let aggregate = (0..5usize, expr()).prop_map(|(which, of)| match which {
        0 => Aggregate::Count,
        1 => Aggregate::Sum(of),
        2 => Aggregate::Average(of),
        3 => Aggregate::Least(of),
        _ => Aggregate::Greatest(of),
    });
    let leaf = prop_oneof![
        (0..6i64).prop_map(|number| Scalar::Value(number.into())),
        aggregate.prop_map(|aggregate| Scalar::Aggregate(aggregate, "n".into())),
    ];
    leaf.prop_recursive(1, 3, 2, |inner| {
        let sums = (
            select(vec![Arithmetic::Add, Arithmetic::Multiply]),
            inner.clone(),
            inner.clone(),
        );
        let of_some = (filter(), inner).prop_map(|(filter, number)| {
            let chosen = vec![Stage::Choose(Choice::Spans(filter))];
            Scalar::Of(Box::new((chosen, number)))
        });
        prop_oneof![
            sums.prop_map(|(how, left, right)| Scalar::Arithmetic(how, Box::new((left, right)))),
            of_some,
        ]
    })
}

fn choice() -> BoxedStrategy<Choice> {
    use Relation::{Ancestor, Child, Descendant, Parent, Sibling};
    let leaf = filter().prop_map(Choice::Spans);
    let nested = leaf.prop_recursive(2, 5, 2, |inner| {
        let sides = (inner.clone(), inner.clone()).prop_map(Box::new);
        let how = select(vec![Child, Parent, Descendant, Ancestor, Sibling]);
        let keep = select(vec![Keep::Related, Keep::Related, Keep::Unrelated, Keep::Both]);
        let counted = (inner, scalar(), comparison(), scalar()).prop_map(|(choice, left, how, right)| {
            Choice::Stages(vec![Stage::Choose(choice), Stage::Where { left, how, right }])
        });
        prop_oneof![
            1 => sides.clone().prop_map(Choice::Both),
            1 => sides.clone().prop_map(Choice::Either),
            6 => (how, keep, sides).prop_map(|(how, keep, sides)| Choice::Related { how, keep, sides }),
            1 => counted,
        ]
    });
    nested.boxed()
}

fn stage() -> impl Strategy<Value = Stage> {
    prop_oneof![
        4 => choice().prop_map(Stage::Choose),
        2 => expr().prop_map(|by| Stage::GroupBy { by, name: "by".into() }),
        1 => Just(Stage::Merge),
        2 => (scalar(), comparison(), scalar()).prop_map(|(left, how, right)| Stage::Where { left, how, right }),
    ]
}

const RELATIONS: [Relation; 5] = [
    Relation::Child,
    Relation::Parent,
    Relation::Descendant,
    Relation::Ancestor,
    Relation::Sibling,
];

prop_compose! {
    fn query()(
        stages in vec(stage(), 0..4), order in select(vec![Order::Newest, Order::Slowest]), spans_per_set in 0..4usize,
    ) -> SummariesQuery {
        let name = || Expr::from(Column::Field(SpanField::Name));
        let named = |name| Filter::text_equals(Column::Field(SpanField::Name), name);
        let related = |how| Expr::Related(how, Box::new((named("a"), Expr::Column(Column::span("x")))));
        let mut columns = vec![Column::span("x").into(), Expr::Parent(Box::new(name()))];
        columns.extend(RELATIONS.map(related));
        SummariesQuery { stages, ..SummariesQuery::new(10, order, spans_per_set, columns) }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::effort::effort(500, 4_000)))]

    #[test]
    fn traces_are_found_and_summarised_as_documented(
        spans in vec(span(), 1..14), many in any::<bool>(), filter in filter(), query in query(), range in (0..6u64, 0..6u64),
    ) {
        // Many spans are looked up in another way.
        let idle = (0..if many { 30 } else { 0 }).map(|n: u8| Span {
            span_id: SpanId([100 + n; 8]),
            start: UnixNanos(9),
            end: UnixNanos(9),
            ..Span::default()
        });
        let naive = Naive::new(spans.into_iter().chain(idle).collect());
        let range = TimeRange::new(UnixNanos(range.0), UnixNanos(range.1));
        let first = naive.chosen(&Choice::Spans(filter.clone()), &(0..naive.0.len()).collect::<Vec<_>>());
        let sets = naive.stages(&query.stages, Vec::from_iter((!first.is_empty()).then_some((first, Vec::new()))));
        let place = |span: &usize| match query.order {
            Order::Newest => naive.0[*span].start.0,
            Order::Slowest => naive.0[*span].duration_nanos(),
        };
        let within = sets.iter().flat_map(|set| &set.0).filter(|span| range.contains(naive.0[**span].start));
        let rank = within.map(place).max();

        let program = TraceProgram::summarizing(&filter, &query).unwrap();
        let trace = Trace { trace_id: TraceId([7; 16]), spans: naive.0.clone() };
        let summary = program.summary_of(&trace, range);
        prop_assert_eq!(summary.as_ref().map(|summary| summary.rank), rank);
        let candidates = candidates(&filter, &query.stages).compile().unwrap();
        for span in sets.iter().flat_map(|set| &set.0) {
            prop_assert!(matches(&candidates, &naive.0[*span]), "{:?}", candidates);
        }
        let Some(summary) = summary else { return Ok(()) };
        prop_assert_eq!(summary.sets.len(), sets.len());
        for (found, (spans, attributes)) in summary.sets.iter().zip(&sets) {
            prop_assert_eq!(found.matched as usize, spans.len());
            prop_assert_eq!(&found.attributes, attributes);
            let mut best = spans.clone();
            if query.order == Order::Slowest {
                best.sort_by_key(|span| (std::cmp::Reverse(place(span)), *span));
            }
            best.truncate(query.spans_per_set);
            let columns: Vec<_> = query.columns.iter().map(|column| column.compile().unwrap()).collect();
            let shown = |span: usize| {
                let values: Vec<_> = columns.iter().map(|column| first_result(column, &Place(&naive, span))).collect();
                (naive.0[span].span_id, values)
            };
            let best: Vec<_> = best.into_iter().map(shown).collect();
            prop_assert_eq!(found.spans.iter().map(|span| (span.span_id, span.values.clone())).collect::<Vec<_>>(), best);
        }
        let counts = SpanCounts {
            spans: naive.0.len() as u64,
            errors: naive.0.iter().filter(|span| span.status_code == StatusCode::ERROR).count() as u64,
        };
        prop_assert_eq!(summary.counts(), counts);
    }
}

fn named(id: u8, parent: u8, name: &str, start: u64) -> Span {
    Span {
        trace_id: TraceId([7; 16]),
        span_id: SpanId([id; 8]),
        parent_span_id: (parent > 0).then_some(SpanId([parent; 8])),
        name: name.into(),
        start: UnixNanos(start),
        end: UnixNanos(start + 10),
        attributes: vec![Attribute::new("x", i64::from(id))],
        ..Span::default()
    }
}

#[test]
fn a_summary_says_what_the_trace_is_and_why_it_was_found() {
    let spans = vec![
        named(1, 0, "root", 100),
        named(2, 1, "call", 105),
        named(3, 1, "call", 110),
        named(4, 9, "lost", 120),
    ];
    let trace = Trace::new(TraceId([7; 16]), spans);
    let query = SummariesQuery::new(1, Order::Newest, 1, vec![Column::span("x").into()]);
    let calls = Filter::text_equals(Column::Field(SpanField::Name), "call");
    let program = TraceProgram::summarizing(&calls, &query).unwrap();
    let summary = program.summary_of(&trace, TimeRange::ALL).unwrap();
    let found = FoundSpan {
        span_id: SpanId([2; 8]),
        name: "call".into(),
        start: UnixNanos(105),
        duration: 10,
        values: vec![Some(2i64.into())],
    };
    let expected = TraceSummary {
        trace_id: TraceId([7; 16]),
        rank: 110,
        root: Some(RootSpan {
            service: "".into(),
            name: "root".into(),
        }),
        start: UnixNanos(100),
        end: UnixNanos(130),
        orphans: 1,
        services: [("".into(), SpanCounts { spans: 4, errors: 0 })].into(),
        sets: vec![FoundSet {
            matched: 2,
            attributes: Vec::new(),
            spans: vec![found],
        }],
    };
    assert_eq!(summary, expected);
}

#[test]
fn a_long_chain_of_spans_is_judged_without_deep_calls() {
    let mut spans: Vec<Span> = (1..200_000u64)
        .map(|n| Span {
            span_id: SpanId(n.to_be_bytes()),
            parent_span_id: (n > 1).then(|| SpanId((n - 1).to_be_bytes())),
            // The other way round than their clocks say.
            start: UnixNanos(1_000_000 - n),
            ..Span::default()
        })
        .collect();
    spans.iter_mut().take(1).for_each(|root| root.name = "root".into());
    let name = |name: &str| Choice::Spans(Filter::text_equals(Column::Field(SpanField::Name), name));
    let below = Choice::Related {
        how: Relation::Descendant,
        keep: Keep::Related,
        sides: Box::new((name("root"), Choice::Spans(Filter::All))),
    };
    let query = SummariesQuery {
        stages: vec![Stage::Choose(below)],
        ..SummariesQuery::new(1, Order::Newest, 0, Vec::new())
    };
    let program = TraceProgram::summarizing(&Filter::All, &query).unwrap();
    let trace = Trace::new(TraceId([7; 16]), spans);
    let summary = program.summary_of(&trace, TimeRange::ALL).unwrap();
    assert_eq!(summary.sets[0].matched, 199_998);
}

/// Each span of a trace is asked for the trace's duration and root: to look at all others each time would take minutes.
#[test]
fn what_is_the_same_for_all_spans_is_found_out_once() {
    let spans = (1..=50_000u64).map(|n| Span {
        span_id: SpanId(n.to_be_bytes()),
        parent_span_id: Some(SpanId(u64::MAX.to_be_bytes())),
        start: UnixNanos(n),
        ..Span::default()
    });
    let trace = Trace::new(TraceId([7; 16]), spans.collect());
    let lasts = Filter::compare(
        Expr::Trace(TraceField::Duration),
        Comparison::Equal,
        Expr::Value(49_999i64.into()),
    );
    let has_root = Filter::value(Expr::Trace(TraceField::RootName), Predicate::Exists);
    let query = SummariesQuery::new(1, Order::Newest, 0, Vec::new());
    let program = TraceProgram::summarizing(&lasts.and(!has_root), &query).unwrap();
    let begun = std::time::Instant::now();
    let summary = program.summary_of(&trace, TimeRange::ALL).unwrap();
    assert_eq!(summary.sets[0].matched, 50_000);
    assert!(begun.elapsed().as_secs() < 10, "{:?}", begun.elapsed());
}

/// A span may have thousands of events: to compute with each three of them would take hours.
#[test]
fn sets_are_grouped_by_few_attributes_of_any_event() {
    let is_allowed = |keys: &[&str]| {
        let events = keys.iter().map(|key| Expr::Column(Column::event(*key)));
        let sum = events.reduce(|left, right| Expr::Arithmetic(Arithmetic::Add, Box::new((left, right))));
        let stage = Stage::GroupBy {
            by: sum.unwrap(),
            name: "sum".into(),
        };
        let query = SummariesQuery {
            stages: vec![stage],
            ..SummariesQuery::new(1, Order::Newest, 0, Vec::new())
        };
        TraceProgram::new(&Filter::All, &query).is_ok()
    };
    assert!(is_allowed(&["a", "b"]) && !is_allowed(&["a", "b", "c"]));
}

#[test]
fn many_conditions_hold_as_few_do() {
    let is = |x: i64| {
        let x = Filter::compare(Column::span("x"), Comparison::Equal, Expr::Value(x.into()));
        Choice::Spans(Filter::text_equals(Column::Field(SpanField::Name), "call").and(x))
    };
    let trace = Trace::new(
        TraceId([7; 16]),
        vec![named(1, 0, "root", 1), named(2, 1, "call", 2), named(3, 1, "call", 3)],
    );
    let found = |last: i64| {
        // The last one comes when there are more conditions than a span has bits.
        let any = (100..180)
            .chain([last])
            .map(is)
            .fold(is(99), |left, right| Choice::Either(Box::new((left, right))));
        let query = SummariesQuery {
            stages: vec![Stage::Choose(any)],
            ..SummariesQuery::new(1, Order::Newest, 0, Vec::new())
        };
        let program = TraceProgram::summarizing(&Filter::All, &query).unwrap();
        let summary = program.summary_of(&trace, TimeRange::ALL)?;
        Some(summary.sets[0].matched)
    };
    // The root has another name, and no span has 4.
    assert_eq!([1, 2, 3, 4].map(found), [None, Some(1), Some(1), None]);
}
