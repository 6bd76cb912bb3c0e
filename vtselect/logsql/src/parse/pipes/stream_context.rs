//! `stream_context before N after M time_window d`: adds the surrounding rows from each row's stream.

use std::fmt;

use super::PipeSyntax;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::integer_at_least;
use crate::value::{HOUR, format_duration, parse_duration};

/// Adds the surrounding rows of each row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamContextPipe {
    /// Number of preceding rows.
    pub before: u64,
    /// Number of following rows.
    pub after: u64,
    /// Time window in which to search for surrounding rows, in nanoseconds.
    pub time_window: i64,
}

impl PipeSyntax for StreamContextPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        if !c.is_any(&["before", "after"]) {
            return Err(c.expected("'before N' or 'after N'"));
        }
        let mut context = Self {
            before: 0,
            after: 0,
            time_window: HOUR,
        };
        loop {
            if c.eat("before") {
                context.before = integer_at_least(c, 0)?.0;
            } else if c.eat("after") {
                context.after = integer_at_least(c, 0)?.0;
            } else {
                break;
            }
        }
        if c.eat("time_window") {
            let window = parse_duration(&c.token().text).filter(|&window| window > 0);
            context.time_window = window.ok_or_else(|| c.expected("a duration above 0"))?;
            c.advance();
        }
        Ok(context)
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.before > 0 {
            write!(f, " before {}", self.before)?;
        }
        if self.after > 0 || self.before == 0 {
            write!(f, " after {}", self.after)?;
        }
        if self.time_window == HOUR {
            Ok(())
        } else {
            write!(f, " time_window {}", format_duration(self.time_window))
        }
    }
}
