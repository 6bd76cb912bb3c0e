//! `coalesce(a, b*) default x as r`: selects the first non-empty value.

use std::fmt;

use super::{PipeSyntax, write_name};
use crate::ast::{CommaSeparated, FieldPattern};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, name_after, patterns_in_parens};
use crate::quote::MaybeQuoted;

/// Selects the first non-empty value among the given fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoalescePipe {
    /// The input fields, at least one.
    pub fields: Vec<FieldPattern>,
    /// The value to use if all fields are empty.
    pub default: String,
    /// The output field.
    pub result: String,
}

impl PipeSyntax for CoalescePipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let mark = c.mark();
        let fields = patterns_in_parens(c)?;
        if fields.is_empty() {
            return Err(c.error_at(mark, "expected at least one field"));
        }
        let default = if c.eat("default") {
            c.value("a default value")?
        } else {
            String::new()
        };
        Ok(Self {
            fields,
            default,
            result: name_after(c, "as", MESSAGE)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({})", CommaSeparated(&self.fields))?;
        if !self.default.is_empty() {
            write!(f, " default {}", MaybeQuoted(&self.default))?;
        }
        write_name(f, "as", &self.result, MESSAGE)
    }

    fn keeps_time(&self) -> bool {
        self.result != "_time"
    }
}
