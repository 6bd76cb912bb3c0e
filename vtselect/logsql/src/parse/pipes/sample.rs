//! `sample N`, `generate_sequence N`: sample the input, or replace it with a sequence of numbers.

use std::fmt;

use super::PipeSyntax;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{count, integer_at_least};

/// Keeps each row with probability 1 / `one_in`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SamplePipe {
    /// At least 1.
    pub one_in: u64,
}

/// Replaces the input with rows numbered from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GenerateSequencePipe {
    /// Number of rows to generate, at least 1.
    pub rows: u64,
}

impl PipeSyntax for SamplePipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let mark = c.mark();
        match count(c, "a number of rows")? {
            0 => Err(c.error_at(mark, "expected a number of rows above 0")),
            one_in => Ok(Self { one_in }),
        }
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " {}", self.one_in)
    }
}

impl PipeSyntax for GenerateSequencePipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            rows: integer_at_least(c, 1)?.0,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " {}", self.rows)
    }
}
