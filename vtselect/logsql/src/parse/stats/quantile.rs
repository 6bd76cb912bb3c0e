//! The arguments of `quantile`: `(phi, a, b*)`.

use std::fmt;

use super::StatsArgsSyntax;
use crate::ast::{CommaSeparated, FieldPattern};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::patterns_in_parens;
use crate::value::parse_float;

/// Specifies a quantile of the values of the given fields.
#[derive(Debug, Clone, PartialEq)]
pub struct QuantileArgs {
    /// The quantile, from 0 (minimum) to 1 (maximum).
    pub phi: f64,
    phi_text: String,
    /// The input fields. Empty means all fields.
    pub fields: Vec<FieldPattern>,
}

impl StatsArgsSyntax for QuantileArgs {
    fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self> {
        let mark = c.mark();
        let mut arguments = patterns_in_parens(c)?.into_iter();
        let phi_text = arguments
            .next()
            .map_or(String::new(), |first| first.as_str().to_owned());
        let phi = parse_float(&phi_text).filter(|phi| (0.0..=1.0).contains(phi));
        let phi = phi.ok_or_else(|| {
            c.error_at(
                mark,
                format!("expected a number from 0 to 1 as first argument, found '{phi_text}'"),
            )
        })?;
        let mut fields: Vec<_> = arguments.collect();
        if fields.iter().any(FieldPattern::is_all) {
            fields.clear();
        }
        Ok(Self { phi, phi_text, fields })
    }
}

impl fmt::Display for QuantileArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.fields.is_empty() { "" } else { ", " };
        write!(f, "({}{separator}{})", self.phi_text, CommaSeparated(&self.fields))
    }
}
