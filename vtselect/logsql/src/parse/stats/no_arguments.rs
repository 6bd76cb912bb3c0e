//! The empty argument list `()` of a stats function.

use std::fmt;

use super::StatsArgsSyntax;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;

/// The argument list of a function that has no arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EmptyArgs;

impl StatsArgsSyntax for EmptyArgs {
    fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self> {
        c.expect("(")?;
        c.expect(")")?;
        Ok(Self)
    }
}

impl fmt::Display for EmptyArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("()")
    }
}
