//! `collapse_nums if (...) at f prettify`: replaces numbers with `<N>`.

use std::fmt;

use super::{PipeSyntax, visit_condition, write_condition, write_name};
use crate::ast::{LogsqlFilter, PipeChild};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, name_after};
use crate::parse::filter::condition;

/// Replaces numbers with placeholders.
#[derive(Debug, Clone, PartialEq)]
pub struct CollapseNumsPipe {
    /// Selects the rows to modify.
    pub condition: Option<LogsqlFilter>,
    /// The field to modify.
    pub field: String,
    /// If true, placeholders that together form a value such as an address or a time are merged into one.
    pub prettify: bool,
}

impl PipeSyntax for CollapseNumsPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            condition: condition(c)?,
            field: name_after(c, "at", MESSAGE)?,
            prettify: c.eat("prettify"),
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_condition(f, &self.condition)?;
        write_name(f, "at", &self.field, MESSAGE)?;
        f.write_str(if self.prettify { " prettify" } else { "" })
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit_condition(&mut self.condition, visit);
    }
}
