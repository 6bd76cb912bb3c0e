//! `decolorize`: removes ANSI color sequences, which consist of `ESC [`, parameters and a letter.

use std::borrow::Cow;

use super::condition::ConditionMask;
use super::per_block::update_column;
use crate::ast::pipes;
use crate::exec::RowBlock;

const ESCAPE_PREFIX: &str = "\u{1b}[";

pub(super) fn apply(args: &pipes::DecolorizePipe, rows: &mut RowBlock) {
    update_column(rows, &args.field, &ConditionMask::All, strip_colors);
}

/// Removes color sequences. An unterminated sequence extends to the end of the string.
pub(super) fn strip_colors(text: &str) -> Cow<'_, str> {
    let mut parts = text.split(ESCAPE_PREFIX);
    let Some(first) = parts.next().filter(|first| first.len() < text.len()) else {
        return Cow::Borrowed(text);
    };
    let mut out = first.to_owned();
    for part in parts {
        // Skip the parameter and intermediate characters, then the final character.
        let tail = part
            .trim_start_matches(|c: char| ('0'..='?').contains(&c))
            .trim_start_matches(|c: char| (' '..='/').contains(&c));
        out.push_str(tail.strip_prefix(|c: char| ('0'..='~').contains(&c)).unwrap_or(tail));
    }
    Cow::Owned(out)
}
