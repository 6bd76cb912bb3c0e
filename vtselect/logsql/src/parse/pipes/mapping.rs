//! `copy a as b, c* as d*`, `rename ...`: copy or rename fields.

use std::fmt;

use super::PipeSyntax;
use crate::ast::{FieldPattern, write_separated};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::pattern;

/// The fields to copy or rename, with their target names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldMappingPipe {
    /// At least one (source, target) pair. Pairs are applied in order.
    pub pairs: Vec<(FieldPattern, FieldPattern)>,
    rename: bool,
}

impl PipeSyntax for FieldMappingPipe {
    fn parse(c: &mut LogsqlCursor<'_>, name: &str) -> Result<Self> {
        let mut pairs = Vec::new();
        loop {
            let from = pattern(c)?;
            c.eat("as");
            pairs.push((from, pattern(c)?));
            if !c.eat(",") {
                return Ok(Self {
                    pairs,
                    rename: name == "rename",
                });
            }
        }
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(" ")?;
        write_separated(f, self.pairs.iter().map(|(from, to)| format!("{from} as {to}")), ", ")
    }

    fn keeps_time(&self) -> bool {
        self.pairs
            .iter()
            .all(|(from, to)| !(to.matches("_time") || self.rename && from.matches("_time")))
    }
}
