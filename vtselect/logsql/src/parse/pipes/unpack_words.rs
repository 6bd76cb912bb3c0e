//! `unpack_words [from] f [as] r drop_duplicates`: returns the words of a string as a JSON array.

use std::fmt;

use super::unpack::source_field;
use super::{PipeSyntax, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, at_any_or_end, name};

/// Splits a string into words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnpackWordsPipe {
    /// The input field.
    pub from: String,
    /// The output field.
    pub result: String,
    /// If true, each word is listed only once.
    pub drop_duplicates: bool,
}

impl PipeSyntax for UnpackWordsPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let from = source_field(c, &["drop_duplicates", "as"])?;
        let result = if c.eat("as") || !at_any_or_end(c, &["drop_duplicates"]) {
            name(c)?
        } else {
            from.clone()
        };
        Ok(Self {
            from,
            result,
            drop_duplicates: c.eat("drop_duplicates"),
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_name(f, "from", &self.from, MESSAGE)?;
        write_name(f, "as", &self.result, &self.from)?;
        f.write_str(if self.drop_duplicates { " drop_duplicates" } else { "" })
    }

    fn keeps_time(&self) -> bool {
        self.result != "_time"
    }
}
