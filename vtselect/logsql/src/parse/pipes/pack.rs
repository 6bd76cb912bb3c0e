//! `pack_json fields (a, b*) as r`, `pack_logfmt ...`: serialize the fields of a row into one string.

use std::fmt;

use super::{PipeSyntax, write_by, write_name};
use crate::ast::FieldPattern;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, patterns_in_parens, result_name};

/// Packs several fields into one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackPipe {
    /// The fields to pack. Empty means all fields.
    pub fields: Vec<FieldPattern>,
    /// The output field.
    pub result: String,
}

impl PipeSyntax for PackPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let mut fields = if c.eat("fields") {
            patterns_in_parens(c)?
        } else {
            Vec::new()
        };
        if fields.iter().any(FieldPattern::is_all) {
            fields.clear();
        }
        Ok(Self {
            fields,
            result: result_name(c, MESSAGE)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_by(f, "fields", &self.fields)?;
        write_name(f, "as", &self.result, MESSAGE)
    }

    fn keeps_time(&self) -> bool {
        self.result != "_time"
    }
}
