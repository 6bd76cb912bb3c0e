//! AST nodes for queries, and for subqueries that produce a list of values.

use std::fmt;

use super::field::write_separated;
use super::{LogsqlFilter, LogsqlQueryOptions, Pipe};
use crate::quote::MaybeQuoted;

/// `options(...) filter | pipe | pipe`.
#[derive(Debug, Clone, PartialEq)]
pub struct LogsqlQuery {
    /// The options, including those that a subquery inherits from the enclosing query.
    pub options: LogsqlQueryOptions,
    /// Selects the rows to read.
    pub filter: LogsqlFilter,
    /// The pipes that process the rows, in order.
    pub pipes: Vec<Pipe>,
}

impl fmt::Display for LogsqlQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.options.is_empty() {
            write!(f, "{} ", self.options)?;
        }
        self.filter.fmt(f)?;
        self.pipes.iter().try_for_each(|pipe| write!(f, " | {pipe}"))
    }
}

/// A subquery whose result is the list of values of one field.
#[derive(Debug, Clone, PartialEq)]
pub struct ValueSubquery {
    /// The query; its last pipe is `fields` or `uniq` with a single field.
    pub query: LogsqlQuery,
    /// The field that holds the values.
    pub field: String,
}

/// The values of `in(...)` and similar filters.
#[derive(Debug, Clone, PartialEq)]
pub enum FilterValues {
    /// Literal values.
    List(Vec<String>),
    /// The result of a query that is executed first.
    Query(Box<ValueSubquery>),
}

impl fmt::Display for FilterValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Query(subquery) => subquery.query.fmt(f),
            // A single `*` without quotes would mean "any value".
            Self::List(values) => write_separated(f, values.iter().map(|value| MaybeQuoted(value)), ","),
        }
    }
}
