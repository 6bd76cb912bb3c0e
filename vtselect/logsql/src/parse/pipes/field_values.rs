//! `field_values f [limit N]`: the values of a field with their row counts.

use std::fmt;

use super::{PipeSyntax, write_limit};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{limit, name_maybe_in_parens};
use crate::quote::MaybeQuoted;

/// Returns the distinct values of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldValuesPipe {
    /// The input field.
    pub field: String,
    /// Maximum number of values, or 0 for no limit.
    pub limit: u64,
}

impl PipeSyntax for FieldValuesPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            field: name_maybe_in_parens(c)?,
            limit: limit(c)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " {}", MaybeQuoted(&self.field))?;
        write_limit(f, self.limit)
    }
}
