//! `json_array_concat "," from f as r`: joins the items of a JSON array into one string.

use super::unpack::source_field;
use std::fmt;

use super::{PipeSyntax, QuotedIfKeyword, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, at_any_or_end, result_name};

/// Joins the items of a JSON array.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JsonArrayConcatPipe {
    /// The separator between items.
    pub delimiter: String,
    /// The input field, which holds the array.
    pub from: String,
    /// The output field.
    pub result: String,
}

impl PipeSyntax for JsonArrayConcatPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let delimiter = if at_any_or_end(c, &["from", "as"]) {
            String::new()
        } else {
            c.value("a delimiter")?
        };
        let from = source_field(c, &["as"])?;
        let result = result_name(c, &from)?;
        Ok(Self {
            delimiter,
            from,
            result,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.delimiter.is_empty() {
            write!(f, " {}", QuotedIfKeyword(&self.delimiter, &["as", "from"]))?;
        }
        write_name(f, "from", &self.from, MESSAGE)?;
        write_name(f, "as", &self.result, &self.from)
    }

    fn keeps_time(&self) -> bool {
        self.result != "_time"
    }
}
