//! `running_stats by (a) sum(b) as r, ...`, `total_stats ...`: window functions that add aggregates to each row.

use std::fmt;

use super::{PipeSyntax, quoted, write_by};
use crate::ast::{CommaSeparated, FieldPattern, write_separated};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{decimal, in_parens, name, names_in_parens, patterns_in_parens};
use crate::quote::MaybeQuoted;

/// Adds running aggregates to each row or, for `total_stats`, aggregates over the whole group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningStatsPipe {
    /// The fields to group by.
    pub by: Vec<String>,
    /// The functions to evaluate for each row, at least one.
    pub calls: Vec<RunningCall>,
}

/// A function and its output field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningCall {
    /// The function.
    pub func: RunningFunc,
    /// The output field.
    pub result: String,
}

/// A function over the rows of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunningFunc {
    /// Counts all rows, or the rows that have one of the fields.
    Count(Vec<FieldPattern>),
    /// The value of a field in the first row, or the given number of rows after it.
    First(String, u64),
    /// The value of a field in the last row, or the given number of rows before it.
    Last(String, u64),
    /// The maximum value.
    Max(Vec<FieldPattern>),
    /// The minimum value.
    Min(Vec<FieldPattern>),
    /// The sum.
    Sum(Vec<FieldPattern>),
}

impl PipeSyntax for RunningStatsPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let by = if c.eat("by") || c.is("(") {
            names_in_parens(c)?
        } else {
            Vec::new()
        };
        let mut calls: Vec<RunningCall> = Vec::new();
        loop {
            let mark = c.mark();
            let func = function(c)?;
            let result = if c.is(",") || c.at_part_end() {
                func.to_string()
            } else {
                c.eat("as");
                name(c)?
            };
            if calls.iter().any(|call| call.result == result) {
                return Err(c.error_at(mark, format!("the result name '{result}' is already used in this pipe")));
            }
            calls.push(RunningCall { func, result });
            if !c.eat(",") {
                return Ok(Self { by, calls });
            }
        }
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_by(f, "by", quoted(&self.by))?;
        f.write_str(" ")?;
        write_separated(
            f,
            self.calls
                .iter()
                .map(|call| format!("{} as {}", call.func, MaybeQuoted(&call.result))),
            ", ",
        )
    }
}

fn function(c: &mut LogsqlCursor<'_>) -> Result<RunningFunc> {
    if c.eat("count") {
        fields(c).map(RunningFunc::Count)
    } else if c.eat("first") {
        field_with_offset(c).map(|(field, offset)| RunningFunc::First(field, offset))
    } else if c.eat("last") {
        field_with_offset(c).map(|(field, offset)| RunningFunc::Last(field, offset))
    } else if c.eat("max") {
        fields(c).map(RunningFunc::Max)
    } else if c.eat("min") {
        fields(c).map(RunningFunc::Min)
    } else if c.eat("sum") {
        fields(c).map(RunningFunc::Sum)
    } else {
        Err(c.expected("one of the functions count first last max min sum"))
    }
}

fn fields(c: &mut LogsqlCursor<'_>) -> Result<Vec<FieldPattern>> {
    let fields = patterns_in_parens(c)?;
    Ok(if fields.is_empty() {
        vec![FieldPattern::all()]
    } else {
        fields
    })
}

/// Parses `(field) [offset N]`.
fn field_with_offset(c: &mut LogsqlCursor<'_>) -> Result<(String, u64)> {
    let mark = c.mark();
    let [field] =
        <[String; 1]>::try_from(in_parens(c, name)?).map_err(|_| c.error_at(mark, "expected a single field"))?;
    let offset = if c.eat("offset") {
        decimal(c, "a number of rows")?
    } else {
        0
    };
    Ok((field, offset))
}

impl fmt::Display for RunningFunc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (function, field, offset) = match self {
            Self::Count(fields) => return write!(f, "count({})", CommaSeparated(fields)),
            Self::Max(fields) => return write!(f, "max({})", CommaSeparated(fields)),
            Self::Min(fields) => return write!(f, "min({})", CommaSeparated(fields)),
            Self::Sum(fields) => return write!(f, "sum({})", CommaSeparated(fields)),
            Self::First(field, offset) => ("first", field, offset),
            Self::Last(field, offset) => ("last", field, offset),
        };
        write!(f, "{function}({})", MaybeQuoted(field))?;
        if *offset > 0 {
            write!(f, " offset {offset}")
        } else {
            Ok(())
        }
    }
}
