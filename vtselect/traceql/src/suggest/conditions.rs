//! Translates conditions written in the style of other query languages to TraceQL.

use super::lenient_lexer::{LenientToken, LenientTokenKind};
use crate::ast::TraceQlLiteral;
use crate::attribute::AttributeScope;
use crate::{parse, parse_attribute};
use common_plan::query::derived::DerivedField;

pub(super) const COMPARISON_OPERATORS: [&str; 15] = [
    "=", "==", "!=", "<>", "=~", "!~", "<", "<=", ">", ">=", "is", "in", "like", "contains", "matches",
];

/// Field names used by other systems, in lowercase and without separators, and their TraceQL equivalents.
const FIELD_ALIASES: [(&[&str], &str); 6] = [
    (&["service", "servicename", "job"], "resource.service.name"),
    (&["spanname", "operation", "operationname"], "name"),
    (&["spankind"], "kind"),
    (&["latency"], "duration"),
    (&["traceid"], "trace:id"),
    (&["spanid"], "span:id"),
];

/// Returns true if `tokens` start with a name followed by a comparison operator.
pub(super) fn starts_with_comparison(tokens: &[LenientToken]) -> bool {
    matches!(tokens, [name, op, ..] if name.text().is_some() && op.is_any(&COMPARISON_OPERATORS))
}

/// Returns the corrected contents of a filter's braces. `text` is the source of `tokens`.
pub(super) fn fix_conditions(text: &str, mut tokens: &[LenientToken]) -> Option<String> {
    let (Some(first), Some(last)) = (tokens.first(), tokens.last()) else {
        return Some(String::new());
    };
    let original = text.get(first.byte_range.start..last.byte_range.end)?;
    if parse(&format!("{{ {original} }}")).is_ok() {
        return Some(original.to_owned());
    }
    let mut out = String::new();
    while let Some((first, rest)) = tokens.split_first() {
        let follows_condition = !out.is_empty() && !out.ends_with([' ', '(', '!']);
        let separator = if follows_condition { " && " } else { "" };
        let (part, rest) = match first {
            _ if first.is_any(&["&&", "&", ",", "and", "where"]) => (String::new(), rest),
            _ if first.is_any(&["||", "or"]) => (" || ".to_owned(), rest),
            _ if first.is(")") => (")".to_owned(), rest),
            _ if first.is("(") => (format!("{separator}("), rest),
            _ if first.is_any(&["!", "not"]) => (format!("{separator}!"), rest),
            _ => match (translate_comparison(tokens)?, out.ends_with('!')) {
                ((condition, rest), true) => (format!("({condition})"), rest),
                ((condition, rest), false) => (format!("{separator}{condition}"), rest),
            },
        };
        out.push_str(&part);
        tokens = rest;
    }
    Some(out)
}

/// Returns the TraceQL name of the attribute or field that `word` probably refers to.
pub fn suggest_attribute_name(word: &str) -> String {
    let lower = word.to_lowercase();
    if let Some(known) = [word, lower.as_str()]
        .into_iter()
        .find(|name| parse_attribute(name).is_ok())
    {
        return known.to_owned();
    }
    if let Some(field) = DerivedField::from_name(&lower.replacen('.', ":", 1)) {
        return field.name().to_owned();
    }
    // A mistyped computed field stays invalid. Its parse error lists the fields, whereas an attribute would match nothing.
    if lower.starts_with(DerivedField::PREFIX) || lower.starts_with(vtselect_genai::PREFIX) {
        return lower;
    }
    let normalized = lower.replace(['_', '.', '-'], "");
    if let Some((_, name)) = FIELD_ALIASES
        .iter()
        .find(|(aliases, _)| aliases.contains(&normalized.as_str()))
    {
        return (*name).to_owned();
    }
    let mut keys = ["attributes.", "tags."]
        .into_iter()
        .filter_map(|prefix| word.strip_prefix(prefix));
    format!(".{}", keys.next().unwrap_or(word))
}

/// Translates the comparison at the start of `tokens`, and returns it with the remaining tokens.
fn translate_comparison(tokens: &[LenientToken]) -> Option<(String, &[LenientToken])> {
    let [field, op, value, rest @ ..] = tokens else {
        return None;
    };
    let field = suggest_attribute_name(field.text()?);
    if op.is("in") && value.is("(") {
        let (items, rest) = rest.split_at(rest.iter().position(|token| token.is(")"))?);
        let items = items.iter().filter(|item| !item.is(","));
        let alternatives: Option<Vec<String>> = items.map(|item| format_comparison(&field, "=", item)).collect();
        return Some((format!("({})", alternatives?.join(" || ")), rest.get(1..)?));
    }
    let pattern = |pattern: String| Some((format!("{field} =~ {}", quote_string(&pattern)), rest));
    let op = match op.kind {
        _ if op.is("like") => return pattern(regex::escape(value.text()?).replace('%', ".*")),
        _ if op.is("contains") => return pattern(format!(".*{}.*", regex::escape(value.text()?))),
        _ if op.is("is") && value.is("not") => {
            return Some((format_comparison(&field, "!=", rest.first()?)?, rest.get(1..)?));
        }
        _ if op.is("matches") => "=~",
        _ if op.is_any(&["==", "is"]) => "=",
        LenientTokenKind::Symbol("<>") => "!=",
        LenientTokenKind::Symbol(sign) if COMPARISON_OPERATORS.contains(&sign) => sign,
        _ => return None,
    };
    match rest.split_first() {
        Some((unit, rest)) if is_duration(&field) && unit.is_any(&["ns", "us", "ms", "s", "m", "h"]) => {
            Some((format!("{field} {op} {}{}", value.text()?, unit.text()?), rest))
        }
        _ => Some((format_comparison(&field, op, value)?, rest)),
    }
}

fn format_comparison(field: &str, op: &str, value: &LenientToken) -> Option<String> {
    let text = value.text()?;
    let is_word = matches!(value.kind, LenientTokenKind::Word(_));
    let lower = text.to_lowercase();
    if let Some(status) = lower.strip_prefix("status_code_") {
        return Some(format!("status {op} {status}"));
    }
    let value = match (field.trim_start_matches("span:"), lower.as_str()) {
        (".error", "true") if op == "=" => return Some("status = error".to_owned()),
        ("status", "failed" | "failure") => "error".to_owned(),
        ("status" | "kind", word) => word.trim_start_matches("span_kind_").to_owned(),
        (field, _) if is_duration(field) => text.replace(' ', ""),
        (_, "null") if is_word => "nil".to_owned(),
        _ if is_word && stays_unquoted(text) => text.to_owned(),
        _ => quote_string(text),
    };
    Some(format!("{field} {op} {value}"))
}

fn is_duration(field: &str) -> bool {
    matches!(field, "duration" | "span:duration" | "traceDuration" | "trace:duration")
}

/// Returns true if `word` should stay unquoted, because it is a literal or an attribute rather than a string.
fn stays_unquoted(word: &str) -> bool {
    let is_attribute = word
        .split_once('.')
        .is_some_and(|(scope, _)| AttributeScope::from_name(scope).is_some());
    let is_number = word.starts_with(|letter: char| letter.is_ascii_digit() || letter == '-');
    is_attribute
        || is_number && parse(&format!("{{ .a = {word} }}")).is_ok()
        || matches!(
            TraceQlLiteral::from_keyword(word),
            Some(TraceQlLiteral::Nil | TraceQlLiteral::Bool(_))
        )
}

/// Quotes `text` as a JSON string. TraceQL accepts all escapes that this produces.
fn quote_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
