//! `extract if (...) "a<b>c" from f keep_original_fields`, `extract_regexp ...`: extract new fields from a string.

use std::fmt;

use super::{PipeSyntax, visit_condition, write_condition, write_name};
use crate::ast::{LogsqlFilter, PipeChild};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, name_after};
use crate::parse::filter::condition;
use crate::pattern::{PatternStep, parse_pattern};
use crate::quote::MaybeQuoted;
use crate::regexp::CaptureRegexp;

/// How a pipe treats an output field that already exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OverwriteMode {
    /// Always overwrite the field.
    #[default]
    Always,
    /// Keep the existing value unless it is empty.
    KeepOriginal,
    /// Overwrite the field only with a non-empty value.
    SkipEmpty,
}

impl OverwriteMode {
    pub(super) fn parse(c: &mut LogsqlCursor<'_>) -> Self {
        if c.eat("keep_original_fields") {
            Self::KeepOriginal
        } else if c.eat("skip_empty_results") {
            Self::SkipEmpty
        } else {
            Self::Always
        }
    }

    pub(super) fn write(self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Always => "",
            Self::KeepOriginal => " keep_original_fields",
            Self::SkipEmpty => " skip_empty_results",
        })
    }
}

/// Extracts fields using a pattern.
#[derive(Debug, Clone, PartialEq)]
pub struct ExtractPipe {
    /// Selects the rows to modify.
    pub condition: Option<LogsqlFilter>,
    /// The pattern's source text.
    pub pattern: String,
    /// The parsed pattern.
    pub steps: Vec<PatternStep>,
    /// The input field.
    pub from: String,
    /// How existing fields are treated.
    pub overwrite: OverwriteMode,
}

impl PipeSyntax for ExtractPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let condition = condition(c)?;
        let mark = c.mark();
        let pattern = c.value("a pattern")?;
        let steps = parse_pattern(&pattern)
            .map_err(|error| c.error_at(mark, format!("invalid pattern '{pattern}': {error}")))?;
        let from = name_after(c, "from", MESSAGE)?;
        Ok(Self {
            condition,
            pattern,
            steps,
            from,
            overwrite: OverwriteMode::parse(c),
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_condition(f, &self.condition)?;
        write!(f, " {}", MaybeQuoted(&self.pattern))?;
        write_name(f, "from", &self.from, MESSAGE)?;
        self.overwrite.write(f)
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit_condition(&mut self.condition, visit);
    }

    fn keeps_time(&self) -> bool {
        self.steps.iter().all(|step| step.field != "_time")
    }
}

/// Extracts fields using the named groups of a regular expression.
#[derive(Debug, Clone, PartialEq)]
pub struct ExtractRegexpPipe {
    /// Selects the rows to modify.
    pub condition: Option<LogsqlFilter>,
    /// The regular expression, with at least one named group.
    pub regexp: CaptureRegexp,
    /// The input field.
    pub from: String,
    /// How existing fields are treated.
    pub overwrite: OverwriteMode,
}

impl PipeSyntax for ExtractRegexpPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let condition = condition(c)?;
        let mark = c.mark();
        let text = c.value("a regular expression")?;
        let regexp = CaptureRegexp::new(&text)
            .map_err(|error| c.error_at(mark, format!("invalid regular expression '{text}': {error}")))?;
        if regexp.group_names().next().is_none() {
            return Err(c.error_at(mark, "expected a regular expression with a named group, (?P<name>...)"));
        }
        let from = name_after(c, "from", MESSAGE)?;
        Ok(Self {
            condition,
            regexp,
            from,
            overwrite: OverwriteMode::parse(c),
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_condition(f, &self.condition)?;
        write!(f, " {}", MaybeQuoted(self.regexp.text()))?;
        write_name(f, "from", &self.from, MESSAGE)?;
        self.overwrite.write(f)
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit_condition(&mut self.condition, visit);
    }

    fn keeps_time(&self) -> bool {
        self.regexp.group_names().all(|name| name != "_time")
    }
}
