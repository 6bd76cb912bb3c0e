//! Compares row queries over heads and blocks with the reference implementation.

use crate::leaf::testing::{filter, single_column, spans};
use crate::leaf::tests::{
    DEFAULT_LAYOUT, SpanLayout, distinct, layouts, plan, ranges, run_plan, some_spans, start, view,
};
use common_model::span::Span;
use common_model::time::TimeRange;
use common_model::value::AttrValue;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::eval::{ColumnValue, first_value};
use common_plan::query::{
    Column, QueryPlan, QueryResult, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery, SpanField,
    SpanFilter, field_text,
};
use futures::StreamExt;
use futures::executor::block_on;
use proptest::collection::vec;
use proptest::prelude::*;
use std::time::Duration;

pub(in crate::leaf) fn order() -> impl Strategy<Value = RowOrder> {
    let column = prop_oneof![
        2 => Just(Column::Field(SpanField::Duration)),
        1 => Just(Column::span("code")),
        1 => single_column(),
    ];
    prop_oneof![
        Just(RowOrder::Any),
        Just(RowOrder::Newest),
        (column, any::<bool>()).prop_map(|(column, descending)| RowOrder::ByNumber { column, descending }),
    ]
}

pub(in crate::leaf) fn parts(result: QueryResult) -> Vec<ResultRowBatch> {
    match result {
        QueryResult::Rows { parts, .. } => parts,
        other => panic!("{other:?}"),
    }
}

/// Formats each row as a string and sorts the strings, so that row order is ignored.
pub(in crate::leaf) fn comparable(parts: Vec<ResultRowBatch>, columns: &[Column]) -> Vec<String> {
    let mut rows = Vec::new();
    for part in parts {
        match part {
            ResultRowBatch::Spans(spans) => rows.extend(spans.iter().map(|span| format!("{span:?}"))),
            ResultRowBatch::Columns(part) => {
                assert_eq!(part.columns.len(), columns.len());
                rows.extend((0..part.len).map(|row| {
                    let values = part.columns.iter().zip(columns).map(|(values, column)| {
                        // For a field, a missing value and an empty string are equivalent.
                        values
                            .get(row)
                            .filter(|value| {
                                !matches!(column, Column::Field(_)) || !field_text(column, value).is_empty()
                            })
                            .filter(|value| {
                                *value != AttrValue::Str("".into()) || common_plan::query::displays_zero_values(column)
                            })
                    });
                    format!("{:?}", values.collect::<Vec<_>>())
                }));
            }
        }
    }
    rows.sort();
    rows
}

/// Returns the span's sort key as a string.
fn rank(order: &RowOrder, span: &Span) -> String {
    let (column, number) = match order {
        RowOrder::Any => return String::new(),
        RowOrder::Newest => return span.start.0.to_string(),
        RowOrder::ByNumber { column, .. } => (column, first_value(column, span)),
    };
    let double = |number: f64| {
        if number.is_nan() {
            String::new()
        } else {
            format!("{:e}", number + 0.0)
        }
    };
    match number {
        Some(ColumnValue::Int(number)) => double(number as f64),
        Some(ColumnValue::Duration(number)) => double(number as f64),
        Some(ColumnValue::Attr(AttrValue::Int(number))) => double(*number as f64),
        Some(ColumnValue::Attr(AttrValue::Double(number))) => double(*number),
        _ => {
            let _ = column;
            String::new()
        }
    }
}

pub(in crate::leaf) fn ranks(parts: Vec<ResultRowBatch>, order: &RowOrder) -> Vec<String> {
    let spans = parts.into_iter().flat_map(|part| match part {
        ResultRowBatch::Spans(spans) => spans,
        ResultRowBatch::Columns(_) => panic!("expected spans"),
    });
    let mut ranks: Vec<String> = spans.map(|span| rank(order, &span)).collect();
    ranks.sort();
    ranks
}

pub(in crate::leaf) fn query(projection: RowProjection, order: RowOrder, limit: Option<usize>) -> QueryShape {
    QueryShape::Rows(RowsQuery {
        projection,
        order,
        limit,
    })
}

fn actual_and_expected(
    plan: &QueryPlan,
    spans: &[Span],
    layout: SpanLayout,
) -> (Vec<ResultRowBatch>, Vec<ResultRowBatch>) {
    let context = QueryContext::unlimited();
    let expected = common_memory_store::evaluate_plan(plan, spans, &context).unwrap();
    let found = run_plan(plan, &view(spans, layout), context).unwrap();
    (parts(found), parts(expected))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn all_matching_rows_are_found(
        spans in spans(60).prop_map(distinct),
        columns in vec(single_column(), 0..6),
        filters in vec((prop_oneof![Just(SpanFilter::All), filter()], ranges()), 1..4),
        order in order(),
        layout in layouts(),
        max_columns in prop_oneof![Just(1_024usize), 0..6usize],
    ) {
        let layout = SpanLayout { max_columns, ..layout };
        for (filter, range) in filters {
            let shape = query(RowProjection::Columns(columns.clone()), order.clone(), None);
            let (found, expected) = actual_and_expected(&plan(shape, filter.clone(), range), &spans, layout);
            prop_assert_eq!(comparable(found, &columns), comparable(expected, &columns));
            if layout.max_columns == 1_024 {
                let shape = query(RowProjection::Spans, order.clone(), None);
                let (found, expected) = actual_and_expected(&plan(shape, filter, range), &spans, layout);
                prop_assert_eq!(comparable(found, &columns), comparable(expected, &columns));
            }
        }
    }

    #[test]
    fn top_rows_match_the_reference(
        spans in spans(60).prop_map(distinct),
        filters in vec((prop_oneof![Just(SpanFilter::All), filter()], ranges()), 1..4),
        order in order(),
        limit in 0..12usize,
        layout in layouts(),
    ) {
        for (filter, range) in filters {
            let plan = plan(query(RowProjection::Spans, order.clone(), Some(limit)), filter, range);
            let (found, expected) = actual_and_expected(&plan, &spans, layout);
            prop_assert_eq!(ranks(found, &order), ranks(expected, &order), "{:?}", plan);
        }
    }
}

fn all_rows_plan(projection: RowProjection) -> QueryPlan {
    plan(query(projection, RowOrder::Any, None), SpanFilter::All, TimeRange::ALL)
}

#[test]
fn row_queries_respect_the_memory_limit_and_release_memory() {
    let view = view(&some_spans(), DEFAULT_LAYOUT);
    let start_and_name = RowProjection::Columns(vec![Column::Field(SpanField::Start), Column::Field(SpanField::Name)]);
    for projection in [RowProjection::Spans, start_and_name] {
        let plan = all_rows_plan(projection);
        let small = QueryContext::new(Duration::from_secs(60), 100);
        let outcome = run_plan(&plan, &view, small);
        assert!(
            matches!(&outcome, Err(QueryError::OverBudget { what, .. }) if *what == "building rows"),
            "{outcome:?}"
        );
        let enough = QueryContext::new(Duration::from_secs(60), 1 << 20);
        let rows: usize = parts(run_plan(&plan, &view, enough.clone()).unwrap())
            .iter()
            .map(ResultRowBatch::len)
            .sum();
        assert_eq!(rows, 49);
        enough.reserve(1 << 20, "testing").unwrap();
    }
}

#[test]
fn empty_result_reports_scan_statistics() {
    let view = view(&some_spans(), DEFAULT_LAYOUT);
    let mut plan = all_rows_plan(RowProjection::Spans);
    plan.filter = SpanFilter::text_equals(Column::Field(SpanField::Name), "nobody");
    let mut stream = start(&plan, &view, QueryContext::unlimited()).unwrap();
    let results: Vec<QueryResult> = block_on(async {
        let mut results = Vec::new();
        while let Some(part) = stream.next().await {
            results.push(part.unwrap());
        }
        results
    });
    let [QueryResult::Rows { parts, stats }] = results.as_slice() else {
        panic!("{results:?}");
    };
    assert!(parts.is_empty() && stats.blocks_considered == 2, "{stats:?}");
}
