//! The field `status_code`. Every row has it, and an unset status is `0`.
//!
//! In the [string form](common_plan::query::field_text()) that stores use, an unset status is missing, like the other
//! built-in numbers that are 0. That cannot change, because stored retention rules and nodes of an earlier release
//! depend on it. So the planner translates filters, and results are translated back.

use common_plan::query::text_filter::TextFilter;
use common_plan::query::{Column, SpanField, SpanFilter};

use crate::exec::ArcStr;

/// The name of the field.
pub const STATUS_CODE: &str = "status_code";

const UNSET: &str = "0";

pub fn is_status(column: &Column) -> bool {
    matches!(column, Column::Field(SpanField::StatusCode))
}

/// Converts strings of `column` from the form that stores use to that of rows.
pub fn show_unset_status(column: &Column, values: &mut [ArcStr]) {
    if is_status(column) {
        let unset = ArcStr::from(UNSET);
        for value in values.iter_mut().filter(|value| value.is_empty()) {
            value.clone_from(&unset);
        }
    }
}

/// True if `test` matches the `status_code` of a row with an unset status.
pub fn matches_unset_status(test: &TextFilter) -> bool {
    test.matches(UNSET)
}

/// Matches the spans with an unset status.
pub fn unset_status_filter() -> SpanFilter {
    SpanFilter::between(SpanField::StatusCode, 0, 0)
}
