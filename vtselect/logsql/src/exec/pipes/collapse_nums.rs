//! `collapse_nums`: replaces numbers with placeholders, so that strings that differ only in numbers become equal.

use std::borrow::Cow;

use super::PipeCondition;
use super::per_block::update_column;
use crate::ast::pipes;
use crate::exec::RowBlock;
use common_plan::query::number_patterns::NUMBER_PLACEHOLDER;

/// Letters that may directly precede a number, as in `v1` and `0x1f2e`.
const NUMBER_PREFIXES: &[u8] = b"TXxvshm";
/// Letters that may directly follow a number, as in `5ms`.
const NUMBER_SUFFIXES: &[u8] = b"TZsmhun";
/// Minimum length of a number with the digits `a` to `f`.
const MIN_HEX_LEN: usize = 4;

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

/// Replaces decimal and hexadecimal numbers. As in VictoriaTraces, these include words such as `dead`, which the
/// stored patterns of errors preserve.
fn collapse_numbers(text: &str) -> Cow<'_, str> {
    let bytes = text.as_bytes();
    let mut out = String::new();
    let mut copied = 0;
    let mut end = 0;
    while let Some(start) = (end..bytes.len()).find(|&offset| may_start_number(bytes, offset)) {
        let rest = bytes.get(start..).unwrap_or_default();
        end = start + rest.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
        let digits = bytes.get(start..end).unwrap_or_default();
        if is_number(digits) && is_boundary(bytes.get(end).copied(), NUMBER_SUFFIXES) {
            out.push_str(text.get(copied..start).unwrap_or_default());
            out.push_str(NUMBER_PLACEHOLDER);
            copied = end;
        }
    }
    if copied == 0 {
        return Cow::Borrowed(text);
    }
    out.push_str(text.get(copied..).unwrap_or_default());
    Cow::Owned(out)
}

fn may_start_number(bytes: &[u8], offset: usize) -> bool {
    let before = offset.checked_sub(1).and_then(|previous| bytes.get(previous));
    bytes.get(offset).is_some_and(u8::is_ascii_hexdigit) && is_boundary(before.copied(), NUMBER_PREFIXES)
}

fn is_number(digits: &[u8]) -> bool {
    digits.iter().all(u8::is_ascii_digit) || (digits.len() >= MIN_HEX_LEN && digits.len().is_multiple_of(2))
}

/// True if a number may have this neighbor. Of the ASCII letters and digits, only the `allowed` ones qualify.
fn is_boundary(neighbor: Option<u8>, allowed: &[u8]) -> bool {
    neighbor.is_none_or(|byte| !byte.is_ascii_alphanumeric() || allowed.contains(&byte))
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
