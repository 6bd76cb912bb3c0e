//! `sort by (a desc, b) desc partition by (x) offset N limit N rank as r`: sorts rows.

use std::fmt;

use super::{PipeSyntax, quoted, write_by, write_limit, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{decimal, in_parens, name, names_in_parens};
use crate::parse::lexer::LogsqlTokenKind;
use crate::quote::MaybeQuoted;

/// Sorts rows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SortPipe {
    /// The sort fields. If empty, whole rows are compared.
    pub by: Vec<SortField>,
    /// If true, the whole order is reversed.
    pub descending: bool,
    /// The limit applies separately to each distinct value of these fields.
    pub partition_by: Vec<String>,
    /// Number of rows to skip.
    pub offset: u64,
    /// Maximum number of rows, or 0 for no limit.
    pub limit: u64,
    /// The field that receives the row's 1-based rank, computed before the offset is applied.
    pub rank: Option<String>,
}

/// A field to sort by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SortField {
    /// The field name.
    pub name: String,
    /// If true, the greatest value comes first.
    pub descending: bool,
}

impl PipeSyntax for SortPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let by = if c.eat("by") || c.is("(") {
            sort_fields(c)?
        } else {
            Vec::new()
        };
        let mut sort = Self {
            by,
            descending: descending(c),
            ..Self::default()
        };
        loop {
            let reject_duplicate = |c: &LogsqlCursor<'_>, already_set: bool| {
                if already_set {
                    Err(c.error("this clause is given more than once"))
                } else {
                    Ok(())
                }
            };
            if c.is("offset") {
                reject_duplicate(c, sort.offset > 0)?;
                c.advance();
                sort.offset = decimal(c, "a number of rows")?;
            } else if c.is("limit") {
                reject_duplicate(c, sort.limit > 0)?;
                c.advance();
                sort.limit = decimal(c, "a number of rows")?;
            } else if c.is("partition") {
                reject_duplicate(c, !sort.partition_by.is_empty())?;
                sort.partition_by = partition(c)?;
            } else if c.is("rank") {
                sort.rank = rank(c)?;
            } else if !sort.partition_by.is_empty() && sort.limit == 0 {
                return Err(c.expected("'limit', which 'partition by' needs"));
            } else {
                return Ok(sort);
            }
        }
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_by(f, "by", &self.by)?;
        f.write_str(if self.descending { " desc" } else { "" })?;
        write_by(f, "partition by", quoted(&self.partition_by))?;
        if self.offset > 0 {
            write!(f, " offset {}", self.offset)?;
        }
        write_limit(f, self.limit)?;
        write_rank(f, self.rank.as_deref())
    }
}

/// Parses `(a desc, b)`.
pub(in crate::parse) fn sort_fields(c: &mut LogsqlCursor<'_>) -> Result<Vec<SortField>> {
    if let [field] = c.adjacent_tokens(0)
        && matches!(field.kind, LogsqlTokenKind::Word | LogsqlTokenKind::Quoted)
    {
        let order = if c.next_is("desc") { " desc" } else { "" };
        let reason = format!("expected '(', found '{0}'; write by ({0}{order})", field.raw);
        return Err(c.error(reason));
    }
    in_parens(c, |c| {
        Ok(SortField {
            name: name(c)?,
            descending: descending(c),
        })
    })
}

fn descending(c: &mut LogsqlCursor<'_>) -> bool {
    let descending = c.eat("desc");
    if !descending {
        c.eat("asc");
    }
    descending
}

/// Parses an optional `partition [by] (a, b)`.
pub(super) fn partition(c: &mut LogsqlCursor<'_>) -> Result<Vec<String>> {
    if !c.eat("partition") {
        return Ok(Vec::new());
    }
    c.eat("by");
    names_in_parens(c)
}

/// Parses an optional `rank [[as] name]`.
pub(super) fn rank(c: &mut LogsqlCursor<'_>) -> Result<Option<String>> {
    if !c.eat("rank") {
        return Ok(None);
    }
    let named = c.eat("as") || !(c.at_part_end() || c.is_any(&["limit", "offset", "partition"]));
    Ok(Some(if named { name(c)? } else { "rank".to_owned() }))
}

/// Writes ` rank as name`.
pub(super) fn write_rank(f: &mut fmt::Formatter<'_>, rank: Option<&str>) -> fmt::Result {
    let Some(rank) = rank else {
        return Ok(());
    };
    f.write_str(" rank")?;
    write_name(f, "as", rank, "rank")
}

impl fmt::Display for SortField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}{}",
            MaybeQuoted(&self.name),
            if self.descending { " desc" } else { "" }
        )
    }
}
