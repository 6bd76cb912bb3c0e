//! `replace`, `replace_regexp`: replace substrings or regular expression matches.

use std::borrow::Cow;

use super::per_block::update_column;
use super::{BlockTransform, PipeCondition};
use crate::ast::pipes;
use crate::exec::RowBlock;

pub(super) struct ReplaceExec {
    args: pipes::ReplacePipe,
    condition: PipeCondition,
}

pub(super) struct ReplaceRegexpExec {
    args: pipes::ReplaceRegexpPipe,
    condition: PipeCondition,
}

impl ReplaceExec {
    pub(super) fn new(args: &pipes::ReplacePipe, condition: PipeCondition) -> Self {
        let args = args.clone();
        Self { args, condition }
    }
}

impl ReplaceRegexpExec {
    pub(super) fn new(args: &pipes::ReplaceRegexpPipe, condition: PipeCondition) -> Self {
        let args = args.clone();
        Self { args, condition }
    }
}

/// A limit of 0 means unlimited.
fn max_replacements(limit: u64) -> usize {
    match limit {
        0 => usize::MAX,
        limit => usize::try_from(limit).unwrap_or(usize::MAX),
    }
}

impl BlockTransform for ReplaceExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        let pipes::ReplacePipe {
            old, new, field, limit, ..
        } = &self.args;
        if old.is_empty() {
            return;
        }
        update_column(rows, field, &self.condition.mask(rows), |value| {
            if value.contains(old.as_str()) {
                Cow::Owned(value.replacen(old.as_str(), new, max_replacements(*limit)))
            } else {
                Cow::Borrowed(value)
            }
        });
    }
}

impl BlockTransform for ReplaceRegexpExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        let pipes::ReplaceRegexpPipe {
            regexp,
            replacement,
            field,
            limit,
            ..
        } = &self.args;
        let limit = usize::try_from(*limit).unwrap_or(usize::MAX);
        update_column(rows, field, &self.condition.mask(rows), |value| {
            regexp.regex().replacen(value, limit, replacement.as_str())
        });
    }
}
