//! The arguments of `row_min` and `row_max`: `(x, a, b*)`.

use std::fmt;

use super::StatsArgsSyntax;
use crate::ast::{CommaSeparated, FieldPattern};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::patterns_in_parens;
use crate::quote::MaybeQuoted;

/// Specifies the field that selects a row, and the fields to return from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowMinMaxArgs {
    /// The field that selects the row.
    pub source: String,
    /// The fields to return. Empty means all fields.
    pub fields: Vec<FieldPattern>,
}

impl StatsArgsSyntax for RowMinMaxArgs {
    fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self> {
        let mark = c.mark();
        let mut arguments = patterns_in_parens(c)?.into_iter();
        let source = arguments.next().filter(|source| source.prefix().is_none());
        let source = source.ok_or_else(|| c.error_at(mark, "expected a field as first argument"))?;
        let mut fields: Vec<_> = arguments.collect();
        if fields.iter().any(FieldPattern::is_all) {
            fields.clear();
        }
        Ok(Self {
            source: source.as_str().to_owned(),
            fields,
        })
    }
}

impl fmt::Display for RowMinMaxArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.fields.is_empty() { "" } else { ", " };
        write!(
            f,
            "({}{separator}{})",
            MaybeQuoted(&self.source),
            CommaSeparated(&self.fields)
        )
    }
}
