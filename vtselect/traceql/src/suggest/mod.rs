//! Suggests the query that an invalid one was probably meant to be. People and LLMs often write TraceQL like PromQL or
//! SQL: with `[5m]`, `where`, `by (…)` before the function, `count()`, single quotes, unscoped names and typos. A
//! suggestion always parses. If any word is not understood there is no suggestion, because dropping the word would
//! change the meaning of the query.

mod conditions;
mod lenient_lexer;
mod rebuild;
#[cfg(test)]
mod tests;
mod typos;

use super::ast::TraceQlBody;
use super::parse;
use common_model::ids::TraceId;
use common_model::pasted::PastedId as _;
use lenient_lexer::{LenientToken, LenientTokenKind, tokenize};

pub use conditions::suggest_attribute_name;

/// Longer queries get no suggestion, because they are machine-generated.
const MAX_INPUT_BYTES: usize = 4_000;

/// Suggests a search or a metrics query, whichever `text` resembles.
pub fn suggest_query(text: &str) -> Option<String> {
    if let Some(id) = pasted_trace_id(text) {
        return Some(format!("{{ trace:id = \"{id}\" }}"));
    }
    let (spelled, tokens) = spell_and_tokenize(text)?;
    let parses = |suggestion: &String| suggestion != text && parse(suggestion).is_ok();
    let fixed = fix_in_place(&spelled, &tokens).filter(parses);
    fixed.or_else(|| rebuild::rebuild_query(&spelled, &tokens, false).filter(parses))
}

/// Returns the id if `text` is a trace id or a header with one. Short numbers and words in base64 could be anything.
fn pasted_trace_id(text: &str) -> Option<String> {
    let id = TraceId::from_pasted_in_filter(text).ok()?.to_string();
    // The last group of a UUID.
    let last_digits = id.get(20..)?;
    text.to_ascii_lowercase().contains(last_digits).then_some(id)
}

/// Suggests a metrics query. If `text` is a search, the suggestion counts its spans.
pub fn suggest_metrics_query(text: &str) -> Option<String> {
    let (spelled, tokens) = spell_and_tokenize(text)?;
    let is_metrics = |suggestion: &String| {
        suggestion != text && parse(suggestion).is_ok_and(|query| matches!(query.body, TraceQlBody::Metrics(_)))
    };
    let fixed = fix_in_place(&spelled, &tokens);
    let counted = fixed.as_ref().map(|text| format!("{text} | count_over_time()"));
    let candidates = [rebuild::rebuild_query(&spelled, &tokens, true), fixed, counted];
    candidates.into_iter().flatten().find(is_metrics)
}

/// Returns `text` without its typos, and the tokens of that.
fn spell_and_tokenize(text: &str) -> Option<(String, Vec<LenientToken>)> {
    if text.len() > MAX_INPUT_BYTES {
        return None;
    }
    let spelled = typos::fix_typos(text, &tokenize(text)?)?;
    let tokens = tokenize(&spelled)?;
    Some((spelled, tokens))
}

/// Returns `text` with its filters corrected and its range selectors removed.
fn fix_in_place(text: &str, mut tokens: &[LenientToken]) -> Option<String> {
    let mut out = String::new();
    let mut copied = 0;
    while let Some((first, rest)) = tokens.split_first() {
        tokens = rest;
        if first.is("{") {
            let (inside, rest) = lenient_lexer::split_at_closing_brace(rest);
            out.push_str(text.get(copied..first.byte_range.start)?);
            out.push_str(&wrap_in_braces(&conditions::fix_conditions(text, inside)?));
            copied = tokens
                .get(inside.len())
                .map_or(text.len(), |brace| brace.byte_range.end);
            tokens = rest;
        } else if first.kind == LenientTokenKind::Range {
            out.push_str(text.get(copied..first.byte_range.start)?);
            copied = first.byte_range.end;
        }
    }
    out.push_str(text.get(copied..)?);
    Some(out.trim().to_owned())
}

fn wrap_in_braces(conditions: &str) -> String {
    match conditions {
        "" => "{ }".to_owned(),
        conditions => format!("{{ {conditions} }}"),
    }
}
