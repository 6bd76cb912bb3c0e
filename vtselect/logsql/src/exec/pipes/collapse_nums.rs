//! `collapse_nums`: replaces numbers with placeholders, so that strings that differ only in numbers become equal.

use std::borrow::Cow;

use super::PipeCondition;
use super::per_block::update_column;
use crate::ast::pipes;
use crate::exec::RowBlock;
use common_plan::query::number_patterns::{NUMBER_PLACEHOLDER, collapse_numbers};

pub(super) fn apply(args: &pipes::CollapseNumsPipe, condition: &PipeCondition, rows: &mut RowBlock) {
    let mask = condition.mask(rows);
    update_column(rows, &args.field, &mask, |value| match collapse_numbers(value) {
        Cow::Owned(text) if args.prettify => Cow::Owned(prettify_placeholders(text)),
        text if args.prettify && text.contains(NUMBER_PLACEHOLDER) => {
            Cow::Owned(prettify_placeholders(text.into_owned()))
        }
        text => text,
    });
}

/// Merges placeholder sequences that form an id, address, time or date into a single placeholder.
pub(super) fn prettify_placeholders(text: String) -> String {
    let text = text
        .replace("<N>-<N>-<N>-<N>-<N>", "<UUID>")
        .replace("<N>.<N>.<N>.<N>", "<IP4>");
    let text = replace_with_tail(&text, "<N>:<N>:<N>", "<TIME>", &[".<N>", ",<N>"])
        .replace("<N>-<N>-<N>", "<DATE>")
        .replace("<N>/<N>/<N>", "<DATE>");
    let zones = ["Z", "-<N>:<N>", "+<N>:<N>"];
    let text = replace_with_tail(&text, "<DATE>T<TIME>", "<DATETIME>", &zones);
    replace_with_tail(&text, "<DATE> <TIME>", "<DATETIME>", &zones)
}

/// Replaces `old` with `new`, and also removes one of `tails` if it follows directly.
fn replace_with_tail(text: &str, old: &str, new: &str, tails: &[&str]) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(old) {
        out.push_str(before);
        out.push_str(new);
        let tail = tails.iter().find_map(|tail| after.strip_prefix(tail));
        rest = tail.unwrap_or(after);
    }
    out + rest
}
