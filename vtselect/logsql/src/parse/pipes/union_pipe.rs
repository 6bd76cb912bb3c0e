//! `union (<query>)`: adds the rows of another query.

use std::fmt;

use super::PipeSyntax;
use crate::ast::{LogsqlQuery, PipeChild};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::query::query_in_parens;

/// Appends the rows of a subquery.
#[derive(Debug, Clone, PartialEq)]
pub struct UnionPipe {
    /// The subquery.
    pub query: LogsqlQuery,
}

impl PipeSyntax for UnionPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            query: query_in_parens(c)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, " ({})", self.query)
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit(PipeChild::Query(&mut self.query));
    }
}
