//! `fields a, b*`, `delete a, b*`: keep or remove the listed fields.

use std::fmt;

use super::PipeSyntax;
use crate::ast::{CommaSeparated, FieldPattern};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::patterns;

/// The fields to keep (in this order) or to remove.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldListPipe {
    /// The fields, at least one.
    pub fields: Vec<FieldPattern>,
    keep: bool,
}

impl FieldListPipe {
    /// True if the field matches an entry of the list.
    pub fn matches(&self, field: &str) -> bool {
        self.fields.iter().any(|pattern| pattern.matches(field))
    }
}

impl PipeSyntax for FieldListPipe {
    fn parse(c: &mut LogsqlCursor<'_>, name: &str) -> Result<Self> {
        Ok(Self {
            fields: patterns(c)?,
            keep: name == "fields",
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " {}", CommaSeparated(&self.fields))
    }

    fn keeps_time(&self) -> bool {
        self.matches("_time") == self.keep
    }
}
