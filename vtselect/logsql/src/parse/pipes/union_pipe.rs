//! `union (<query>)`: adds the rows of another query.

use std::fmt;

use super::{AddedRows, PipeSyntax};
use crate::ast::PipeChild;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;

/// Appends the rows of a subquery or of `rows(...)`.
#[derive(Debug, Clone, PartialEq)]
pub struct UnionPipe {
    /// The rows to append.
    pub rows: AddedRows,
}

impl PipeSyntax for UnionPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            rows: AddedRows::parse(c)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " {}", self.rows)
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        self.rows.visit_query(visit);
    }
}
