//! `time_add 1h at f`: shifts a timestamp.

use std::fmt;

use super::{PipeSyntax, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::name_after;
use crate::value::parse_duration;

/// Adds a duration to a timestamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimeAddPipe {
    /// The duration to add, in nanoseconds.
    pub duration: i64,
    text: String,
    /// The field that holds the timestamp.
    pub field: String,
}

impl TimeAddPipe {
    /// Creates a pipe that adds `duration`, whose source form is `text`, to `field`.
    pub fn new(duration: i64, text: String, field: &str) -> Self {
        let field = field.to_owned();
        Self { duration, text, field }
    }
}

impl PipeSyntax for TimeAddPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let mark = c.mark();
        let text = c.value("a duration")?;
        let duration =
            parse_duration(&text).ok_or_else(|| c.error_at(mark, format!("expected a duration, found '{text}'")))?;
        Ok(Self {
            duration,
            text,
            field: name_after(c, "at", "_time")?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " {}", self.text)?;
        write_name(f, "at", &self.field, "_time")
    }
}
