//! The arguments of `json_values`: `(a, b*) sort by (x desc) limit N`.

use std::fmt;

use super::{FieldListArgs, StatsArgsSyntax};
use crate::ast::CommaSeparated;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::limit;
use crate::parse::pipes::write_limit;
use crate::parse::pipes::{SortField, sort_fields};

/// Specifies which fields to encode as JSON, and optionally a row order and a limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JsonValuesArgs {
    /// The fields to include from each row.
    pub fields: FieldListArgs,
    /// The sort fields. If empty, rows stay in input order.
    pub sort_by: Vec<SortField>,
    /// Maximum number of rows, or 0 for no limit.
    pub limit: u64,
}

impl StatsArgsSyntax for JsonValuesArgs {
    fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self> {
        let fields = FieldListArgs::parse(c)?;
        // Unless `by` or a parenthesis follows, the word is the result name.
        let sorted = c.is_any(&["sort", "order"]) && (c.next_is("by") || c.next_is("("));
        let mut sort_by = Vec::new();
        if sorted {
            c.advance();
            c.eat("by");
            sort_by = sort_fields(c)?;
        }
        Ok(Self {
            fields,
            sort_by,
            limit: limit(c)?,
        })
    }
}

impl fmt::Display for JsonValuesArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fields.fmt(f)?;
        if !self.sort_by.is_empty() {
            write!(f, " sort by ({})", CommaSeparated(&self.sort_by))?;
        }
        write_limit(f, self.limit)
    }
}
