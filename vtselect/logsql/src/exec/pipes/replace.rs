//! `replace`, `replace_regexp`: replace substrings or regular expression matches.

use std::borrow::Cow;

use super::per_block::update_column;
use super::{PipeCondition, limit_or_max};
use crate::ast::pipes;
use crate::exec::RowBlock;

pub(super) fn substring(args: &pipes::ReplacePipe, condition: &PipeCondition, rows: &mut RowBlock) {
    let pipes::ReplacePipe { old, new, field, .. } = args;
    if old.is_empty() {
        return;
    }
    update_column(rows, field, &condition.mask(rows), |value| {
        if value.contains(old.as_str()) {
            Cow::Owned(value.replacen(old.as_str(), new, limit_or_max(args.limit)))
        } else {
            Cow::Borrowed(value)
        }
    });
}

pub(super) fn regexp(args: &pipes::ReplaceRegexpPipe, condition: &PipeCondition, rows: &mut RowBlock) {
    update_column(rows, &args.field, &condition.mask(rows), |value| {
        // An empty field is absent, so not even an empty match creates it.
        if value.is_empty() {
            return Cow::Borrowed(value);
        }
        let regex = args.regexp.regex();
        regex.replacen(value, limit_or_max(args.limit), args.replacement.as_str())
    });
}
