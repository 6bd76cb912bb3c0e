//! Corrects the typos in the names that TraceQL defines: functions, intrinsic fields, scopes, statuses and kinds.

use super::conditions::{COMPARISON_OPERATORS, suggest_attribute_name};
use super::lenient_lexer::{LenientToken, LenientTokenKind};
use super::rebuild::is_function;
use crate::attribute::{AttributeScope, IntrinsicField};
use crate::parse_attribute;
use common_base::similar_names::typo_match;

const FUNCTIONS: [&str; 19] = [
    "rate",
    "count",
    "min",
    "max",
    "avg",
    "sum",
    "select",
    "coalesce",
    "compare",
    "topk",
    "bottomk",
    "with",
    "count_over_time",
    "min_over_time",
    "max_over_time",
    "avg_over_time",
    "sum_over_time",
    "quantile_over_time",
    "histogram_over_time",
];
const STATUSES: [&str; 3] = ["error", "ok", "unset"];
const KINDS: [&str; 6] = ["server", "client", "producer", "consumer", "internal", "unspecified"];

/// Returns `text` with each mistyped name replaced. `tokens` are those of `text`.
pub(super) fn fix_typos(text: &str, tokens: &[LenientToken]) -> Option<String> {
    let mut out = String::new();
    let mut copied = 0;
    // The words of `in (a, b)` are strings, unlike those of `by (a, b)`.
    let mut is_in_arguments = false;
    for (index, token) in tokens.iter().enumerate() {
        is_in_arguments &= !token.is_any(&[")", "{"]);
        let LenientTokenKind::Word(word) = &token.kind else {
            continue;
        };
        let next = tokens.get(index + 1);
        let correction = if next.is_some_and(|next| next.is("(")) {
            is_in_arguments = !token.is_any(&["in", "not", "and", "or", "with"]);
            fix_function(word).filter(|_| is_in_arguments)
        } else if let [.., field, op] = tokens.get(..index)?
            && op.is_any(&COMPARISON_OPERATORS)
        {
            fix_value(field, word)
        } else if is_in_arguments || next.is_some_and(|next| next.is_any(&COMPARISON_OPERATORS)) {
            fix_field(word)
        } else {
            None
        };
        if let Some(correction) = correction {
            out.push_str(text.get(copied..token.byte_range.start)?);
            out.push_str(&correction);
            copied = token.byte_range.end;
        }
    }
    out.push_str(text.get(copied..)?);
    Some(out)
}

/// The functions of other languages, such as `irate`, are translated later.
fn fix_function(word: &str) -> Option<String> {
    let is_foreign = is_function(word) && !FUNCTIONS.iter().any(|name| name.eq_ignore_ascii_case(word));
    typo_match(word, FUNCTIONS).filter(|_| !is_foreign).map(str::to_owned)
}

fn fix_field(word: &str) -> Option<String> {
    // The field names of other systems, such as `span_name`, are translated later.
    let translated = suggest_attribute_name(word);
    let is_foreign = !translated.starts_with('.') && parse_attribute(&translated).is_ok();
    if is_foreign || parse_attribute(word).is_ok() {
        return None;
    }
    if let Some(name) = typo_match(word, IntrinsicField::names()) {
        return Some(name.to_owned());
    }
    let (scope, key) = word.split_once('.')?;
    let scope = typo_match(scope, AttributeScope::NAMED.map(|(name, _)| name))?;
    Some(format!("{scope}.{key}"))
}

fn fix_value(field: &LenientToken, word: &str) -> Option<String> {
    let values: &[&str] = match typo_match(field.text()?, IntrinsicField::names())? {
        "status" | "span:status" => &STATUSES,
        "kind" | "span:kind" => &KINDS,
        _ => return None,
    };
    typo_match(word, values.iter().copied()).map(str::to_owned)
}
