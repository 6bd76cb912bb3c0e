//! `unroll if (...) by (a, b)`: expands JSON arrays into rows.

use std::fmt;

use super::{PipeSyntax, quoted, visit_condition, write_by, write_condition};
use crate::ast::{LogsqlFilter, PipeChild};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::non_empty_names;
use crate::parse::filter::condition;

/// Produces one row per array item. Several arrays are zipped.
#[derive(Debug, Clone, PartialEq)]
pub struct UnrollPipe {
    /// Selects the rows to unroll.
    pub condition: Option<LogsqlFilter>,
    /// The fields that hold the arrays, at least one.
    pub by: Vec<String>,
}

impl PipeSyntax for UnrollPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let condition = condition(c)?;
        c.eat("by");
        Ok(Self {
            condition,
            by: non_empty_names(c, "a field")?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_condition(f, &self.condition)?;
        write_by(f, "by", quoted(&self.by))
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit_condition(&mut self.condition, visit);
    }
}
