//! Evaluates row queries span by span.

use crate::query::eval::{ColumnValue, first_value};
use crate::query::{Column, ColumnRows, ResultRowBatch, RowOrder, RowProjection, RowValues, RowsQuery, SpanField};
use common_model::span::Span;
use common_model::value::AttrValue;
use std::cmp::Ordering;

/// Returns the first rows in the query's sort order, up to its limit.
pub(super) fn rows(query: &RowsQuery, mut spans: Vec<&Span>) -> Vec<ResultRowBatch> {
    match &query.order {
        RowOrder::Any => {}
        RowOrder::Newest => sort(&mut spans, &Column::Field(SpanField::Start), true),
        RowOrder::ByNumber { column, descending } => sort(&mut spans, column, *descending),
    }
    spans.truncate(query.limit.unwrap_or(usize::MAX));
    if spans.is_empty() {
        return Vec::new();
    }
    vec![match &query.projection {
        RowProjection::Spans => ResultRowBatch::Spans(spans.into_iter().cloned().collect()),
        RowProjection::Columns(columns) => ResultRowBatch::Columns(ColumnRows {
            len: spans.len(),
            columns: columns.iter().map(|column| values(column, &spans)).collect(),
        }),
    }]
}

fn values(column: &Column, spans: &[&Span]) -> RowValues {
    let value = |span: &&Span| first_value(column, span).map(|value| value.to_value());
    RowValues::Values(spans.iter().map(value).collect())
}

fn sort(spans: &mut [&Span], column: &Column, descending: bool) {
    spans.sort_by(|a, b| match (number(column, a), number(column, b)) {
        (Some(a), Some(b)) if descending => compare(b, a),
        (Some(a), Some(b)) => compare(a, b),
        (a, b) => a.is_none().cmp(&b.is_none()),
    });
}

/// A sort key: the value as a float, and as an exact integer to break ties.
type NumericSortKey = (f64, i128);

fn number(column: &Column, span: &Span) -> Option<NumericSortKey> {
    let from_integer = |number: i128| (number as f64, number);
    match first_value(column, span)? {
        ColumnValue::Attr(AttrValue::Double(number)) if !number.is_nan() => Some((*number + 0.0, *number as i128)),
        value => value.as_int().map(from_integer),
    }
}

fn compare(a: NumericSortKey, b: NumericSortKey) -> Ordering {
    a.0.total_cmp(&b.0).then(a.1.cmp(&b.1))
}
