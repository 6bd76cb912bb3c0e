//! `decolorize [f]`: removes ANSI color sequences.

use std::fmt;

use super::PipeSyntax;
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, name};
use crate::quote::MaybeQuoted;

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
