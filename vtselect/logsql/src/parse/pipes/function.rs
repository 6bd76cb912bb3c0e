//! `len(f) as r`, `hash(f) as r`, `json_array_len(f) as r`: a function of one field.

use std::fmt;

use super::{PipeSyntax, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, name_maybe_in_parens, result_name};
use crate::quote::MaybeQuoted;

/// Applies a function to one field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldFunctionPipe {
    /// The input field.
    pub field: String,
    /// The output field.
    pub result: String,
}

impl PipeSyntax for FieldFunctionPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            field: name_maybe_in_parens(c)?,
            result: result_name(c, MESSAGE)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({})", MaybeQuoted(&self.field))?;
        write_name(f, "as", &self.result, MESSAGE)
    }

    fn keeps_time(&self) -> bool {
        self.result != "_time"
    }
}
