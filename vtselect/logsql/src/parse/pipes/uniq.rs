//! `uniq by (a) filter text with hits limit N`: the distinct values.

use std::fmt;

use super::top::{by_fields, unique_name};
use super::{PipeSyntax, quoted, write_by, write_limit, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::limit;

/// Returns the distinct values of the given fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UniqPipe {
    /// The fields, at least one.
    pub by: Vec<String>,
    /// The substring that the values must contain. It is empty if there are several fields.
    pub filter: String,
    /// The field that receives the row count, if requested.
    pub hits: Option<String>,
    /// Maximum number of values, or 0 for no limit.
    pub limit: u64,
}

impl PipeSyntax for UniqPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let by = by_fields(c, &["with", "hits", "limit"])?;
        let mark = c.mark();
        let filter = substring_filter(c)?;
        if by.len() > 1 && !filter.is_empty() {
            return Err(c.error_at(mark, "expected a single field before 'filter'"));
        }
        if c.eat("with") && !c.is("hits") {
            return Err(c.expected("'hits' after 'with'"));
        }
        let hits = c.eat("hits").then(|| unique_name("hits".to_owned(), &by));
        Ok(Self {
            by,
            filter,
            hits,
            limit: limit(c)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_by(f, "by", quoted(&self.by))?;
        write_name(f, "filter", &self.filter, "")?;
        f.write_str(if self.hits.is_some() { " with hits" } else { "" })?;
        write_limit(f, self.limit)
    }
}

/// Parses `filter text`, or returns the empty string if it is absent.
pub(super) fn substring_filter(c: &mut LogsqlCursor<'_>) -> Result<String> {
    if c.eat("filter") {
        c.value("a substring")
    } else {
        Ok(String::new())
    }
}
