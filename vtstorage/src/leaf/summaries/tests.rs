//! Summaries of random traces, wherever their spans lie, against the reference.

mod roots;
mod slices;

use crate::leaf::aggregate::tests::{self as aggregates, groups};
use crate::leaf::testing::{filter, single_column, spans};
use crate::leaf::tests::{SPREAD, Spread, answer, comparable, distinct, plan, ranges, some_spans, spreads, view};
use common::contract::{QueryContext, QueryError};
use common::ids::{SpanId, TraceId};
use common::memory;
use common::query::traces::{
    Aggregate, Choice, Keep, Relation, Scalar, SpanFunction, SpanGroupsQuery, SpanKey, Stage, SummariesQuery,
};
use common::query::{
    AggregateQuery, Answer, Column, Comparison, CountedOf, DifferencesQuery, Expr, FieldValues, Filter, Function,
    FunctionKind, GroupKey, Groups, Order, Shape, SpanField, TraceField,
};
use common::span::Span;
use common::time::{TimeRange, UnixNanos};
use common::value::AttrValue;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeSet;

fn choice() -> BoxedStrategy<Choice> {
    use Relation::{Ancestor, Child, Descendant, Parent, Sibling};
    let how = || select(vec![Child, Parent, Descendant, Ancestor, Sibling]);
    let keep = || select(vec![Keep::Related, Keep::Related, Keep::Unrelated, Keep::Both]);
    let sides = (filter(), filter()).prop_map(|(left, right)| Box::new((Choice::Spans(left), Choice::Spans(right))));
    let below_parent = (single_column(), single_column()).prop_map(|(of_parent, own)| {
        let of_parent = Expr::Parent(Box::new(Expr::Column(of_parent)));
        Choice::Spans(Filter::compare(of_parent, Comparison::Equal, Expr::Column(own)))
    });
    prop_oneof![
        2 => filter().prop_map(Choice::Spans),
        4 => (how(), keep(), sides.clone()).prop_map(|(how, keep, sides)| Choice::Related { how, keep, sides }),
        1 => sides.clone().prop_map(Choice::Both),
        1 => sides.prop_map(Choice::Either),
        1 => below_parent,
    ]
    .boxed()
}

fn stage() -> impl Strategy<Value = Stage> {
    let group = single_column().prop_map(|by| Stage::GroupBy {
        by: by.into(),
        name: "by".into(),
    });
    let count = (0..4i64).prop_map(|count| Stage::Where {
        left: Scalar::Aggregate(Aggregate::Count, "count".into()),
        how: Comparison::Greater,
        right: Scalar::Value(count.into()),
    });
    let greatest = single_column().prop_map(|of| Stage::Where {
        left: Scalar::Aggregate(Aggregate::Greatest(of.into()), "max".into()),
        how: Comparison::AtLeast,
        right: Scalar::Value(1i64.into()),
    });
    prop_oneof![6 => choice().prop_map(Stage::Choose), 1 => group, 1 => count, 1 => greatest]
}

prop_compose! {
    fn query()(
        stages in vec(stage(), 0..3), limit in 0..7usize, order in select(vec![Order::Newest, Order::Slowest]),
        column in single_column(),
    ) -> SummariesQuery {
        let columns = vec![column.into(), Expr::Trace(TraceField::RootName)];
        SummariesQuery { stages, ..SummariesQuery::new(limit, order, 3, columns) }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common::effort::effort(64, 512)))]

    #[test]
    fn traces_are_judged_whole_wherever_their_spans_lie(
        spans in spans(60).prop_map(distinct), filter in filter(), queries in vec((query(), ranges()), 1..4),
        spread in spreads(), repeats in any::<bool>(),
    ) {
        let mut spans = spans;
        if repeats {
            spans.extend(spans.clone());
        }
        let view = view(&spans, spread);
        for (query, range) in queries {
            let plan = plan(Shape::Summaries(query), filter.clone(), range);
            let expected = memory::answer(&plan, &spans, &QueryContext::unlimited()).unwrap();
            let found = answer(&plan, &view, QueryContext::unlimited()).unwrap();
            prop_assert_eq!(comparable(found), comparable(expected), "{:?}", plan);
        }
    }
}

fn counted_spans() -> SpanFunction {
    counted(FunctionKind::Count, None)
}

fn counted(kind: FunctionKind, of: Option<Column>) -> SpanFunction {
    SpanFunction {
        kind,
        of: of.map(Expr::Column),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common::effort::effort(64, 512)))]

    #[test]
    fn spans_of_whole_traces_are_grouped_wherever_they_lie(
        spans in spans(60).prop_map(distinct), filter in filter(), stages in vec(stage(), 0..3), range in ranges(),
        by in vec(single_column(), 0..3), fields in vec(single_column(), 0..3), spread in spreads(),
    ) {
        let duration = Column::Field(SpanField::Duration);
        let functions = vec![
            counted(FunctionKind::Count, None),
            counted(FunctionKind::Sum, Some(duration.clone())),
            counted(FunctionKind::Max, Some(duration)),
        ];
        let by = by.into_iter().map(|column| SpanKey { of: Expr::Column(column), bucket: None });
        let of_each = fields.into_iter().map(|column| FieldValues { column, values: Vec::new() });
        let query = SpanGroupsQuery { stages, by: by.collect(), functions, of_each: of_each.collect() };
        let plan = plan(Shape::SpanGroups(query), filter, range);
        let expected = memory::answer(&plan, &spans, &QueryContext::unlimited()).unwrap();
        let found = answer(&plan, &view(&spans, spread), QueryContext::unlimited()).unwrap();
        prop_assert_eq!(aggregates::comparable(groups(found)), aggregates::comparable(groups(expected)), "{:?}", plan);
    }

    /// Without conditions on whole traces it is another way to the same numbers.
    #[test]
    fn groups_are_those_of_single_spans(
        spans in spans(60).prop_map(distinct), filter in filter(), range in ranges(), by in vec(single_column(), 0..3),
    ) {
        let keys = by.iter().map(|column| GroupKey { column: column.clone(), bucket: None }).collect();
        let count = Function { kind: FunctionKind::Count, columns: Vec::new(), condition: None };
        let of_spans = AggregateQuery { by: keys, functions: vec![count] };
        let by = by.into_iter().map(|column| SpanKey { of: Expr::Column(column), bucket: None });
        let functions = vec![counted(FunctionKind::Count, None)];
        let of_traces = SpanGroupsQuery { stages: Vec::new(), by: by.collect(), functions, of_each: Vec::new() };
        let ask = |shape| {
            let plan = plan(shape, filter.clone(), range);
            aggregates::comparable(groups(memory::answer(&plan, &spans, &QueryContext::unlimited()).unwrap()))
        };
        prop_assert_eq!(ask(Shape::SpanGroups(of_traces)), ask(Shape::Aggregate(of_spans)));
    }

    #[test]
    fn values_of_fields_are_counted_as_those_of_single_spans(
        spans in spans(60).prop_map(distinct), filter in filter(), selection in filter(), range in ranges(),
    ) {
        let ask = |shape| {
            let plan = plan(shape, filter.clone(), range);
            groups(memory::answer(&plan, &spans, &QueryContext::unlimited()).unwrap())
        };
        let counted = |groups: &Groups| {
            let values = DifferencesQuery::counted(groups).filter_map(|counted| match counted.of {
                CountedOf::Value(column, value) => {
                    Some((column, format!("{value:?}"), counted.is_selected, counted.spans))
                }
                _ => None,
            });
            values.collect::<BTreeSet<_>>()
        };
        let of_spans = counted(&ask(Shape::Differences(DifferencesQuery::new(selection.clone()))));
        let fields: BTreeSet<Column> = of_spans.iter().map(|(column, ..)| column.clone()).collect();
        let key = |of| SpanKey { of, bucket: None };
        let of_traces = SpanGroupsQuery {
            stages: Vec::new(),
            by: vec![key(Expr::Value(AttrValue::Empty)), key(Expr::Holds(selection.into()))],
            functions: vec![counted_spans()],
            of_each: fields.into_iter().map(|column| FieldValues { column, values: Vec::new() }).collect(),
        };
        // Without a field, all spans would be one group.
        if !of_spans.is_empty() {
            prop_assert_eq!(counted(&ask(Shape::SpanGroups(of_traces))), of_spans);
        }
    }
}

#[test]
fn memory_is_accounted_and_given_back() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let spans = spans(60).new_tree(&mut runner).unwrap().current();
    let spread = Spread {
        heads: 1,
        blocks: 2,
        runs: false,
        max_columns: 1_024,
    };
    let name = || {
        Choice::Spans(Filter::Test(
            Column::Field(SpanField::Name),
            common::query::Predicate::Exists,
        ))
    };
    let related = Choice::Related {
        how: Relation::Descendant,
        keep: Keep::Unrelated,
        sides: Box::new((name(), name())),
    };
    let query = SummariesQuery {
        stages: vec![Stage::Choose(related)],
        ..SummariesQuery::new(10, Order::Newest, 3, Vec::new())
    };
    let plan = plan(Shape::Summaries(query), Filter::All, TimeRange::ALL);
    let view = view(&spans, spread);
    let context = QueryContext::new(std::time::Duration::from_secs(60), 1 << 20);
    answer(&plan, &view, context.clone()).unwrap();
    assert_eq!(context.memory_used(), 0);
    let small = QueryContext::new(std::time::Duration::from_secs(60), 1_000);
    let refused = answer(&plan, &view, small);
    assert!(matches!(refused, Err(QueryError::OverBudget { .. })), "{refused:?}");
}

#[test]
fn groups_are_accounted_while_they_grow() {
    let quantile = counted(
        FunctionKind::Quantile { at: vec![0.5] },
        Some(Column::Field(SpanField::Duration)),
    );
    let by = SpanKey {
        of: Column::Field(SpanField::TraceId).into(),
        bucket: None,
    };
    // Each of the 49 groups has some 10 KB of states.
    let query = SpanGroupsQuery {
        stages: Vec::new(),
        by: vec![by],
        functions: vec![quantile; 100],
        of_each: Vec::new(),
    };
    let plan = plan(Shape::SpanGroups(query), Filter::All, TimeRange::ALL);
    let view = view(&some_spans(), SPREAD);
    let enough = QueryContext::new(std::time::Duration::from_secs(60), 8 << 20);
    assert_eq!(groups(answer(&plan, &view, enough.clone()).unwrap()).len(), 49);
    assert_eq!(enough.memory_used(), 0);
    let small = QueryContext::new(std::time::Duration::from_secs(60), 100_000);
    let refused = answer(&plan, &view, small.clone());
    assert!(matches!(refused, Err(QueryError::OverBudget { .. })), "{refused:?}");
    assert_eq!(small.memory_used(), 0);
}

/// A block's row of a long trace knows the last span with its parent's id.
#[test]
fn the_first_of_spans_with_the_same_id_is_the_parent() {
    let span = |number: u64, name: &str, id: u8, parent: Option<u8>| Span {
        trace_id: TraceId([1; 16]),
        span_id: SpanId([id; 8]),
        parent_span_id: parent.map(|id| SpanId([id; 8])),
        name: name.into(),
        start: UnixNanos(number),
        end: UnixNanos(number + 1),
        ..Span::default()
    };
    let mut spans = vec![span(0, "first", 1, None), span(1, "second", 1, None)];
    spans.extend((2..40).map(|number| span(number, "child", number as u8, Some(1))));
    let named = |name: &str| {
        let name = Expr::Value(AttrValue::Str(name.into()));
        Filter::compare(Expr::Column(Column::Field(SpanField::Name)), Comparison::Equal, name)
    };
    let children_of = |parent: &str| {
        let related = Choice::Related {
            how: Relation::Child,
            keep: Keep::Related,
            sides: Box::new((Choice::Spans(named(parent)), Choice::Spans(named("child")))),
        };
        let query = SummariesQuery {
            stages: vec![Stage::Choose(related)],
            ..SummariesQuery::new(10, Order::Newest, 3, Vec::new())
        };
        let plan = plan(Shape::Summaries(query), Filter::All, TimeRange::ALL);
        let block = Spread {
            heads: 0,
            blocks: 1,
            runs: true,
            max_columns: 1_024,
        };
        match answer(&plan, &view(&spans, block), QueryContext::unlimited()) {
            Ok(Answer::Summaries { found, .. }) => found.len(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!((children_of("first"), children_of("second")), (1, 0));
}
