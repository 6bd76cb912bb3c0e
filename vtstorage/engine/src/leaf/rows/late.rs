//! Selects the rows of spans that started before a plan's time range, but arrived in its
//! [arrival window](common_plan::contract::ArrivalWindow).

use super::materialize::read_columns;
use crate::leaf::filter::FieldBound;
use crate::leaf::query::LeafQuery;
use crate::store::ArrivalKey;
use common_model::ids::SpanId;
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::query::{Column, QueryPlan, ResultRowBatch, SpanField};
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// Returns a query for the time range of the late spans of `query`, if it has any.
pub(super) fn query_for_late_spans(query: &LeafQuery) -> Result<Option<LeafQuery>, StorageError> {
    let (Some(first), Some(last)) = (query.late_spans.first(), query.late_spans.last()) else {
        return Ok(None);
    };
    let plan = QueryPlan {
        range: TimeRange::new(UnixNanos(first.0), UnixNanos(last.0)),
        ..query.plan.clone()
    };
    Ok(Some(query.for_other_plan(plan, query.context.clone())?))
}

/// Returns those of the sorted `spans` that start within both bounds, inclusive.
pub(super) fn starting_within(spans: &[ArrivalKey], (min, max): (u64, u64)) -> &[ArrivalKey] {
    let first = spans.partition_point(|(start, _)| *start < min);
    let end = spans.partition_point(|(start, _)| *start <= max);
    spans.get(first..end).unwrap_or_default()
}

/// Like [`LeafQuery::matching_rows`], restricted to the sorted `spans`.
pub(super) fn matching_rows(
    query: &LeafQuery,
    spans: &[ArrivalKey],
    source: &mut dyn RowSource,
) -> Result<Option<RowSet>, StorageError> {
    let spans = starting_within(spans, source.start_range());
    let (Some(first), Some(last)) = (spans.first(), spans.last()) else {
        return Ok(None);
    };
    let bound = FieldBound {
        field: SpanField::Start,
        min: first.0,
        max: last.0,
    };
    let Some(matching) = query.filter.select(source, query.tenant(), &[bound])? else {
        return Ok(None);
    };
    let rows: Vec<u32> = matching.iter().collect();
    // Ids cost more to read, and the start rules out most rows.
    let starts = read_field(source, SpanField::Start, &rows)?.map(|start| match start {
        Some(AttrValue::Int(start)) => start.cast_unsigned(),
        _ => 0,
    });
    let (rows, starts): (Vec<u32>, Vec<u64>) = (rows.into_iter().zip(starts))
        .filter(|(_, start)| !starting_within(spans, (*start, *start)).is_empty())
        .unzip();
    let ids = read_field(source, SpanField::SpanId, &rows)?;
    let mut selected = RowSet::empty(source.row_count());
    for ((row, start), id) in rows.into_iter().zip(starts).zip(ids) {
        let id = id.and_then(|id| u64::from_str_radix(&id.to_text(), 16).ok());
        if id.is_some_and(|id| spans.binary_search(&(start, SpanId(id.to_be_bytes()))).is_ok()) {
            selected.insert(row);
        }
    }
    Ok(Some(selected))
}

fn read_field(
    source: &mut dyn RowSource,
    field: SpanField,
    rows: &[u32],
) -> Result<impl Iterator<Item = Option<AttrValue>> + use<>, StorageError> {
    let mut values = None;
    if !rows.is_empty()
        && let (ResultRowBatch::Columns(mut part), _) = read_columns(source, &[Column::Field(field)], rows)?
    {
        values = part.columns.pop();
    }
    Ok((0..rows.len()).map(move |row| values.as_ref()?.get(row)))
}
