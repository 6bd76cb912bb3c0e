//! Checks random conditions on random traces against a naive evaluator that follows the documentation.

mod naive;

use super::*;
use crate::query::eval::{ColumnValue, matches};
use crate::query::{Column, ColumnAccess, Predicate, SpanField, TraceField, first_expr_value};
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Resource, Span, StatusCode, Trace};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::Attribute;
use naive::{NaiveSpanRef, NaiveTrace};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeSet;

prop_compose! {
    fn span()(
        ids in (1..12u8, 0..14u8), name in select(vec!["a", "b", "c"]), start in 0..6u64, duration in 0..9u64,
        x in proptest::option::of(-2..4i64), is_error in any::<bool>(), service in select(vec!["s", "t"]),
    ) -> Span {
        Span {
            trace_id: TraceId([7; 16]),
            span_id: SpanId([ids.0; 8]),
            parent_span_id: (1..12).contains(&ids.1).then_some(SpanId([ids.1; 8])),
            name: name.into(),
            start: UnixNanos(start),
            end: UnixNanos(start + duration),
            attributes: x.map(|x| Attribute::new("x", x)).into_iter().collect(),
            status_code: if is_error { StatusCode::ERROR } else { StatusCode::UNSET },
            resource: Resource { attributes: vec![Attribute::new("service.name", service)], ..Resource::default() }.into(),
            ..Span::default()
        }
    }
}

fn expr() -> impl Strategy<Value = SpanExpr> {
    use TraceField::{Children, Duration, NestedLeft, NestedParent, NestedRight};
    let column = || {
        select(vec![
            Column::span("x"),
            Column::Field(SpanField::Duration),
            Column::Field(SpanField::Start),
        ])
    };
    prop_oneof![
        4 => column().prop_map(SpanExpr::Column),
        1 => column().prop_map(|column| SpanExpr::Parent(Box::new(column.into()))),
        2 => select(vec![Duration, Children, NestedLeft, NestedRight, NestedParent]).prop_map(SpanExpr::Trace),
    ]
}

fn comparison() -> impl Strategy<Value = CompareOp> {
    use CompareOp::{AtLeast, AtMost, Equal, Greater, Less, NotEqual};
    select(vec![Equal, NotEqual, Less, AtMost, Greater, AtLeast])
}

fn filter() -> BoxedStrategy<SpanFilter> {
    let name = || select(vec!["a", "b", "c"]);
    let text =
        |column: SpanExpr, text: &str| SpanFilter::compare(column, CompareOp::Equal, SpanExpr::Value(text.into()));
    let leaf = prop_oneof![
        1 => Just(SpanFilter::All),
        6 => name().prop_map(move |name| text(Column::Field(SpanField::Name).into(), name)),
        1 => name().prop_map(move |name| text(SpanExpr::Trace(TraceField::RootName), name)),
        1 => select(vec!["s", "t"]).prop_map(move |name| text(SpanExpr::Trace(TraceField::RootService), name)),
        3 => (expr(), comparison(), expr()).prop_map(|(left, op, right)| SpanFilter::compare(left, op, right)),
        3 => (expr(), comparison(), -2..9i64).prop_map(|(left, op, right)| {
            SpanFilter::compare(left, op, SpanExpr::Value(right.into()))
        }),
        1 => Just(SpanFilter::Test(Column::span("x"), Predicate::Exists)),
    ];
    let nested = leaf.prop_recursive(2, 6, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 1..3).prop_map(SpanFilter::And),
            vec(inner.clone(), 1..3).prop_map(SpanFilter::Or),
            inner.prop_map(|filter| !filter),
        ]
    });
    nested.boxed()
}

fn scalar() -> impl Strategy<Value = SpanSetScalar> {
    let aggregate = (0..5usize, expr()).prop_map(|(which, arg)| match which {
        0 => SpanSetAggregate::Count,
        1 => SpanSetAggregate::Sum(arg),
        2 => SpanSetAggregate::Average(arg),
        3 => SpanSetAggregate::Least(arg),
        _ => SpanSetAggregate::Greatest(arg),
    });
    let leaf = prop_oneof![
        (0..6i64).prop_map(|number| SpanSetScalar::Value(number.into())),
        aggregate.prop_map(|aggregate| SpanSetScalar::Aggregate(aggregate, "n".into())),
    ];
    leaf.prop_recursive(1, 3, 2, |inner| {
        let sums = (
            select(vec![ArithmeticOp::Add, ArithmeticOp::Multiply]),
            inner.clone(),
            inner.clone(),
        );
        let subquery = (filter(), inner).prop_map(|(filter, number)| {
            let chosen = vec![SpanSetStage::Select(SpanSelector::Spans(filter))];
            SpanSetScalar::Subquery(Box::new((chosen, number)))
        });
        prop_oneof![
            sums.prop_map(|(op, left, right)| SpanSetScalar::Arithmetic(op, Box::new((left, right)))),
            subquery,
        ]
    })
}

fn selector() -> BoxedStrategy<SpanSelector> {
    use SpanRelation::{Ancestor, Child, Descendant, Parent, Sibling};
    let leaf = filter().prop_map(SpanSelector::Spans);
    let nested = leaf.prop_recursive(2, 5, 2, |inner| {
        let sides = (inner.clone(), inner.clone()).prop_map(Box::new);
        let relation = select(vec![Child, Parent, Descendant, Ancestor, Sibling]);
        let mode = select(vec![RelationMode::Related, RelationMode::Related, RelationMode::Unrelated, RelationMode::Both]);
        let counted = (inner, scalar(), comparison(), scalar()).prop_map(|(choice, left, op, right)| {
            SpanSelector::Stages(vec![SpanSetStage::Select(choice), SpanSetStage::Where { left, op, right }])
        });
        prop_oneof![
            1 => sides.clone().prop_map(SpanSelector::Both),
            1 => sides.clone().prop_map(SpanSelector::Either),
            6 => (relation, mode, sides).prop_map(|(relation, mode, sides)| SpanSelector::Related { relation, mode, sides }),
            1 => counted,
        ]
    });
    nested.boxed()
}

fn stage() -> impl Strategy<Value = SpanSetStage> {
    prop_oneof![
        4 => selector().prop_map(SpanSetStage::Select),
        2 => expr().prop_map(|by| SpanSetStage::GroupBy { by, name: "by".into() }),
        1 => Just(SpanSetStage::Merge),
        2 => (scalar(), comparison(), scalar()).prop_map(|(left, op, right)| SpanSetStage::Where { left, op, right }),
    ]
}

const RELATIONS: [SpanRelation; 5] = [
    SpanRelation::Child,
    SpanRelation::Parent,
    SpanRelation::Descendant,
    SpanRelation::Ancestor,
    SpanRelation::Sibling,
];

prop_compose! {
    fn query()(
        stages in vec(stage(), 0..4), order in select(vec![TraceOrder::Newest, TraceOrder::Slowest]), spans_per_set in 0..4usize,
    ) -> SummariesQuery {
        let name = || SpanExpr::from(Column::Field(SpanField::Name));
        let named = |name| SpanFilter::text_equals(Column::Field(SpanField::Name), name);
        let related = |relation| SpanExpr::Related(relation, Box::new((named("a"), SpanExpr::Column(Column::span("x")))));
        let mut columns = vec![Column::span("x").into(), SpanExpr::Parent(Box::new(name()))];
        columns.extend(RELATIONS.map(related));
        SummariesQuery { stages, ..SummariesQuery::new(10, order, spans_per_set, columns) }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(500, 4_000)))]

    #[test]
    fn traces_are_matched_and_summarized_as_documented(
        spans in vec(span(), 1..14), many in any::<bool>(), filter in filter(), query in query(), range in (0..6u64, 0..6u64),
    ) {
        // Large traces use a different parent lookup.
        let filler = (0..if many { 30 } else { 0 }).map(|n: u8| Span {
            span_id: SpanId([100 + n; 8]),
            start: UnixNanos(9),
            end: UnixNanos(9),
            ..Span::default()
        });
        let naive = NaiveTrace::new(spans.into_iter().chain(filler).collect());
        let range = TimeRange::new(UnixNanos(range.0), UnixNanos(range.1));
        let first = naive.select(&SpanSelector::Spans(filter.clone()), &(0..naive.0.len()).collect::<Vec<_>>());
        let sets = naive.stages(&query.stages, Vec::from_iter((!first.is_empty()).then_some((first, Vec::new()))));
        let sort_key = |span: &usize| match query.order {
            TraceOrder::Newest => naive.0[*span].start.0,
            TraceOrder::Slowest => naive.0[*span].duration_nanos(),
        };
        let within = sets.iter().flat_map(|set| &set.0).filter(|span| range.contains(naive.0[**span].start));
        let rank = within.map(sort_key).max();

        let compiled = CompiledTraceQuery::with_summaries(&filter, &query).unwrap();
        let trace = Trace { trace_id: TraceId([7; 16]), spans: naive.0.clone() };
        let summary = compiled.summarize_trace(&trace, range);
        prop_assert_eq!(summary.as_ref().map(|summary| summary.rank), rank);
        let candidates = candidate_filter(&filter, &query.stages).compile().unwrap();
        for span in sets.iter().flat_map(|set| &set.0) {
            prop_assert!(matches(&candidates, &naive.0[*span]), "{:?}", candidates);
        }
        let Some(summary) = summary else { return Ok(()) };
        prop_assert_eq!(summary.sets.len(), sets.len());
        for (found, (spans, attributes)) in summary.sets.iter().zip(&sets) {
            prop_assert_eq!(found.matched as usize, spans.len());
            prop_assert_eq!(&found.attributes, attributes);
            let mut best = spans.clone();
            if query.order == TraceOrder::Slowest {
                best.sort_by_key(|span| (std::cmp::Reverse(sort_key(span)), *span));
            }
            best.truncate(query.spans_per_set);
            let columns: Vec<_> = query.columns.iter().map(|column| column.compile().unwrap()).collect();
            let expected_span = |span: usize| {
                let values: Vec<_> = columns.iter().map(|column| first_expr_value(column, &NaiveSpanRef(&naive, span))).collect();
                (naive.0[span].span_id, values)
            };
            let best: Vec<_> = best.into_iter().map(expected_span).collect();
            prop_assert_eq!(found.spans.iter().map(|span| (span.span_id, span.values.clone())).collect::<Vec<_>>(), best);
        }
        let counts = SpanCounts {
            spans: naive.0.len() as u64,
            errors: naive.0.iter().filter(|span| span.status_code == StatusCode::ERROR).count() as u64,
        };
        prop_assert_eq!(summary.counts(), counts);
    }
}

fn named_span(id: u8, parent: u8, name: &str, start: u64) -> Span {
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
fn a_summary_describes_the_trace_and_its_matching_spans() {
    let spans = vec![
        named_span(1, 0, "root", 100),
        named_span(2, 1, "call", 105),
        named_span(3, 1, "call", 110),
        named_span(4, 9, "lost", 120),
    ];
    let trace = Trace::new(TraceId([7; 16]), spans);
    let query = SummariesQuery::new(1, TraceOrder::Newest, 1, vec![Column::span("x").into()]);
    let calls = SpanFilter::text_equals(Column::Field(SpanField::Name), "call");
    let compiled = CompiledTraceQuery::with_summaries(&calls, &query).unwrap();
    let summary = compiled.summarize_trace(&trace, TimeRange::ALL).unwrap();
    let found = MatchedSpan {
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
        sets: vec![MatchedSpanSet {
            matched: 2,
            attributes: Vec::new(),
            spans: vec![found],
        }],
    };
    assert_eq!(summary, expected);
}

#[test]
fn a_long_span_chain_is_evaluated_without_deep_recursion() {
    let mut spans: Vec<Span> = (1..200_000u64)
        .map(|n| Span {
            span_id: SpanId(n.to_be_bytes()),
            parent_span_id: (n > 1).then(|| SpanId((n - 1).to_be_bytes())),
            // Children start before their parents.
            start: UnixNanos(1_000_000 - n),
            ..Span::default()
        })
        .collect();
    spans.iter_mut().take(1).for_each(|root| root.name = "root".into());
    let name = |name: &str| SpanSelector::Spans(SpanFilter::text_equals(Column::Field(SpanField::Name), name));
    let below = SpanSelector::Related {
        relation: SpanRelation::Descendant,
        mode: RelationMode::Related,
        sides: Box::new((name("root"), SpanSelector::Spans(SpanFilter::All))),
    };
    let query = SummariesQuery {
        stages: vec![SpanSetStage::Select(below)],
        ..SummariesQuery::new(1, TraceOrder::Newest, 0, Vec::new())
    };
    let compiled = CompiledTraceQuery::with_summaries(&SpanFilter::All, &query).unwrap();
    let trace = Trace::new(TraceId([7; 16]), spans);
    let summary = compiled.summarize_trace(&trace, TimeRange::ALL).unwrap();
    assert_eq!(summary.sets[0].matched, 199_998);
}

/// Every span reads the trace's duration and root. Scanning all spans each time would take minutes.
#[test]
fn trace_level_fields_are_computed_once() {
    let spans = (1..=50_000u64).map(|n| Span {
        span_id: SpanId(n.to_be_bytes()),
        parent_span_id: Some(SpanId(u64::MAX.to_be_bytes())),
        start: UnixNanos(n),
        ..Span::default()
    });
    let trace = Trace::new(TraceId([7; 16]), spans.collect());
    let has_duration = SpanFilter::compare(
        SpanExpr::Trace(TraceField::Duration),
        CompareOp::Equal,
        SpanExpr::Value(49_999i64.into()),
    );
    let has_root = SpanFilter::value(SpanExpr::Trace(TraceField::RootName), Predicate::Exists);
    let query = SummariesQuery::new(1, TraceOrder::Newest, 0, Vec::new());
    let compiled = CompiledTraceQuery::with_summaries(&has_duration.and(!has_root), &query).unwrap();
    let started = std::time::Instant::now();
    let summary = compiled.summarize_trace(&trace, TimeRange::ALL).unwrap();
    assert_eq!(summary.sets[0].matched, 50_000);
    assert!(started.elapsed().as_secs() < 10, "{:?}", started.elapsed());
}

/// A span may have thousands of events. Evaluating every combination of three would take hours.
#[test]
fn group_by_limits_the_number_of_multi_valued_columns() {
    let is_allowed = |keys: &[&str]| {
        let events = keys.iter().map(|key| SpanExpr::Column(Column::event(*key)));
        let sum = events.reduce(|left, right| SpanExpr::Arithmetic(ArithmeticOp::Add, Box::new((left, right))));
        let stage = SpanSetStage::GroupBy {
            by: sum.unwrap(),
            name: "sum".into(),
        };
        let query = SummariesQuery {
            stages: vec![stage],
            ..SummariesQuery::new(1, TraceOrder::Newest, 0, Vec::new())
        };
        CompiledTraceQuery::new(&SpanFilter::All, &query).is_ok()
    };
    assert!(is_allowed(&["a", "b"]) && !is_allowed(&["a", "b", "c"]));
}

#[test]
fn conditions_beyond_the_filter_bit_limit_still_match() {
    let is = |x: i64| {
        let x = SpanFilter::compare(Column::span("x"), CompareOp::Equal, SpanExpr::Value(x.into()));
        SpanSelector::Spans(SpanFilter::text_equals(Column::Field(SpanField::Name), "call").and(x))
    };
    let trace = Trace::new(
        TraceId([7; 16]),
        vec![
            named_span(1, 0, "root", 1),
            named_span(2, 1, "call", 2),
            named_span(3, 1, "call", 3),
        ],
    );
    let found = |last: i64| {
        // The last condition is compiled after all filter bits are in use.
        let any = (100..180)
            .chain([last])
            .map(is)
            .fold(is(99), |left, right| SpanSelector::Either(Box::new((left, right))));
        let query = SummariesQuery {
            stages: vec![SpanSetStage::Select(any)],
            ..SummariesQuery::new(1, TraceOrder::Newest, 0, Vec::new())
        };
        let compiled = CompiledTraceQuery::with_summaries(&SpanFilter::All, &query).unwrap();
        let summary = compiled.summarize_trace(&trace, TimeRange::ALL)?;
        Some(summary.sets[0].matched)
    };
    // The root has a different name, and no span has `x` = 4.
    assert_eq!([1, 2, 3, 4].map(found), [None, Some(1), Some(1), None]);
}
