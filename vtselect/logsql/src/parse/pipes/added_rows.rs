//! `(<query>)` or `rows({a="b"}, ...)`: the rows that `join` and `union` add.

use std::collections::HashSet;
use std::fmt;

use crate::ast::{LogsqlQuery, PipeChild, write_separated};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::query::query_in_parens;
use crate::quote::AlwaysQuoted;

/// Symbols that end the name of a field in a row.
const NAME_END: &[&str] = &[":", "=", ",", "{", "}", "(", ")", "|"];
/// Symbols that end the value of a field in a row.
const VALUE_END: &[&str] = &[",", "{", "}", "(", ")", "|"];

/// Maximum number of different names in `rows(...)`.
const MAX_NAMES: usize = 1_000;
/// Maximum product of rows and different names. A block has a value for each pair, so without a limit memory would grow
/// with the square of the query's length.
const MAX_CELLS: usize = 1_000_000;

/// The names and values of one row's fields.
type LiteralRow = Vec<(String, String)>;

/// The second input of `join` or `union`.
#[derive(Debug, Clone, PartialEq)]
pub enum AddedRows {
    /// The result of a subquery.
    Query(Box<LogsqlQuery>),
    /// Rows that the query spells out.
    Literal(Vec<LiteralRow>),
}

impl AddedRows {
    pub(super) fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self> {
        if c.is("rows") {
            literal_rows(c).map(Self::Literal)
        } else {
            Ok(Self::Query(Box::new(query_in_parens(c)?)))
        }
    }

    pub(super) fn visit_query(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        if let Self::Query(query) = self {
            visit(PipeChild::Query(query.as_mut()));
        }
    }
}

/// Parses `rows({...}, {...})`. Commas are optional.
fn literal_rows(c: &mut LogsqlCursor<'_>) -> Result<Vec<LiteralRow>> {
    let mark = c.mark();
    c.expect("rows")?;
    c.expect("(")?;
    let mut rows = Vec::new();
    while !c.eat(")") {
        rows.push(literal_row(c)?);
        c.eat(",");
    }
    let names: HashSet<&String> = rows.iter().flatten().map(|(name, _)| name).collect();
    if names.len() > MAX_NAMES || names.len().saturating_mul(rows.len()) > MAX_CELLS {
        let reason = format!("expected at most {MAX_NAMES} field names, and at most {MAX_CELLS} names times rows");
        return Err(c.error_at(mark, reason));
    }
    Ok(rows)
}

/// Parses `{a="b", "c":"d"}`. Commas are optional.
fn literal_row(c: &mut LogsqlCursor<'_>) -> Result<LiteralRow> {
    c.expect("{")?;
    let mut fields = Vec::new();
    while !c.eat("}") {
        let name = c.compound("a field name or '}'", NAME_END)?;
        if !c.eat(":") && !c.eat("=") {
            return Err(c.expected("':' or '='"));
        }
        fields.push((name, c.compound("a value", VALUE_END)?));
        c.eat(",");
    }
    Ok(fields)
}

impl fmt::Display for AddedRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Query(query) => write!(f, "({query})"),
            Self::Literal(rows) => {
                f.write_str("rows(")?;
                write_separated(f, rows.iter().map(|row| row_text(row)), ",")?;
                f.write_str(")")
            }
        }
    }
}

fn row_text(row: &[(String, String)]) -> String {
    let fields: Vec<String> = row
        .iter()
        .map(|(name, value)| format!("{}:{}", AlwaysQuoted(name), AlwaysQuoted(value)))
        .collect();
    format!("{{{}}}", fields.join(","))
}
