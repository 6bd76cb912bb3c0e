//! `top [N] by (a, b) hits as h rank as r`: the most frequent values.

use std::fmt;

use super::sort::{rank, write_rank};
use super::{PipeSyntax, quoted, write_by, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{at_any_or_end, at_number, integer_at_least, name, non_empty_names};
use crate::quote::VerbatimValue;

/// Number of values that `top` returns if no number is given.
const DEFAULT_LIMIT: u64 = 10;

/// Returns the most frequent values of the given fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopPipe {
    /// Number of values to return.
    pub limit: u64,
    limit_text: String,
    /// The fields, at least one.
    pub by: Vec<String>,
    /// The field that receives the row count.
    pub hits: String,
    /// The field that receives the 1-based rank.
    pub rank: Option<String>,
}

impl PipeSyntax for TopPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let (limit, text) = if at_number(c) {
            integer_at_least(c, 1)?
        } else {
            (DEFAULT_LIMIT, String::new())
        };
        let limit_text = if limit == DEFAULT_LIMIT { String::new() } else { text };
        let by = by_fields(c, &["hits", "rank"])?;
        let mut top = Self {
            limit,
            limit_text,
            by,
            hits: "hits".to_owned(),
            rank: None,
        };
        loop {
            if c.eat("hits") {
                c.eat("as");
                top.hits = name(c)?;
            } else if c.is("rank") {
                top.rank = rank(c)?;
            } else {
                break;
            }
        }
        top.hits = unique_name(top.hits, &top.by);
        top.rank = top.rank.map(|rank| unique_name(rank, &top.by));
        Ok(top)
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.limit != DEFAULT_LIMIT {
            write!(f, " {}", VerbatimValue(&self.limit_text))?;
        }
        write_by(f, "by", quoted(&self.by))?;
        write_name(f, "hits as", &self.hits, "hits")?;
        write_rank(f, self.rank.as_deref())
    }
}

/// Parses `[by] (a, b)` or `[by] a, b`. `next_keywords` are the keywords that may follow.
pub(super) fn by_fields(c: &mut LogsqlCursor<'_>, next_keywords: &[&str]) -> Result<Vec<String>> {
    c.eat("by");
    if at_any_or_end(c, next_keywords) {
        return Err(c.expected("a field"));
    }
    non_empty_names(c, "a field")
}

/// Appends `s` to the name until it differs from all of `fields`.
pub(super) fn unique_name(mut name: String, fields: &[String]) -> String {
    while fields.contains(&name) {
        name.push('s');
    }
    name
}
