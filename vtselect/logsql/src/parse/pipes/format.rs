//! `format if (...) "a<b>c" as r keep_original_fields`: builds a string from fields.

use std::fmt;

use super::{OverwriteMode, PipeSyntax, QuotedIfKeyword, visit_condition, write_condition, write_name};
use crate::ast::{LogsqlFilter, PipeChild};
use crate::parse::Result;
use crate::parse::cursor::LogsqlCursor;
use crate::parse::fields::{MESSAGE, name_after};
use crate::parse::filter::condition;
use crate::pattern::{PatternStep, parse_template};

/// Builds a string from fields using a template.
#[derive(Debug, Clone, PartialEq)]
pub struct FormatPipe {
    /// Selects the rows to modify.
    pub condition: Option<LogsqlFilter>,
    /// The template's source text.
    pub template: String,
    /// The parsed template.
    pub steps: Vec<PatternStep>,
    /// The output field.
    pub result: String,
    /// How an existing output field is treated.
    pub overwrite: OverwriteMode,
}

impl PipeSyntax for FormatPipe {
    fn parse(c: &mut LogsqlCursor<'_>, _: &str) -> Result<Self> {
        let condition = condition(c)?;
        let mark = c.mark();
        let template = c.value("a template")?;
        let steps = parse_template(&template)
            .map_err(|error| c.error_at(mark, format!("invalid template '{template}': {error}")))?;
        let result = name_after(c, "as", MESSAGE)?;
        Ok(Self {
            condition,
            template,
            steps,
            result,
            overwrite: OverwriteMode::parse(c),
        })
    }

    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_condition(f, &self.condition)?;
        write!(f, " {}", QuotedIfKeyword(&self.template, &["if"]))?;
        write_name(f, "as", &self.result, MESSAGE)?;
        self.overwrite.write(f)
    }

    fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
        visit_condition(&mut self.condition, visit);
    }

    fn keeps_time(&self) -> bool {
        self.result != "_time"
    }
}
