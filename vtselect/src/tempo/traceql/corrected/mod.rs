//! The query that was probably meant by a text that is none. People and language models write TraceQL as they write PromQL or SQL:
//! with `[5m]`, `where`, `by (…)` before the function, `count()`, single quotes, and names without a scope. What is proposed always
//! parses. Nothing is proposed where a word is not understood: a query without it would ask for something else.

mod conditions;
mod pieces;
mod rebuilt;
#[cfg(test)]
mod tests;

use super::ast::Body;
use super::parse;
use pieces::{Meaning, Piece, pieces};

pub use conditions::corrected_name;

/// Longer texts are written by programs.
const MAX_BYTES: usize = 4_000;

/// A query for traces or for numbers, whichever the text looks like.
pub fn corrected(text: &str) -> Option<String> {
    let pieces = Some(text).filter(|text| text.len() <= MAX_BYTES).and_then(pieces)?;
    let parses = |meant: &String| meant != text && parse(meant).is_ok();
    let in_place = in_place(text, &pieces).filter(parses);
    in_place.or_else(|| rebuilt::query(text, &pieces, false).filter(parses))
}

/// A query for numbers. The text may also be one for traces: their spans are counted then.
pub fn corrected_metrics(text: &str) -> Option<String> {
    let pieces = Some(text).filter(|text| text.len() <= MAX_BYTES).and_then(pieces)?;
    let is_metrics =
        |meant: &String| meant != text && parse(meant).is_ok_and(|query| matches!(query.body, Body::Metrics(_)));
    let in_place = in_place(text, &pieces);
    let counted = in_place.as_ref().map(|text| format!("{text} | count_over_time()"));
    let tries = [rebuilt::query(text, &pieces, true), in_place, counted];
    tries.into_iter().flatten().find(is_metrics)
}

/// The same text with mended filters and without ranges.
fn in_place(text: &str, mut pieces: &[Piece]) -> Option<String> {
    let (mut out, mut copied) = (String::new(), 0);
    while let Some((first, rest)) = pieces.split_first() {
        pieces = rest;
        if first.is("{") {
            let (inside, rest) = pieces::in_braces(rest);
            out.push_str(text.get(copied..first.at.start)?);
            out.push_str(&braced(&conditions::mended(text, inside)?));
            copied = pieces.get(inside.len()).map_or(text.len(), |brace| brace.at.end);
            pieces = rest;
        } else if first.meaning == Meaning::Range {
            out.push_str(text.get(copied..first.at.start)?);
            copied = first.at.end;
        }
    }
    out.push_str(text.get(copied..)?);
    Some(out.trim().to_owned())
}

fn braced(conditions: &str) -> String {
    match conditions {
        "" => "{ }".to_owned(),
        conditions => format!("{{ {conditions} }}"),
    }
}
