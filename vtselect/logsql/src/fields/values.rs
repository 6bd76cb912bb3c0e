//! Converts the typed values that storage returns to LogsQL strings.

use common_model::value::AttrValue;
use common_plan::query::{Column, ColumnRows, EMPTY_TEXT, RowValues, displays_zero_values, field_text};

use super::status::show_unset_status;
use crate::exec::ArcStr;
use crate::value::format_rfc3339;

/// Returns the column at `index` as one string per row. Missing values are empty.
pub fn column_strings(column: &Column, rows: &ColumnRows, index: usize) -> Vec<ArcStr> {
    let empty = ArcStr::default();
    let mut strings = match rows.columns.get(index) {
        None => vec![empty; rows.len],
        Some(RowValues::Dict { values, codes }) => {
            let empty_placeholder: ArcStr = if displays_zero_values(column) {
                EMPTY_TEXT.into()
            } else {
                empty.clone()
            };
            let dictionary: Vec<ArcStr> = values
                .iter()
                .map(|value| {
                    if value.is_empty() {
                        empty_placeholder.clone()
                    } else {
                        value.clone()
                    }
                })
                .collect();
            let text = |code: &Option<u32>| {
                let text = code.and_then(|code| dictionary.get(code as usize));
                text.unwrap_or(&empty).clone()
            };
            codes.iter().map(text).collect()
        }
        Some(RowValues::Values(values)) => {
            let text = |value: &Option<AttrValue>| match value {
                None => empty.clone(),
                Some(value) => stored_text(column, value),
            };
            values.iter().map(text).collect()
        }
    };
    show_unset_status(column, &mut strings);
    strings
}

/// Returns a value of `column` as a row shows it.
pub fn value_text(column: &Column, value: &AttrValue) -> ArcStr {
    let mut text = stored_text(column, value);
    show_unset_status(column, std::slice::from_mut(&mut text));
    text
}

/// Converts a value to a string. A string that needs no conversion is shared, not copied.
fn stored_text(column: &Column, value: &AttrValue) -> ArcStr {
    match value {
        AttrValue::Str(text) if !text.is_empty() => text.clone(),
        value => field_text(column, value).into(),
    }
}

/// Formats a timestamp, given in decimal nanoseconds, as a `_time` value.
pub fn format_time_field(nanos: &str) -> ArcStr {
    let nanos = nanos.parse::<i128>().unwrap_or_default();
    let saturated = if nanos < 0 { i64::MIN } else { i64::MAX };
    format_rfc3339(i64::try_from(nanos).unwrap_or(saturated)).into()
}
