//! `unpack_syslog if (...) from f offset d result_prefix p keep_original_fields`.

use std::fmt;

use super::unpack::{result_prefix, source_field};
use super::{PipeSyntax, visit_condition, write_condition, write_name};
use crate::ast::{LogsqlFilter, PipeChild};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::MESSAGE;
use crate::parse::filter::condition;
use crate::value::parse_duration;

/// Unpacks the parts of a syslog message.
#[derive(Debug, Clone, PartialEq)]
pub struct UnpackSyslogPipe {
    /// Selects the rows to modify.
    pub condition: Option<LogsqlFilter>,
    /// The input field, which holds the syslog message.
    pub from: String,
    /// Offset east of UTC for timestamps without a zone, in nanoseconds and as source text.
    pub offset: Option<(i64, String)>,
    /// Prefix for the names of the unpacked fields.
    pub result_prefix: String,
    /// If true, existing non-empty fields are not overwritten.
    pub keep_original_fields: bool,
}

impl PipeSyntax for UnpackSyslogPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let condition = condition(c)?;
        let from = source_field(c, &["offset", "result_prefix", "keep_original_fields"])?;
        let offset = if c.eat("offset") { Some(zone_offset(c)?) } else { None };
        let result_prefix = result_prefix(c)?;
        Ok(Self {
            condition,
            from,
            offset,
            result_prefix,
            keep_original_fields: c.eat("keep_original_fields"),
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_condition(f, &self.condition)?;
        write_name(f, "from", &self.from, MESSAGE)?;
        if let Some((_, text)) = &self.offset {
            write!(f, " offset {text}")?;
        }
        write_name(f, "result_prefix", &self.result_prefix, "")?;
        f.write_str(if self.keep_original_fields {
            " keep_original_fields"
        } else {
            ""
        })
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit_condition(&mut self.condition, visit);
    }
}

fn zone_offset(c: &mut LogsqlCursor<'_>) -> Result<(i64, String)> {
    let mark = c.mark();
    let text = c.value("a duration")?;
    match parse_duration(&text) {
        Some(offset) => Ok((offset, text)),
        None => Err(c.error_at(mark, format!("expected a duration, found '{text}'"))),
    }
}
