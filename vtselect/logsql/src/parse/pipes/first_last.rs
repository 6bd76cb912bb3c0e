//! `first [N] by (a) partition by (x) rank as r`, `last ...`: the first or last rows in a sort order.

use std::fmt;

use super::sort::{SortField, SortPipe, partition, rank, sort_fields, write_rank};
use super::{PipeSyntax, quoted, write_by};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{at_any_or_end, decimal};

/// Returns the first rows in a sort order. `last` reverses the order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstLastPipe {
    /// Number of rows to return.
    pub limit: u64,
    /// The sort fields. If empty, whole rows are compared.
    pub by: Vec<SortField>,
    /// The limit applies separately to each distinct value of these fields.
    pub partition_by: Vec<String>,
    /// The field that receives the row's 1-based rank.
    pub rank: Option<String>,
}

impl FirstLastPipe {
    /// Returns the `sort` that is equivalent to `first`.
    pub fn to_first_sort(&self) -> SortPipe {
        SortPipe {
            by: self.by.clone(),
            descending: false,
            partition_by: self.partition_by.clone(),
            offset: 0,
            limit: self.limit,
            rank: self.rank.clone(),
        }
    }

    /// Returns the `sort` that is equivalent to `last`.
    pub fn to_last_sort(&self) -> SortPipe {
        SortPipe {
            descending: true,
            ..self.to_first_sort()
        }
    }
}

impl PipeSyntax for FirstLastPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let mark = c.mark();
        let limit = if at_any_or_end(c, &["by", "partition", "rank", "("]) {
            1
        } else {
            decimal(c, "a number of rows")?
        };
        if limit == 0 {
            return Err(c.error_at(mark, "expected a number of rows above 0"));
        }
        let by = if c.eat("by") || c.is("(") {
            sort_fields(c)?
        } else {
            Vec::new()
        };
        Ok(Self {
            limit,
            by,
            partition_by: partition(c)?,
            rank: rank(c)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.limit != 1 {
            write!(f, " {}", self.limit)?;
        }
        write_by(f, "by", &self.by)?;
        write_by(f, "partition by", quoted(&self.partition_by))?;
        write_rank(f, self.rank.as_deref())
    }
}
