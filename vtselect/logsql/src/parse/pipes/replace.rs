//! `replace if (...) ("a", "b") at f limit N`, `replace_regexp ...`: replace substrings or regular expression matches.

use std::fmt;

use super::{PipeSyntax, visit_condition, write_condition, write_limit, write_name};
use crate::ast::{LogsqlFilter, PipeChild};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, limit, name_after};
use crate::parse::filter::condition;
use crate::quote::MaybeQuoted;
use crate::regexp::CaptureRegexp;

/// Replaces a substring.
#[derive(Debug, Clone, PartialEq)]
pub struct ReplacePipe {
    /// Selects the rows to modify.
    pub condition: Option<LogsqlFilter>,
    /// The substring to replace.
    pub old: String,
    /// The replacement.
    pub new: String,
    /// The field to modify.
    pub field: String,
    /// Maximum number of replacements per value, or 0 for no limit.
    pub limit: u64,
}

/// Replaces the matches of a regular expression.
#[derive(Debug, Clone, PartialEq)]
pub struct ReplaceRegexpPipe {
    /// Selects the rows to modify.
    pub condition: Option<LogsqlFilter>,
    /// The regular expression to match.
    pub regexp: CaptureRegexp,
    /// The replacement, in which `$1` and `${name}` refer to capture groups.
    pub replacement: String,
    /// The field to modify.
    pub field: String,
    /// Maximum number of replacements per value, or 0 for no limit.
    pub limit: u64,
}

impl PipeSyntax for ReplacePipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let condition = condition(c)?;
        c.expect("(")?;
        let old = c.value("the text to replace")?;
        let new = replacement(c)?;
        Ok(Self {
            condition,
            old,
            new,
            field: name_after(c, "at", MESSAGE)?,
            limit: limit(c)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_condition(f, &self.condition)?;
        write!(f, " ({}, {})", MaybeQuoted(&self.old), MaybeQuoted(&self.new))?;
        write_name(f, "at", &self.field, MESSAGE)?;
        write_limit(f, self.limit)
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit_condition(&mut self.condition, visit);
    }
}

impl PipeSyntax for ReplaceRegexpPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let condition = condition(c)?;
        c.expect("(")?;
        let mark = c.mark();
        let text = c.value("a regular expression")?;
        let regexp = CaptureRegexp::new(&text)
            .map_err(|error| c.error_at(mark, format!("invalid regular expression '{text}': {error}")))?;
        let replacement = replacement(c)?;
        Ok(Self {
            condition,
            regexp,
            replacement,
            field: name_after(c, "at", MESSAGE)?,
            limit: limit(c)?,
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_condition(f, &self.condition)?;
        write!(
            f,
            " ({}, {})",
            MaybeQuoted(self.regexp.text()),
            MaybeQuoted(&self.replacement)
        )?;
        write_name(f, "at", &self.field, MESSAGE)?;
        write_limit(f, self.limit)
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit_condition(&mut self.condition, visit);
    }
}

/// Parses the second argument, including the comma before it and the closing parenthesis.
fn replacement(c: &mut LogsqlCursor<'_>) -> Result<String> {
    c.expect(",")?;
    let new = c.value("the replacement")?;
    c.expect(")")?;
    Ok(new)
}
