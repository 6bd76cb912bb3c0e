//! The columns by which stores group failures. Grouping by the error itself would take a group per failure if messages
//! contain ids.

use super::{error, is_failed};
use crate::query::number_patterns::collapse_numbers;
use crate::query::{Column, ColumnAccess, ComputedColumn, EventField};
use common_model::value::AttrValue;
use xxhash_rust::xxh3::xxh3_64;

/// A column that is computed from the [error](error()) of a span.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorColumn {
    /// See [`error_pattern`].
    Pattern,
    /// A hash of the error. Every failed span has one.
    Hash,
}

impl ErrorColumn {
    fn name(self) -> &'static str {
        match self {
            Self::Pattern => "error:pattern",
            Self::Hash => "error:hash",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [Self::Pattern, Self::Hash]
            .into_iter()
            .find(|column| column.name() == name)
    }

    pub fn column(self) -> Column {
        Column::Computed(ComputedColumn::built_in(self.name()))
    }

    pub(crate) fn value(self, span: &dyn ColumnAccess) -> Option<AttrValue> {
        match self {
            Self::Pattern => Some(error_pattern(&error(span)?).into()),
            Self::Hash => is_failed(span).then(|| AttrValue::Int(error_hash(&error(span).unwrap_or_default()))),
        }
    }
}

/// Returns an error without its numbers. A final HTTP status stays, because different statuses are different errors.
pub fn error_pattern(error: &str) -> String {
    match error.rsplit_once("HTTP ") {
        Some((head, status)) if (head.is_empty() || head.ends_with(": ")) && status.parse::<u16>().is_ok() => {
            format!("{}HTTP {status}", collapse_numbers(head))
        }
        _ => collapse_numbers(error).into_owned(),
    }
}

/// Returns a short hash. The errors of a group differ if its least and its greatest hash do.
fn error_hash(error: &str) -> i64 {
    (xxh3_64(error.as_bytes()) >> 36).cast_signed()
}

/// Returns the column of the exception type in a span's first event.
pub fn exception_type_column() -> Column {
    Column::Event {
        field: EventField::Attr("exception.type".into()),
        index: Some(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_keeps_only_the_http_status() {
        for (error, expected) in [
            ("order 17 timed out after 3000 ms", "order <N> timed out after <N> ms"),
            ("HTTP 503", "HTTP 503"),
            ("order 17: HTTP 503", "order <N>: HTTP 503"),
            ("HTTP 503 for order 17", "HTTP <N> for order <N>"),
        ] {
            assert_eq!(error_pattern(error), expected);
            assert_eq!(error_pattern(expected), expected);
        }
    }
}
