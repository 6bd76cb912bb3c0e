//! `field_names [filter text] [as] name`: the names of the fields with their row counts.

use std::fmt;

use super::uniq::substring_filter;
use super::{PipeSyntax, write_name};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::result_name;

const DEFAULT_RESULT: &str = "name";

/// Returns the names of the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldNamesPipe {
    /// The substring that the names must contain.
    pub filter: String,
    /// The name of the result column.
    pub result: String,
}

impl FieldNamesPipe {
    /// Returns the name of the row count column, chosen so that it does not overwrite a result named `hits`.
    pub fn hits_field(&self) -> &'static str {
        if self.result == "hits" { "hitss" } else { "hits" }
    }
}

impl PipeSyntax for FieldNamesPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        Ok(Self {
            filter: substring_filter(c)?,
            result: result_name(c, DEFAULT_RESULT)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_name(f, "filter", &self.filter, "")?;
        write_name(f, "as", &self.result, DEFAULT_RESULT)
    }
}
