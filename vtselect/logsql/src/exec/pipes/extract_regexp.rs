//! `extract_regexp`: extracts fields from a string using the named groups of a regular expression.

use super::extract::extract_columns;
use super::{BlockTransform, PipeCondition};
use crate::ast::pipes;
use crate::exec::{ArcStr, RowBlock};

pub(super) struct ExtractRegexpExec {
    args: pipes::ExtractRegexpPipe,
    condition: PipeCondition,
}

impl ExtractRegexpExec {
    pub(super) fn new(args: &pipes::ExtractRegexpPipe, condition: PipeCondition) -> Self {
        let args = args.clone();
        Self { args, condition }
    }
}

impl BlockTransform for ExtractRegexpExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        let pipes::ExtractRegexpPipe {
            regexp,
            from,
            overwrite,
            ..
        } = &self.args;
        let names: Vec<&str> = regexp.group_names().collect();
        let extract = |value: &str| {
            let found = regexp.regex().captures(value);
            let text = |name: &&str| {
                found
                    .as_ref()
                    .and_then(|found| found.name(name))
                    .map_or("", |group| group.as_str())
            };
            names.iter().map(|name| ArcStr::from(text(name))).collect()
        };
        extract_columns(rows, from, &names, &self.condition, *overwrite, extract);
    }
}
