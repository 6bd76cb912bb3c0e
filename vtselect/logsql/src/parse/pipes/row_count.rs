//! `limit [N]`, `offset N`: keep or skip the first rows.

use std::fmt;

use super::PipeSyntax;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::count;

/// Number of rows that `limit` keeps if no number is given.
const DEFAULT_LIMIT: u64 = 10;

/// A pipe that keeps or skips a number of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowCountPipe {
    /// Number of rows.
    pub rows: u64,
}

impl PipeSyntax for RowCountPipe {
    fn parse(c: &mut LogsqlCursor<'_>, name: &str) -> Result<Self> {
        let default = name == "limit" && c.at_part_end();
        Ok(Self {
            rows: if default {
                DEFAULT_LIMIT
            } else {
                count(c, "a number of rows")?
            },
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " {}", self.rows)
    }
}
