//! Resolves a field name to the source of its value.

use common_plan::query::{Column, SpanField};

use super::names::parse_column;
use super::{MESSAGE, STREAM, STREAM_ID, TIME};

/// The source of a field's value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogsqlField {
    /// The value of a column, as a string.
    Column(Column),
    /// A field of any event or link of a span. Filters can test it, but it has no single value in a row.
    AnyOf(Column),
    /// The start of the span, formatted as RFC 3339.
    Time,
    /// `{name="…",resource_attr:service.name="…"}`.
    Stream,
    /// 48 hexadecimal digits.
    StreamId,
    /// Always `-`.
    Message,
    /// A field that no span has. Always empty.
    Absent,
}

impl LogsqlField {
    /// Resolves `name`. This cannot fail: unknown names resolve to `Absent`.
    pub fn resolve(name: &str) -> Self {
        match name {
            TIME => Self::Time,
            STREAM => Self::Stream,
            STREAM_ID => Self::StreamId,
            MESSAGE | "" => Self::Message,
            name => match parse_column(name) {
                Some(column @ (Column::Event { index: None, .. } | Column::Link { index: None, .. })) => {
                    Self::AnyOf(column)
                }
                Some(column) => Self::Column(column),
                None => Self::Absent,
            },
        }
    }

    /// Returns the columns from which the field's value is derived.
    pub fn columns(&self) -> Vec<Column> {
        match self {
            Self::Column(column) => vec![column.clone()],
            Self::Time => vec![Column::Field(SpanField::Start)],
            Self::Stream | Self::StreamId => vec![Column::service(), Column::Field(SpanField::Name)],
            Self::AnyOf(_) | Self::Message | Self::Absent => Vec::new(),
        }
    }

    /// Returns the column if the field maps directly to one.
    pub fn column(&self) -> Option<&Column> {
        match self {
            Self::Column(column) => Some(column),
            _ => None,
        }
    }

    /// Returns the field's value if it is the same in every span.
    pub fn constant(&self) -> Option<&'static str> {
        match self {
            Self::Message => Some(super::NO_MESSAGE),
            Self::Absent => Some(""),
            _ => None,
        }
    }
}
