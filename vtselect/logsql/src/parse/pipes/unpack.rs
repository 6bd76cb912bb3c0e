//! `unpack_json if (...) from f fields (a, b*) preserve_keys (c) result_prefix p keep_original_fields`,
//! `unpack_logfmt ...`.

use std::fmt;

use super::{OverwriteMode, PipeSyntax, quoted, visit_condition, write_by, write_condition, write_name};
use crate::ast::{FieldPattern, LogsqlFilter, PipeChild};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, at_any_or_end, name, names_in_parens, patterns_in_parens};
use crate::parse::filter::condition;

/// Unpacks the fields that are encoded in a string.
#[derive(Debug, Clone, PartialEq)]
pub struct UnpackPipe {
    /// Selects the rows to modify.
    pub condition: Option<LogsqlFilter>,
    /// The input field.
    pub from: String,
    /// The fields to unpack. Empty means all fields.
    pub fields: Vec<FieldPattern>,
    /// The names of the JSON objects that are not flattened.
    pub preserve_keys: Vec<String>,
    /// Prefix for the names of the unpacked fields.
    pub result_prefix: String,
    /// How existing fields are treated.
    pub overwrite: OverwriteMode,
}

impl PipeSyntax for UnpackPipe {
    fn parse(c: &mut LogsqlCursor<'_>, pipe: &str) -> Result<Self> {
        let condition = condition(c)?;
        let from = source_field(
            c,
            &[
                "fields",
                "preserve_keys",
                "result_prefix",
                "keep_original_fields",
                "skip_empty_results",
            ],
        )?;
        let mut fields = if c.eat("fields") {
            patterns_in_parens(c)?
        } else {
            Vec::new()
        };
        if fields.iter().any(FieldPattern::is_all) {
            fields.clear();
        }
        let preserve_keys = if pipe == "unpack_json" && c.eat("preserve_keys") {
            names_in_parens(c)?
        } else {
            Vec::new()
        };
        Ok(Self {
            condition,
            from,
            fields,
            preserve_keys,
            result_prefix: result_prefix(c)?,
            overwrite: OverwriteMode::parse(c),
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_condition(f, &self.condition)?;
        write_name(f, "from", &self.from, MESSAGE)?;
        write_by(f, "fields", &self.fields)?;
        write_by(f, "preserve_keys", quoted(&self.preserve_keys))?;
        write_name(f, "result_prefix", &self.result_prefix, "")?;
        self.overwrite.write(f)
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit_condition(&mut self.condition, visit);
    }
}

/// Parses an optional `[from] f`, which is absent if one of `next_keywords` comes first. Defaults to `_msg`.
pub(super) fn source_field(c: &mut LogsqlCursor<'_>, next_keywords: &[&str]) -> Result<String> {
    if c.eat("from") || !at_any_or_end(c, next_keywords) {
        name(c)
    } else {
        Ok(MESSAGE.to_owned())
    }
}

/// Parses an optional `result_prefix p`.
pub(super) fn result_prefix(c: &mut LogsqlCursor<'_>) -> Result<String> {
    if c.eat("result_prefix") {
        c.value("a prefix")
    } else {
        Ok(String::new())
    }
}
