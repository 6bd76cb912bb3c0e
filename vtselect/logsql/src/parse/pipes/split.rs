//! `split "," from f as r`: splits a string into a JSON array.

use super::unpack::source_field;
use std::fmt;

use super::{PipeSyntax, QuotedIfKeyword, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, result_name};

/// Splits a string.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SplitPipe {
    /// The separator between parts.
    pub separator: String,
    /// The input field.
    pub from: String,
    /// The output field.
    pub result: String,
}

impl PipeSyntax for SplitPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        if c.is_any(&["as", "from"]) {
            return Err(c.expected("a separator"));
        }
        let separator = c.value("a separator")?;
        let from = source_field(c, &["as"])?;
        let result = result_name(c, &from)?;
        Ok(Self {
            separator,
            from,
            result,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " {}", QuotedIfKeyword(&self.separator, &["as", "from"]))?;
        write_name(f, "from", &self.from, MESSAGE)?;
        write_name(f, "as", &self.result, &self.from)
    }

    fn keeps_time(&self) -> bool {
        self.result != "_time"
    }
}
