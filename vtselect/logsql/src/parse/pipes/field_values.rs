//! `field_values f [filter text] [limit N]`: the values of a field with their row counts.

use std::fmt;

use super::top::unique_name;
use super::uniq::{UniqPipe, substring_filter};
use super::{PipeSyntax, write_limit, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{limit, name_maybe_in_parens};
use crate::quote::MaybeQuoted;

/// Returns the distinct values of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldValuesPipe {
    /// The input field.
    pub field: String,
    /// The substring that the values must contain.
    pub filter: String,
    /// Maximum number of values, or 0 for no limit.
    pub limit: u64,
}

impl FieldValuesPipe {
    /// Returns the equivalent `uniq`.
    pub fn to_uniq(&self) -> UniqPipe {
        let by = vec![self.field.clone()];
        UniqPipe {
            hits: Some(unique_name("hits".to_owned(), &by)),
            by,
            filter: self.filter.clone(),
            limit: self.limit,
        }
    }
}

impl PipeSyntax for FieldValuesPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            field: name_maybe_in_parens(c)?,
            filter: substring_filter(c)?,
            limit: limit(c)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " {}", MaybeQuoted(&self.field))?;
        write_name(f, "filter", &self.filter, "")?;
        write_limit(f, self.limit)
    }
}
