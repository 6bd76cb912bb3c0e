//! `blocks_count [as] name`: a pipe whose only argument is the result name.

use std::fmt;

use super::{PipeSyntax, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::result_name;

const DEFAULT_RESULT: &str = "blocks_count";

/// A pipe whose only argument is the name of its result column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedResultPipe {
    /// The name of the result column.
    pub result: String,
}

impl PipeSyntax for NamedResultPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            result: result_name(c, DEFAULT_RESULT)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_name(f, "as", &self.result, DEFAULT_RESULT)
    }
}
