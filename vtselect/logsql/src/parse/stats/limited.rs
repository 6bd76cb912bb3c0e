//! Stats function arguments of the form `(a, b*) limit N`.

use crate::parse::pipes::write_limit;
use std::fmt;

use super::{FieldListArgs, StatsArgsSyntax};
use crate::ast::CommaSeparated;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{limit, non_empty_names_in_parens};
use crate::quote::MaybeQuoted;

/// The fields to read and the maximum number of values to collect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CollectValuesArgs {
    /// The input fields.
    pub fields: FieldListArgs,
    /// Maximum number of values, or 0 for no limit.
    pub limit: u64,
}

/// The fields whose values form a tuple, and the maximum number of tuples to count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CountUniqArgs {
    /// At least one field.
    pub fields: Vec<String>,
    /// Upper bound of the result, or 0 for no limit.
    pub limit: u64,
}

impl StatsArgsSyntax for CollectValuesArgs {
    fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self> {
        Ok(Self {
            fields: FieldListArgs::parse(c)?,
            limit: limit(c)?,
        })
    }
}

impl StatsArgsSyntax for CountUniqArgs {
    fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self> {
        Ok(Self {
            fields: non_empty_names_in_parens(c, "at least one field")?,
            limit: limit(c)?,
        })
    }
}

impl fmt::Display for CollectValuesArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fields.fmt(f)?;
        write_limit(f, self.limit)
    }
}

impl fmt::Display for CountUniqArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.fields.iter().map(|name| MaybeQuoted(name)).collect();
        write!(f, "({})", CommaSeparated(&names))?;
        write_limit(f, self.limit)
    }
}
