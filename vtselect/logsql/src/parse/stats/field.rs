//! Stats function arguments of the forms `(a)` and `(x, a)`.

use std::fmt;

use super::StatsArgsSyntax;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::name;
use crate::quote::MaybeQuoted;

/// The argument of a function that reads a single field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SingleFieldArgs {
    /// The input field.
    pub field: String,
}

/// The arguments of `field_min` and `field_max`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldMinMaxArgs {
    /// The field that selects the row.
    pub source: String,
    /// The field whose value is the result.
    pub field: String,
}

impl StatsArgsSyntax for SingleFieldArgs {
    fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self> {
        c.expect("(")?;
        let field = name(c)?;
        close_paren(c)?;
        Ok(Self { field })
    }
}

impl StatsArgsSyntax for FieldMinMaxArgs {
    fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self> {
        c.expect("(")?;
        let source = name(c)?;
        c.expect(",")?;
        let field = name(c)?;
        close_paren(c)?;
        Ok(Self { source, field })
    }
}

/// Consumes the closing parenthesis and an optional trailing comma.
fn close_paren(c: &mut LogsqlCursor<'_>) -> Result<()> {
    c.eat(",");
    c.expect(")")
}

impl fmt::Display for SingleFieldArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({})", MaybeQuoted(&self.field))
    }
}

impl fmt::Display for FieldMinMaxArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({}, {})", MaybeQuoted(&self.source), MaybeQuoted(&self.field))
    }
}
