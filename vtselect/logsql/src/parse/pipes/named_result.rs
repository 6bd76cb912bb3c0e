//! `field_names [as] name`, `blocks_count [as] name`: pipes whose only argument is the result name.

use std::fmt;

use super::{PipeSyntax, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::result_name;

/// A pipe whose only argument is the name of its result column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedResultPipe {
    /// The name of the result column.
    pub result: String,
    default: &'static str,
}

impl NamedResultPipe {
    /// Returns the name of the row count column, chosen so that it does not overwrite a result named `hits`.
    pub fn hits_field(&self) -> &'static str {
        if self.result == "hits" { "hitss" } else { "hits" }
    }
}

impl PipeSyntax for NamedResultPipe {
    fn parse(c: &mut LogsqlCursor<'_>, name: &str) -> Result<Self> {
        let default = if name == "field_names" { "name" } else { "blocks_count" };
        Ok(Self {
            result: result_name(c, default)?,
            default,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_name(f, "as", &self.result, self.default)
    }
}
