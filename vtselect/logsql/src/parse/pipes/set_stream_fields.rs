//! `set_stream_fields if (...) a, b*`: replaces the stream labels of a row.

use std::fmt;

use super::{PipeSyntax, visit_condition, write_condition};
use crate::ast::{FieldPattern, LogsqlFilter, PipeChild};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::patterns;
use crate::parse::filter::condition;

/// Sets the stream labels from the given fields.
#[derive(Debug, Clone, PartialEq)]
pub struct SetStreamFieldsPipe {
    /// Selects the rows to modify.
    pub condition: Option<LogsqlFilter>,
    /// The fields, at least one.
    pub fields: Vec<FieldPattern>,
}

impl PipeSyntax for SetStreamFieldsPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            condition: condition(c)?,
            fields: patterns(c)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_condition(f, &self.condition)?;
        let (first, rest) = self.fields.split_first().ok_or(fmt::Error)?;
        let is_keyword = first.as_str().eq_ignore_ascii_case("if");
        if is_keyword {
            write!(f, " \"{first}\"")?
        } else {
            write!(f, " {first}")?
        }
        rest.iter().try_for_each(|field| write!(f, ", {field}"))
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit_condition(&mut self.condition, visit);
    }
}
