//! Sort and limit pushdown: lets storage omit rows that a later limit would drop.

use common_plan::query::{Column, RowOrder, SpanField};

use super::groups::start_time_column;
use crate::ast::Pipe;
use crate::ast::pipes::SortPipe;
use crate::fields::LogsqlField;

/// Returns the order and limit that `pipes` impose on their input rows.
pub fn order_and_limit(pipes: &[Pipe]) -> (RowOrder, Option<usize>) {
    let unlimited = (RowOrder::Any, None);
    let mut fields_modified = false;
    for pipe in pipes {
        match pipe {
            Pipe::Fields(_) | Pipe::Delete(_) => {}
            Pipe::Limit(limit) => return (RowOrder::Any, usize::try_from(limit.rows).ok()),
            Pipe::Sort(sort) if !fields_modified => return numeric_sort(sort).unwrap_or(unlimited),
            Pipe::First(rows) if !fields_modified => return numeric_sort(&rows.to_first_sort()).unwrap_or(unlimited),
            Pipe::Last(rows) if !fields_modified => return numeric_sort(&rows.to_last_sort()).unwrap_or(unlimited),
            pipe if is_one_to_one(pipe) => fields_modified = true,
            _ => return unlimited,
        }
    }
    unlimited
}

/// True if the pipe produces exactly one output row per input row.
fn is_one_to_one(pipe: &Pipe) -> bool {
    matches!(
        pipe,
        Pipe::Copy(_)
            | Pipe::Rename(_)
            | Pipe::Math(_)
            | Pipe::Format(_)
            | Pipe::Extract(_)
            | Pipe::ExtractRegexp(_)
            | Pipe::Replace(_)
            | Pipe::ReplaceRegexp(_)
            | Pipe::Len(_)
            | Pipe::Hash(_)
            | Pipe::PackJson(_)
            | Pipe::UnpackJson(_)
            | Pipe::CollapseNums(_)
    )
}

/// Returns the order and limit of a sort by a numeric field. Returns `None` if storage must not omit rows or would
/// order them differently.
fn numeric_sort(sort: &SortPipe) -> Option<(RowOrder, Option<usize>)> {
    let [field] = sort.by.as_slice() else { return None };
    if sort.limit == 0 || !sort.partition_by.is_empty() {
        return None;
    }
    let column = match LogsqlField::resolve(&field.name) {
        LogsqlField::Time => start_time_column(),
        LogsqlField::Column(column) if is_numeric_column(&column) => column,
        _ => return None,
    };
    let descending = field.descending != sort.descending;
    let order = if column == start_time_column() && descending {
        RowOrder::Newest
    } else {
        RowOrder::ByNumber { column, descending }
    };
    Some((order, usize::try_from(sort.offset.saturating_add(sort.limit)).ok()))
}

/// True if all values of the column are numbers, so that storage and LogsQL order them identically.
fn is_numeric_column(column: &Column) -> bool {
    let Column::Field(field) = column else { return false };
    matches!(
        field,
        SpanField::Flags
            | SpanField::Kind
            | SpanField::Start
            | SpanField::End
            | SpanField::Duration
            | SpanField::DroppedAttributesCount
            | SpanField::DroppedEventsCount
            | SpanField::DroppedLinksCount
            | SpanField::StatusCode
    )
}
