//! The one interpretation of a span: whom it calls, how it failed and what it does. Instrumentations record these
//! under several generations of the semantic conventions, and often give all their spans one name.
//!
//! The functions take any [`ColumnAccess`], such as a `Span`. Plans read the same values from [`DerivedField::column`].

mod error;
mod error_groups;
mod operation;
mod outcome;
mod peer;
mod statement;
#[cfg(test)]
mod tests;

pub use error::{HTTP_STATUS_KEYS, error, exception, http_status, status_code};
pub use error_groups::{ErrorColumn, error_pattern, exception_type_column};
pub use operation::{operation, route, statement};
pub use outcome::{Outcome, failed_filter, is_failed, status_filter};
pub(super) use peer::with_loopback_port;
pub use peer::{destination, is_loopback, peer};

use super::{Column, ColumnAccess, ComputedColumn, SpanExpr, SpanField};
use common_model::span::SpanKind;
use std::sync::LazyLock;

/// A field that is derived from the stored fields and attributes of a span.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DerivedField {
    /// See [`peer()`]
    Peer,
    /// See [`error()`]
    Error,
    /// See [`operation()`]
    Operation,
    /// See [`Outcome`]
    Outcome,
}

impl DerivedField {
    pub const PREFIX: &str = "derived:";
    pub const ALL: [Self; 4] = [Self::Peer, Self::Error, Self::Operation, Self::Outcome];

    /// Returns the name in queries, which is also that of the column.
    pub fn name(self) -> &'static str {
        match self {
            Self::Peer => "derived:peer",
            Self::Error => "derived:error",
            Self::Operation => "derived:operation",
            Self::Outcome => "derived:outcome",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|field| field.name() == name)
    }

    /// Returns the field that a column stands for, if it is derived.
    pub fn from_column(column: &Column) -> Option<Self> {
        match column {
            Column::Computed(column) => Self::from_name(column.name()),
            _ => None,
        }
    }

    pub fn column(self) -> Column {
        Column::Computed(self.computed())
    }

    pub fn computed(self) -> ComputedColumn {
        static COLUMNS: LazyLock<[ComputedColumn; 4]> =
            LazyLock::new(|| DerivedField::ALL.map(|field| ComputedColumn::new(field.name(), field.expression())));
        COLUMNS[self as usize].clone()
    }

    /// The name selects the evaluation, so only nodes that do not know it need an expression.
    fn expression(self) -> SpanExpr {
        match self {
            Self::Peer | Self::Error | Self::Operation => SpanExpr::Any(Vec::new()),
            Self::Outcome => outcome::expression(),
        }
    }

    pub fn value(self, span: &dyn ColumnAccess) -> Option<String> {
        match self {
            Self::Peer => peer(span),
            Self::Error => error(span),
            Self::Operation => Some(operation(span)).filter(|operation| !operation.is_empty()),
            Self::Outcome => Some(Outcome::of(span).name().to_owned()),
        }
    }

    /// Returns the columns of which a span needs one to have a value, and the other columns that the field reads.
    pub(super) fn inputs(self) -> (Vec<Column>, Vec<Column>) {
        let [name, kind, status] = [SpanField::Name, SpanField::Kind, SpanField::StatusCode].map(Column::Field);
        match self {
            Self::Peer => (peer::inputs(), vec![kind]),
            Self::Error => (vec![status], error::inputs()),
            Self::Operation => (vec![name], [vec![kind], peer::inputs(), operation::inputs()].concat()),
            Self::Outcome => (vec![status], outcome::inputs()),
        }
    }
}

/// Alternative columns for one value, in the order of their precedence.
type Alternatives = LazyLock<Vec<Column>>;

fn span_attributes(keys: &[&str]) -> Vec<Column> {
    keys.iter().map(|key| Column::span(*key)).collect()
}

/// Returns the first value in these columns that is not empty.
fn first_text(span: &dyn ColumnAccess, columns: &[Column]) -> Option<String> {
    columns.iter().find_map(|column| {
        let mut found = None;
        span.any_value(column, &mut |value| {
            let text = value.to_text();
            found = (!text.trim().is_empty()).then(|| text.into_owned());
            found.is_some()
        });
        found
    })
}

fn has_field_value(span: &dyn ColumnAccess, field: SpanField, number: i32) -> bool {
    span.any_value(&Column::Field(field), &mut |value| {
        value.as_int() == Some(number.into())
    })
}

fn has_kind(span: &dyn ColumnAccess, kind: SpanKind) -> bool {
    has_field_value(span, SpanField::Kind, kind.0)
}

/// Shortens `text` to `max_chars` characters, and marks the cut.
fn shorten(text: &str, max_chars: usize) -> String {
    match text.char_indices().nth(max_chars) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
