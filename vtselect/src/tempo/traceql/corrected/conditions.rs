//! Conditions as other languages write them, in TraceQL.

use super::super::ast::Constant;
use super::super::attribute::Scope;
use super::super::{parse, parse_attribute};
use super::pieces::{Meaning, Piece};

const COMPARISONS: [&str; 15] = [
    "=", "==", "!=", "<>", "=~", "!~", "<", "<=", ">", ">=", "is", "in", "like", "contains", "matches",
];

/// What others call a field, in small letters and without what stands between its words.
const NAMES: [(&[&str], &str); 6] = [
    (&["service", "servicename", "job"], "resource.service.name"),
    (&["spanname", "operation", "operationname"], "name"),
    (&["spankind"], "kind"),
    (&["latency"], "duration"),
    (&["traceid"], "trace:id"),
    (&["spanid"], "span:id"),
];

/// Whether the pieces begin with a name that is compared.
pub(super) fn begins(pieces: &[Piece]) -> bool {
    matches!(pieces, [name, how, ..] if name.text().is_some() && how.is_any(&COMPARISONS))
}

/// What stands between the braces of a filter. `text` is what the pieces are of.
pub(super) fn mended(text: &str, mut pieces: &[Piece]) -> Option<String> {
    let (Some(first), Some(last)) = (pieces.first(), pieces.last()) else {
        return Some(String::new());
    };
    let written = text.get(first.at.start..last.at.end)?;
    if parse(&format!("{{ {written} }}")).is_ok() {
        return Some(written.to_owned());
    }
    let mut out = String::new();
    while let Some((first, rest)) = pieces.split_first() {
        let follows_condition = !out.is_empty() && !out.ends_with([' ', '(', '!']);
        let joint = if follows_condition { " && " } else { "" };
        let (part, rest) = match first {
            _ if first.is_any(&["&&", "&", ",", "and", "where"]) => (String::new(), rest),
            _ if first.is_any(&["||", "or"]) => (" || ".to_owned(), rest),
            _ if first.is(")") => (")".to_owned(), rest),
            _ if first.is("(") => (format!("{joint}("), rest),
            _ if first.is_any(&["!", "not"]) => (format!("{joint}!"), rest),
            _ => match (comparison(pieces)?, out.ends_with('!')) {
                ((condition, rest), true) => (format!("({condition})"), rest),
                ((condition, rest), false) => (format!("{joint}{condition}"), rest),
            },
        };
        out.push_str(&part);
        pieces = rest;
    }
    Some(out)
}

/// How TraceQL calls what a word names.
pub fn corrected_name(word: &str) -> String {
    let lower = word.to_lowercase();
    if let Some(known) = [word, lower.as_str()]
        .into_iter()
        .find(|name| parse_attribute(name).is_ok())
    {
        return known.to_owned();
    }
    let letters = lower.replace(['_', '.', '-'], "");
    if let Some((_, name)) = NAMES.iter().find(|(others, _)| others.contains(&letters.as_str())) {
        return (*name).to_owned();
    }
    let mut keys = ["attributes.", "tags."]
        .into_iter()
        .filter_map(|prefix| word.strip_prefix(prefix));
    format!(".{}", keys.next().unwrap_or(word))
}

/// The comparison that the pieces begin with, and what follows it.
fn comparison(pieces: &[Piece]) -> Option<(String, &[Piece])> {
    let [field, how, value, rest @ ..] = pieces else {
        return None;
    };
    let field = corrected_name(field.text()?);
    if how.is("in") && value.is("(") {
        let (items, rest) = rest.split_at(rest.iter().position(|piece| piece.is(")"))?);
        let items = items.iter().filter(|item| !item.is(","));
        let ways: Option<Vec<String>> = items.map(|item| compared(&field, "=", item)).collect();
        return Some((format!("({})", ways?.join(" || ")), rest.get(1..)?));
    }
    let pattern = |pattern: String| Some((format!("{field} =~ {}", quoted(&pattern)), rest));
    let how = match how.meaning {
        _ if how.is("like") => return pattern(regex::escape(value.text()?).replace('%', ".*")),
        _ if how.is("contains") => return pattern(format!(".*{}.*", regex::escape(value.text()?))),
        _ if how.is("is") && value.is("not") => return Some((compared(&field, "!=", rest.first()?)?, rest.get(1..)?)),
        _ if how.is("matches") => "=~",
        _ if how.is_any(&["==", "is"]) => "=",
        Meaning::Sign("<>") => "!=",
        Meaning::Sign(sign) if COMPARISONS.contains(&sign) => sign,
        _ => return None,
    };
    match rest.split_first() {
        Some((unit, rest)) if is_duration(&field) && unit.is_any(&["ns", "us", "ms", "s", "m", "h"]) => {
            Some((format!("{field} {how} {}{}", value.text()?, unit.text()?), rest))
        }
        _ => Some((compared(&field, how, value)?, rest)),
    }
}

fn compared(field: &str, how: &str, value: &Piece) -> Option<String> {
    let (text, is_word) = (value.text()?, matches!(value.meaning, Meaning::Word(_)));
    let lower = text.to_lowercase();
    if let Some(status) = lower.strip_prefix("status_code_") {
        return Some(format!("status {how} {status}"));
    }
    let value = match (field.trim_start_matches("span:"), lower.as_str()) {
        (".error", "true") if how == "=" => return Some("status = error".to_owned()),
        ("status", "failed" | "failure") => "error".to_owned(),
        ("status" | "kind", word) => word.trim_start_matches("span_kind_").to_owned(),
        (field, _) if is_duration(field) => text.replace(' ', ""),
        (_, "null") if is_word => "nil".to_owned(),
        _ if is_word && is_value(text) => text.to_owned(),
        _ => quoted(text),
    };
    Some(format!("{field} {how} {value}"))
}

fn is_duration(field: &str) -> bool {
    matches!(field, "duration" | "span:duration" | "traceDuration" | "trace:duration")
}

/// Whether a word is meant as it stands, and not as a text.
fn is_value(word: &str) -> bool {
    let is_attribute = word
        .split_once('.')
        .is_some_and(|(scope, _)| Scope::named(scope).is_some());
    let is_number = word.starts_with(|letter: char| letter.is_ascii_digit() || letter == '-');
    is_attribute
        || is_number && parse(&format!("{{ .a = {word} }}")).is_ok()
        || matches!(Constant::of_word(word), Some(Constant::Nil | Constant::Bool(_)))
}

/// TraceQL reads all escapes that are written here.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
