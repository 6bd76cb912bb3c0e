//! `join by (a) (<query>) inner prefix p`: adds the fields of another query's rows.

use std::fmt;

use super::{AddedRows, PipeSyntax, quoted, write_by};
use crate::ast::PipeChild;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::non_empty_names_in_parens;
use crate::quote::MaybeQuoted;

/// Joins the input with the rows of a subquery or of `rows(...)`.
#[derive(Debug, Clone, PartialEq)]
pub struct JoinPipe {
    /// The join key fields, at least one.
    pub by: Vec<String>,
    /// The right side of the join.
    pub rows: AddedRows,
    /// If true, rows without a match are dropped.
    pub inner: bool,
    /// Prefix for the names of the added fields.
    pub prefix: String,
}

impl PipeSyntax for JoinPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        if !c.eat("by") {
            c.eat("on");
        }
        let by = non_empty_names_in_parens(c, "the fields to join by")?;
        let rows = AddedRows::parse(c)?;
        let inner = c.eat("inner");
        let prefix = if c.eat("prefix") {
            c.value("a prefix")?
        } else {
            String::new()
        };
        Ok(Self {
            by,
            rows,
            inner: inner || c.eat("inner"),
            prefix,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_by(f, "by", quoted(&self.by))?;
        write!(f, " {}", self.rows)?;
        f.write_str(if self.inner { " inner" } else { "" })?;
        if self.prefix.is_empty() {
            Ok(())
        } else {
            write!(f, " prefix {}", MaybeQuoted(&self.prefix))
        }
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        self.rows.visit_query(visit);
    }
}
