//! Estimates the memory that query results use.

use common_plan::query::traces::TraceSummary;
use common_plan::query::{Column, EventField, LinkField, QueryResult, ResultRowBatch, RowValues, span_bytes};

/// Returns the approximate size of a result part in bytes, excluding data that its spans share.
pub fn result_bytes(result: &QueryResult) -> usize {
    match result {
        QueryResult::Traces { found, .. } => {
            let spans = found.iter().flat_map(|found| &found.trace.spans);
            size_of_val(found.as_slice()) + spans.map(span_bytes).sum::<usize>()
        }
        QueryResult::Rows { parts, .. } => parts.iter().map(rows_bytes).sum(),
        QueryResult::Inventory(inventory) => 64 * inventory.days.len(),
        QueryResult::TraceIds(traces) => size_of_val(traces.as_slice()),
        QueryResult::Services(names) => names.iter().map(|name| 64 + name.len()).sum(),
        QueryResult::Operations(operations) => operations.iter().map(|operation| 64 + operation.name.len()).sum(),
        QueryResult::AttributeNames(names) => names.iter().map(|(_, name)| 64 + name.len()).sum(),
        QueryResult::Reserved(reserved) => match *reserved {},
        QueryResult::Summaries { found, .. } => found.iter().map(TraceSummary::memory_bytes).sum(),
        QueryResult::Columns { spans, .. } => spans.keys().map(column_name_bytes).sum(),
        QueryResult::Groups { groups, .. } => groups.memory_bytes(),
    }
}

fn column_name_bytes(column: &Column) -> usize {
    match column {
        Column::Attr { key, .. }
        | Column::Event {
            field: EventField::Attr(key),
            ..
        }
        | Column::Link {
            field: LinkField::Attr(key),
            ..
        } => 80 + key.len(),
        Column::Field(_) | Column::Event { .. } | Column::Link { .. } | Column::Computed(_) => 64,
    }
}

fn rows_bytes(part: &ResultRowBatch) -> usize {
    match part {
        ResultRowBatch::Spans(spans) => spans.iter().map(span_bytes).sum(),
        ResultRowBatch::Columns(rows) => rows.columns.iter().map(RowValues::memory_bytes).sum(),
    }
}
