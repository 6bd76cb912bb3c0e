//! `block_stats`, `drop_empty_fields`, `query_stats`: pipes without arguments.

use std::fmt;

use super::PipeSyntax;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;

/// A pipe that has no arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoArgumentsPipe;

impl PipeSyntax for NoArgumentsPipe {
    fn parse(_: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self)
    }

    fn fmt_arguments(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        Ok(())
    }
}
