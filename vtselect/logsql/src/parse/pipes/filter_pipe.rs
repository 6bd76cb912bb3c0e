//! `filter ...`: keeps the rows that match.

use std::fmt;

use super::PipeSyntax;
use crate::ast::{LogsqlFilter, PipeChild};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::filter::filter;

/// Keeps the rows that match.
#[derive(Debug, Clone, PartialEq)]
pub struct FilterPipe {
    /// Selects the rows to keep.
    pub filter: LogsqlFilter,
}

impl PipeSyntax for FilterPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self { filter: filter(c)? })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " {}", self.filter)
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit(PipeChild::Filter(&mut self.filter));
    }
}
