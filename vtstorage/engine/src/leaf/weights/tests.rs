use crate::leaf::aggregate::tests::groups;
use crate::leaf::testing::NOON;
use crate::leaf::tests::{SpanLayout, plan, run_plan, view};
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::states::State;
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, FunctionKind, GroupKey, QueryShape, RowOrder, RowProjection, RowsQuery,
    SpanField, SpanFilter, TraceOrder,
};
use std::collections::BTreeMap;

const IN_HEAD: SpanLayout = SpanLayout {
    heads: 1,
    blocks: 0,
    consecutive: true,
    max_columns: 1_024,
};

fn span(trace: u128, number: u64, name: &str) -> Span {
    Span {
        trace_id: TraceId(trace.to_be_bytes()),
        span_id: SpanId(number.to_be_bytes()),
        name: name.into(),
        start: UnixNanos(NOON + number),
        ..Span::default()
    }
}

fn count_by(fields: &[SpanField]) -> QueryShape {
    let key = |field: &SpanField| GroupKey {
        column: Column::Field(*field),
        bucket: None,
    };
    let count = AggregateFunction {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition: None,
    };
    QueryShape::Aggregate(AggregateQuery {
        by: fields.iter().map(key).collect(),
        functions: vec![count],
    })
}

/// Returns the counts by key strings, and whether they are flagged as estimates.
fn counts(spans: &[Span], spread: SpanLayout, by: &[SpanField]) -> (BTreeMap<Vec<String>, u64>, bool) {
    let plan = plan(count_by(by), SpanFilter::All, TimeRange::ALL);
    let context = QueryContext::unlimited();
    let groups = groups(run_plan(&plan, &view(spans, spread), context.clone()).unwrap());
    let count = |group| {
        let [State::Count(count)] = groups.group_states(group)[..] else {
            panic!("no count")
        };
        (
            groups.key(group).map(|value| value.text().into_owned()).collect(),
            count.get(),
        )
    };
    ((0..groups.len()).map(count).collect(), context.downsampled().is_set())
}

/// Returns two spans. The first has weight 20, stored after more attributes than there are columns. The second starts
/// later, and its sender has put a fake weight into a map attribute.
fn two_spans() -> [Span; 2] {
    let mut sampled = span(1, 1, "kept");
    sampled.attributes = (0..1_100).map(|key| Attribute::new(key.to_string(), 1i64)).collect();
    sampled.set_weight(20);
    let mut unweighted = span(2, 2, "whole");
    let map = AttrValue::Map(vec![Attribute::new("stands_for", 9i64)]);
    unweighted.attributes.push(Attribute::new("vt", map));
    [sampled, unweighted]
}

#[test]
fn weights_apply_beyond_the_column_limit_but_not_within_a_trace() {
    let in_block = SpanLayout {
        heads: 0,
        blocks: 1,
        max_columns: 2,
        ..IN_HEAD
    };
    for spread in [IN_HEAD, in_block] {
        assert_eq!(counts(&two_spans(), spread, &[]), ([(Vec::new(), 21)].into(), true));
        let (by_trace, is_estimate) = counts(&two_spans(), spread, &[SpanField::TraceId]);
        assert_eq!(
            (Vec::from_iter(by_trace.into_values()), is_estimate),
            (vec![1, 1], false)
        );
    }
}

#[test]
fn clients_without_weight_support_can_search_but_not_count() {
    let view = view(&two_spans(), IN_HEAD);
    let run = |shape: &QueryShape, range| {
        let context = QueryContext::unlimited();
        context.forbid_weights();
        run_plan(&plan(shape.clone(), SpanFilter::All, range), &view, context)
    };
    let rows = QueryShape::Rows(RowsQuery {
        projection: RowProjection::Spans,
        order: RowOrder::Any,
        limit: None,
    });
    let order = TraceOrder::Newest;
    let all_traces = QueryShape::Ranking {
        limit: usize::MAX,
        order,
    };
    for shape in [rows, all_traces, count_by(&[]), QueryShape::Calls, QueryShape::Columns] {
        let result = run(&shape, TimeRange::ALL);
        assert!(
            matches!(&result, Err(QueryError::Invalid(reason)) if reason.contains("upgrade vtselect")),
            "{shape:?}"
        );
        let later = TimeRange::new(UnixNanos(NOON + 2), TimeRange::ALL.end);
        assert!(run(&shape, later).is_ok(), "{shape:?}");
    }
    assert!(run(&QueryShape::Search { limit: 20, order }, TimeRange::ALL).is_ok());
}
