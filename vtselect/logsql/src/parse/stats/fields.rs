//! Stats function arguments of the form `(a, b*)`, or `()` for all fields.

use std::fmt;

use super::StatsArgsSyntax;
use crate::ast::{CommaSeparated, FieldPattern};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::patterns_in_parens;

/// The fields that a function reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldListArgs {
    /// At least one pattern. `*` selects all fields.
    pub fields: Vec<FieldPattern>,
}

impl FieldListArgs {
    /// Selects all fields of a row.
    pub fn all() -> Self {
        Self {
            fields: vec![FieldPattern::all()],
        }
    }
}

impl StatsArgsSyntax for FieldListArgs {
    fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self> {
        let fields = patterns_in_parens(c)?;
        Ok(if fields.is_empty() {
            Self::all()
        } else {
            Self { fields }
        })
    }
}

impl fmt::Display for FieldListArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({})", CommaSeparated(&self.fields))
    }
}
