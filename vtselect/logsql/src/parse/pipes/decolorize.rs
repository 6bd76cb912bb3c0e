//! `decolorize [f]`: removes ANSI color sequences.

use std::fmt;

use super::super::super::quote::MaybeQuoted;
use super::super::Result;
use super::super::cursor::LogsqlCursor;
use super::super::fields::{MESSAGE, name};
use super::PipeSyntax;

/// Removes ANSI color sequences from a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecolorizePipe {
    /// The field to modify.
    pub field: String,
}

impl PipeSyntax for DecolorizePipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            field: if c.at_part_end() { MESSAGE.to_owned() } else { name(c)? },
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.field == MESSAGE {
            Ok(())
        } else {
            write!(f, " {}", MaybeQuoted(&self.field))
        }
    }
}
