use crate::leaf::aggregate::tests::groups;
use crate::leaf::testing::NOON;
use crate::leaf::tests::{Spread, answer, plan, view};
use common::contract::{QueryContext, QueryError};
use common::ids::{SpanId, TraceId};
use common::query::states::State;
use common::query::{
    AggregateQuery, Column, Filter, Function, FunctionKind, GroupKey, Order, Projection, RowOrder, RowsQuery, Shape,
    SpanField,
};
use common::span::Span;
use common::time::{TimeRange, UnixNanos};
use common::value::{AttrValue, Attribute};
use std::collections::BTreeMap;

const IN_HEAD: Spread = Spread {
    heads: 1,
    blocks: 0,
    runs: true,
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

fn count_by(fields: &[SpanField]) -> Shape {
    let key = |field: &SpanField| GroupKey {
        column: Column::Field(*field),
        bucket: None,
    };
    let count = Function {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition: None,
    };
    Shape::Aggregate(AggregateQuery {
        by: fields.iter().map(key).collect(),
        functions: vec![count],
    })
}

/// The counts by the texts of their keys, and whether they are marked as estimates.
fn counts(spans: &[Span], spread: Spread, by: &[SpanField]) -> (BTreeMap<Vec<String>, u64>, bool) {
    let (plan, context) = (
        plan(count_by(by), Filter::All, TimeRange::ALL),
        QueryContext::unlimited(),
    );
    let groups = groups(answer(&plan, &view(spans, spread), context.clone()).unwrap());
    let count = |group| {
        let [State::Count(count)] = groups.states_of(group)[..] else {
            panic!("no count")
        };
        (
            groups.key(group).map(|value| value.text().into_owned()).collect(),
            count.get(),
        )
    };
    ((0..groups.len()).map(count).collect(), context.thinned().is_set())
}

/// One that stands for 20, whose weight comes behind more attributes than have columns; and a later one, whose sender has put one into a map.
fn two_spans() -> [Span; 2] {
    let mut kept = span(1, 1, "kept");
    kept.attributes = (0..1_100).map(|key| Attribute::new(key.to_string(), 1i64)).collect();
    kept.set_weight(20);
    let mut whole = span(2, 2, "whole");
    let map = AttrValue::Map(vec![Attribute::new("stands_for", 9i64)]);
    whole.attributes.push(Attribute::new("vt", map));
    [kept, whole]
}

#[test]
fn a_weight_counts_where_columns_have_run_out_but_not_within_its_trace() {
    let in_block = Spread {
        heads: 0,
        blocks: 1,
        max_columns: 2,
        ..IN_HEAD
    };
    for spread in [IN_HEAD, in_block] {
        assert_eq!(counts(&two_spans(), spread, &[]), ([(Vec::new(), 21)].into(), true));
        let (by_trace, is_marked) = counts(&two_spans(), spread, &[SpanField::TraceId]);
        assert_eq!((Vec::from_iter(by_trace.into_values()), is_marked), (vec![1, 1], false));
    }
}

#[test]
fn who_knows_no_weights_gets_traces_and_no_numbers_of_them() {
    let view = view(&two_spans(), IN_HEAD);
    let ask = |shape: &Shape, range| {
        let context = QueryContext::unlimited();
        context.forbid_weights();
        answer(&plan(shape.clone(), Filter::All, range), &view, context)
    };
    let rows = Shape::Rows(RowsQuery {
        projection: Projection::Spans,
        order: RowOrder::Any,
        limit: None,
    });
    let order = Order::Newest;
    let all_traces = Shape::Ranking {
        limit: usize::MAX,
        order,
    };
    for shape in [rows, all_traces, count_by(&[]), Shape::Calls, Shape::Columns] {
        let refused = ask(&shape, TimeRange::ALL);
        assert!(
            matches!(&refused, Err(QueryError::Invalid(why)) if why.contains("upgrade vtselect")),
            "{shape:?}"
        );
        let later = TimeRange::new(UnixNanos(NOON + 2), TimeRange::ALL.end);
        assert!(ask(&shape, later).is_ok(), "{shape:?}");
    }
    assert!(ask(&Shape::Search { limit: 20, order }, TimeRange::ALL).is_ok());
}
