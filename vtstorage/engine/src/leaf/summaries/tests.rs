//! Compares summaries of random traces with the reference implementation, for any distribution of spans over heads and
//! blocks.

mod adjacency;
mod long_traces;
mod roots;
mod shared_ids;
mod slices;
mod trees;

use crate::leaf::aggregate::tests::{self as aggregates, groups};
use crate::leaf::testing::{filter, single_column, spans};
use crate::leaf::tests::{
    DEFAULT_LAYOUT, SpanLayout, comparable, distinct, layouts, plan, ranges, run_plan, some_spans, view,
};
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::traces::{
    RelationMode, SpanFunction, SpanGroupKey, SpanGroupsQuery, SpanRelation, SpanSelector, SpanSetAggregate,
    SpanSetScalar, SpanSetStage, SummariesQuery,
};
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, CompareOp, DifferenceCategory, DifferencesQuery,
    FunctionKind, GroupKey, QueryResult, QueryShape, SpanExpr, SpanField, SpanFilter, TraceField, TraceOrder,
    TrackedFieldValues,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeSet;

fn selector() -> BoxedStrategy<SpanSelector> {
    use SpanRelation::{Ancestor, Child, Descendant, Parent, Sibling};
    let relation = || select(vec![Child, Parent, Descendant, Ancestor, Sibling]);
    let mode = || {
        select(vec![
            RelationMode::Related,
            RelationMode::Related,
            RelationMode::Unrelated,
            RelationMode::Both,
        ])
    };
    let sides = (filter(), filter())
        .prop_map(|(left, right)| Box::new((SpanSelector::Spans(left), SpanSelector::Spans(right))));
    let equals_parent = (single_column(), single_column()).prop_map(|(parent_column, span_column)| {
        let parent_column = SpanExpr::Parent(Box::new(SpanExpr::Column(parent_column)));
        SpanSelector::Spans(SpanFilter::compare(
            parent_column,
            CompareOp::Equal,
            SpanExpr::Column(span_column),
        ))
    });
    prop_oneof![
        2 => filter().prop_map(SpanSelector::Spans),
        4 => (relation(), mode(), sides.clone()).prop_map(|(relation, mode, sides)| SpanSelector::Related { relation, mode, sides }),
        1 => sides.clone().prop_map(SpanSelector::Both),
        1 => sides.prop_map(SpanSelector::Either),
        1 => equals_parent,
    ]
    .boxed()
}

fn stage() -> impl Strategy<Value = SpanSetStage> {
    let group = single_column().prop_map(|by| SpanSetStage::GroupBy {
        by: by.into(),
        name: "by".into(),
    });
    let count = (0..4i64).prop_map(|count| SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(SpanSetAggregate::Count, "count".into()),
        op: CompareOp::Greater,
        right: SpanSetScalar::Value(count.into()),
    });
    let greatest = single_column().prop_map(|column| SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(SpanSetAggregate::Greatest(column.into()), "max".into()),
        op: CompareOp::AtLeast,
        right: SpanSetScalar::Value(1i64.into()),
    });
    prop_oneof![6 => selector().prop_map(SpanSetStage::Select), 1 => group, 1 => count, 1 => greatest]
}

prop_compose! {
    fn query()(
        stages in vec(stage(), 0..3), limit in 0..7usize, order in select(vec![TraceOrder::Newest, TraceOrder::Slowest]),
        column in single_column(),
    ) -> SummariesQuery {
        let columns = vec![column.into(), SpanExpr::Trace(TraceField::RootName)];
        SummariesQuery { stages, ..SummariesQuery::new(limit, order, 3, columns) }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 512)))]

    #[test]
    fn summaries_match_the_reference_for_any_span_layout(
        spans in spans(60).prop_map(distinct), filter in filter(), queries in vec((query(), ranges()), 1..4),
        spread in layouts(), with_duplicates in any::<bool>(),
    ) {
        let mut spans = spans;
        if with_duplicates {
            spans.extend(spans.clone());
        }
        let view = view(&spans, spread);
        for (query, range) in queries {
            let plan = plan(QueryShape::Summaries(query), filter.clone(), range);
            let expected = common_memory_store::evaluate_plan(&plan, &spans, &QueryContext::unlimited()).unwrap();
            let found = run_plan(&plan, &view, QueryContext::unlimited()).unwrap();
            prop_assert_eq!(comparable(found), comparable(expected), "{:?}", plan);
        }
    }
}

fn count_function() -> SpanFunction {
    span_function(FunctionKind::Count, None)
}

fn span_function(kind: FunctionKind, column: Option<Column>) -> SpanFunction {
    SpanFunction {
        kind,
        input: column.map(SpanExpr::Column),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 512)))]

    #[test]
    fn span_groups_match_the_reference_for_any_span_layout(
        spans in spans(60).prop_map(distinct), filter in filter(), stages in vec(stage(), 0..3), range in ranges(),
        by in vec(single_column(), 0..3), fields in vec(single_column(), 0..3), spread in layouts(),
    ) {
        let duration = Column::Field(SpanField::Duration);
        let functions = vec![
            span_function(FunctionKind::Count, None),
            span_function(FunctionKind::Sum, Some(duration.clone())),
            span_function(FunctionKind::Max, Some(duration)),
        ];
        let by = by.into_iter().map(|column| SpanGroupKey { expr: SpanExpr::Column(column), bucket: None });
        let of_each = fields.into_iter().map(|column| TrackedFieldValues { column, values: Vec::new() });
        let query = SpanGroupsQuery { stages, by: by.collect(), functions, per_field: of_each.collect() };
        let plan = plan(QueryShape::SpanGroups(query), filter, range);
        let expected = common_memory_store::evaluate_plan(&plan, &spans, &QueryContext::unlimited()).unwrap();
        let found = run_plan(&plan, &view(&spans, spread), QueryContext::unlimited()).unwrap();
        prop_assert_eq!(aggregates::comparable(groups(found)), aggregates::comparable(groups(expected)), "{:?}", plan);
    }

    /// Without whole-trace conditions, a span groups query must return the same numbers as a plain aggregate.
    #[test]
    fn span_groups_without_stages_match_plain_aggregates(
        spans in spans(60).prop_map(distinct), filter in filter(), range in ranges(), by in vec(single_column(), 0..3),
    ) {
        let keys = by.iter().map(|column| GroupKey { column: column.clone(), bucket: None }).collect();
        let count = AggregateFunction { kind: FunctionKind::Count, columns: Vec::new(), condition: None };
        let per_span = AggregateQuery { by: keys, functions: vec![count] };
        let by = by.into_iter().map(|column| SpanGroupKey { expr: SpanExpr::Column(column), bucket: None });
        let functions = vec![span_function(FunctionKind::Count, None)];
        let per_trace = SpanGroupsQuery { stages: Vec::new(), by: by.collect(), functions, per_field: Vec::new() };
        let run = |shape| {
            let plan = plan(shape, filter.clone(), range);
            aggregates::comparable(groups(common_memory_store::evaluate_plan(&plan, &spans, &QueryContext::unlimited()).unwrap()))
        };
        prop_assert_eq!(run(QueryShape::SpanGroups(per_trace)), run(QueryShape::Aggregate(per_span)));
    }

    #[test]
    fn span_groups_count_field_values_like_differences_queries(
        spans in spans(60).prop_map(distinct), filter in filter(), selection in filter(), range in ranges(),
    ) {
        let run = |shape| {
            let plan = plan(shape, filter.clone(), range);
            groups(common_memory_store::evaluate_plan(&plan, &spans, &QueryContext::unlimited()).unwrap())
        };
        let counted = |groups: &AggregateGroups| {
            let values = DifferencesQuery::decode_counts(groups).filter_map(|counted| match counted.category {
                DifferenceCategory::Value(column, value) => {
                    Some((column, format!("{value:?}"), counted.is_selected, counted.spans))
                }
                _ => None,
            });
            values.collect::<BTreeSet<_>>()
        };
        let per_span = counted(&run(QueryShape::Differences(DifferencesQuery::new(selection.clone()))));
        let fields: BTreeSet<Column> = per_span.iter().map(|(column, ..)| column.clone()).collect();
        let key = |expr| SpanGroupKey { expr, bucket: None };
        let per_trace = SpanGroupsQuery {
            stages: Vec::new(),
            by: vec![key(SpanExpr::Value(AttrValue::Empty)), key(SpanExpr::Holds(selection.into()))],
            functions: vec![count_function()],
            per_field: fields.into_iter().map(|column| TrackedFieldValues { column, values: Vec::new() }).collect(),
        };
        // Without any field, all spans would form one group.
        if !per_span.is_empty() {
            prop_assert_eq!(counted(&run(QueryShape::SpanGroups(per_trace))), per_span);
        }
    }
}

#[test]
fn memory_is_accounted_and_released() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let spans = spans(60).new_tree(&mut runner).unwrap().current();
    let spread = SpanLayout {
        heads: 1,
        blocks: 2,
        consecutive: false,
        max_columns: 1_024,
    };
    let name = || {
        SpanSelector::Spans(SpanFilter::Test(
            Column::Field(SpanField::Name),
            common_plan::query::Predicate::Exists,
        ))
    };
    let related = SpanSelector::Related {
        relation: SpanRelation::Descendant,
        mode: RelationMode::Unrelated,
        sides: Box::new((name(), name())),
    };
    let query = SummariesQuery {
        stages: vec![SpanSetStage::Select(related)],
        ..SummariesQuery::new(10, TraceOrder::Newest, 3, Vec::new())
    };
    let plan = plan(QueryShape::Summaries(query), SpanFilter::All, TimeRange::ALL);
    let view = view(&spans, spread);
    let context = QueryContext::new(std::time::Duration::from_secs(60), 1 << 20);
    run_plan(&plan, &view, context.clone()).unwrap();
    assert_eq!(context.memory_used(), 0);
    let small = QueryContext::new(std::time::Duration::from_secs(60), 1_000);
    let result = run_plan(&plan, &view, small);
    assert!(matches!(result, Err(QueryError::OverBudget { .. })), "{result:?}");
}

#[test]
fn groups_are_accounted_while_they_grow() {
    let quantile = span_function(
        FunctionKind::Quantile { at: vec![0.5] },
        Some(Column::Field(SpanField::Duration)),
    );
    let by = SpanGroupKey {
        expr: Column::Field(SpanField::TraceId).into(),
        bucket: None,
    };
    // Each of the 49 groups has about 10 KB of states.
    let query = SpanGroupsQuery {
        stages: Vec::new(),
        by: vec![by],
        functions: vec![quantile; 100],
        per_field: Vec::new(),
    };
    let plan = plan(QueryShape::SpanGroups(query), SpanFilter::All, TimeRange::ALL);
    let view = view(&some_spans(), DEFAULT_LAYOUT);
    let enough = QueryContext::new(std::time::Duration::from_secs(60), 8 << 20);
    assert_eq!(groups(run_plan(&plan, &view, enough.clone()).unwrap()).len(), 49);
    assert_eq!(enough.memory_used(), 0);
    let small = QueryContext::new(std::time::Duration::from_secs(60), 100_000);
    let result = run_plan(&plan, &view, small.clone());
    assert!(matches!(result, Err(QueryError::OverBudget { .. })), "{result:?}");
    assert_eq!(small.memory_used(), 0);
}

/// In a long trace, a block's row points to the last span that has its parent's id, but the first such span is the
/// parent.
#[test]
fn the_first_span_with_a_duplicate_id_is_the_parent() {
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
        let name = SpanExpr::Value(AttrValue::Str(name.into()));
        SpanFilter::compare(SpanExpr::Column(Column::Field(SpanField::Name)), CompareOp::Equal, name)
    };
    let children_of = |parent: &str| {
        let related = SpanSelector::Related {
            relation: SpanRelation::Child,
            mode: RelationMode::Related,
            sides: Box::new((SpanSelector::Spans(named(parent)), SpanSelector::Spans(named("child")))),
        };
        let query = SummariesQuery {
            stages: vec![SpanSetStage::Select(related)],
            ..SummariesQuery::new(10, TraceOrder::Newest, 3, Vec::new())
        };
        let plan = plan(QueryShape::Summaries(query), SpanFilter::All, TimeRange::ALL);
        let block = SpanLayout {
            heads: 0,
            blocks: 1,
            consecutive: true,
            max_columns: 1_024,
        };
        match run_plan(&plan, &view(&spans, block), QueryContext::unlimited()) {
            Ok(QueryResult::Summaries { found, .. }) => found.len(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!((children_of("first"), children_of("second")), (1, 0));
}
