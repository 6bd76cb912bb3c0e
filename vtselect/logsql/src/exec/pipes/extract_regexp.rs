//! `extract_regexp`: extracts fields from a string using the named groups of a regular expression.

use super::PipeCondition;
use super::extract::extract_columns;
use crate::ast::pipes;
use crate::exec::{ArcStr, RowBlock};

pub(super) fn apply(args: &pipes::ExtractRegexpPipe, condition: &PipeCondition, rows: &mut RowBlock) {
    let names: Vec<&str> = args.regexp.group_names().collect();
    let extract = |value: &str| {
        let found = args.regexp.regex().captures(value);
        let text = |name: &&str| {
            found
                .as_ref()
                .and_then(|found| found.name(name))
                .map_or("", |group| group.as_str())
        };
        names.iter().map(|name| ArcStr::from(text(name))).collect()
    };
    extract_columns(rows, &args.from, &names, condition, args.overwrite, extract);
}
