//! Detects common mistakes in filters. The grammar accepts them, usually as a search in `_msg`, which has no content in
//! spans, so the query would silently return nothing. Each mistake is recorded with a suggested correction and a
//! severity, by which the caller decides between an error and a warning.

use super::cursor::{CursorMark, LogsqlCursor, VALUE_END};
use super::is_pipe_word;
use super::lexer::{LogsqlToken, LogsqlTokenKind};
use super::operators::{canonical_operator, is_operator_symbol, source_text, split_operator};
use super::row_kind::RowKind;
use super::typo::{TypoDiagnostic, TypoSeverity, byte_range};
use crate::ast::{LogsqlFilter, StreamMatch, StreamTest};
use crate::exec::RowBlock;
use crate::exec::filters::RowFilter;
use crate::fields::{
    LogsqlField, StreamLabels, guess_attribute_field, is_http_status_mixup, is_numeric, is_span_field_prefix,
    suggest_field, unknown_computed_field_error,
};
use crate::quote::{AlwaysQuoted, MaybeQuoted};
use crate::value::{parse_int, parse_quantity};

/// An attribute name starts with one of these prefixes and a colon.
const ATTRIBUTE_PREFIXES: [&str; 7] = [
    "resource_attr",
    "scope_attr",
    "span_attr",
    "event",
    "link",
    "genai",
    "derived",
];
const NESTED_ATTRIBUTE_PREFIXES: [&str; 2] = ["event_attr", "link_attr"];
/// Pipes from other query languages and shell commands, with their LogsQL equivalents.
const FOREIGN_PIPES: [(&str, &str); 18] = [
    ("dedup", "uniq by (...)"),
    ("distinct", "uniq by (...)"),
    ("extend", "math ... as ..."),
    ("grep", "filter ...:~\"...\""),
    ("group", "stats by (...) count()"),
    ("having", "filter ..."),
    ("json", "unpack_json from ..."),
    ("label_format", "format \"...\" as ..."),
    ("line_format", "format \"...\""),
    ("logfmt", "unpack_logfmt from ..."),
    ("project", "fields ..."),
    ("regexp", "extract_regexp \"...\" from ..."),
    ("select", "fields ..."),
    ("summarize", "stats by (...) ..."),
    ("table", "fields ..."),
    ("tail", "last 10 by (_time)"),
    ("take", "limit ..."),
    ("wc", "count()"),
];

/// Returns the span field that the user most likely means by a name before a comparison operator.
fn suggest_span_field(name: &str) -> String {
    let field = match LogsqlField::resolve(name) {
        LogsqlField::Absent if !selects_span_fields(name) => {
            suggest_field(name).unwrap_or_else(|| guess_attribute_field(name))
        }
        _ => name.to_owned(),
    };
    MaybeQuoted(&field).to_string()
}

/// True for a name such as `*` or `span_attr*`.
fn selects_span_fields(name: &str) -> bool {
    name.strip_suffix('*').is_some_and(is_span_field_prefix)
}

/// Returns the suggested field name at this position. Fields produced by pipes keep their name.
fn suggest_field_in_scope(c: &LogsqlCursor<'_>, name: &str) -> String {
    match c.row_kind {
        RowKind::Spans => suggest_span_field(name),
        _ => MaybeQuoted(name).to_string(),
    }
}

/// True if the name is a span field or looks like an attribute. Other words may be search terms.
fn looks_like_field(c: &LogsqlCursor<'_>, name: &str) -> bool {
    name.contains(['.', ':']) || c.row_kind == RowKind::Spans && LogsqlField::resolve(name) != LogsqlField::Absent
}

/// Checks a phrase without a field, which ends before the current token, for mistakes such as `name=x`, `name = x`,
/// `kind in (2,3)` and `a && b`.
pub(super) fn check_phrase(c: &mut LogsqlCursor<'_>, mark: CursorMark) {
    if c.row_kind == RowKind::Arbitrary {
        return;
    }
    if let Some(typo) = detect_missing_colon(c, mark)
        .or_else(|| detect_sql_in(c, mark))
        .or_else(|| detect_sql_operator(c, mark).map(TypoDiagnostic::from))
        .or_else(|| detect_stray_operand(c, mark))
    {
        c.record_typo(mark, typo);
    }
}

fn detect_missing_colon(c: &LogsqlCursor<'_>, mark: CursorMark) -> Option<TypoDiagnostic> {
    let tokens = c.since(mark);
    let operator_index = tokens
        .iter()
        .position(is_operator_symbol)
        .filter(|operator_index| *operator_index > 0);
    let (name, rest) = tokens.split_at_checked(operator_index.unwrap_or(tokens.len()))?;
    let name = match name {
        [single] => single.text.clone().into_owned(),
        name => source_text(name),
    };
    let (operator, value) = match rest {
        // A search word may precede another filter, as in `error =x`, but not if a space follows the operator.
        [] => match split_operator(c.adjacent_tokens(0))? {
            (operator, []) => (operator, c.adjacent_tokens(c.adjacent_tokens(0).len())),
            (operator, value) if looks_like_field(c, &name) => (operator, value),
            _ => return None,
        },
        // `name= x`
        rest => split_operator(rest)
            .map(|(operator, value)| (operator, if value.is_empty() { c.adjacent_tokens(0) } else { value }))?,
    };
    let (first, rest) = value.split_at_checked(1).unwrap_or_default();
    let start = first.first().map_or("", |first| first.raw);
    let (field, start) = translate_status_filter(suggest_field_in_scope(c, &name), start);
    let suggestion = format!("{field}:{operator}{start}");
    let reason = format!(
        "expected a field with a colon, found '{name}' before a comparison; write {suggestion}{}",
        source_text(rest)
    );
    Some(match first {
        [] => reason.into(),
        first => TypoDiagnostic::with_edit(reason, byte_range(tokens).start..byte_range(first).end, suggestion),
    })
}

/// Translates a field and value written by a user who does not know LogsQL, as in `status >= 500` or `status = failed`.
fn translate_status_filter(field: String, value: &str) -> (String, &str) {
    match value.parse() {
        Ok(number) if is_http_status_mixup(&field, number) => {
            ("\"span_attr:http.response.status_code\"".to_owned(), value)
        }
        _ if field == "status_code" && value == "failed" => (field, "error"),
        _ => (field, value),
    }
}

fn detect_sql_in(c: &LogsqlCursor<'_>, mark: CursorMark) -> Option<TypoDiagnostic> {
    let negated = c.is("not") && c.next_is("in");
    if !(negated || c.is("in") && c.next_is("(")) {
        return None;
    }
    let [name] = c.since(mark) else { return None };
    let field = looks_like_field(c, &name.text).then(|| suggest_field_in_scope(c, &name.text))?;
    let suggestion = format!("{}{field}:in", if negated { "!" } else { "" });
    let reason = format!("expected a field with a colon before 'in'; write {suggestion}(...)");
    let word = c.adjacent_tokens(usize::from(negated)).get(..1)?;
    Some(TypoDiagnostic::with_edit(
        reason,
        name.start..byte_range(word).end,
        suggestion,
    ))
}

/// Detects SQL-style operators, as in `name like "x%"` or `duration between 1ms and 5ms`.
fn detect_sql_operator(c: &LogsqlCursor<'_>, mark: CursorMark) -> Option<String> {
    let [name] = c.since(mark) else { return None };
    let suggestion = match c.token().raw.to_lowercase().as_str() {
        "like" | "ilike" => ":~\"...\" with a regular expression",
        "between" => ":range[..., ...]",
        "contains" => ":\"...\"",
        "exists" => ":*",
        "is" => ":\"\" for no value, or :* for any",
        _ => return None,
    };
    let name = looks_like_field(c, &name.text).then(|| suggest_field_in_scope(c, &name.text))?;
    let found = c.token().raw;
    Some(format!(
        "expected a field with a colon, found '{found}'; write {name}{suggestion}"
    ))
}

/// Checks a label matcher whose operator is at `operator`.
pub(super) fn check_stream_label(c: &mut LogsqlCursor<'_>, start: CursorMark, operator: CursorMark, test: &StreamTest) {
    let label = test.label.as_str();
    let matches_all = matches!(&test.test, StreamMatch::Regexp(regexp) if regexp.text() == ".*");
    // Labels are compared as they are, so `{kind="server"}` would match nothing.
    let is_name_of_number = match &test.test {
        StreamMatch::Equal(value) | StreamMatch::NotEqual(value) => {
            is_numeric(label) && !value.is_empty() && parse_int(value).is_none()
        }
        StreamMatch::Regexp(_) | StreamMatch::NotRegexp(_) => false,
    };
    if matches_all || StreamLabels::label_column(label).is_some() && !is_name_of_number {
        return;
    }
    let known_field =
        suggest_field(label).or_else(|| (LogsqlField::resolve(label) != LogsqlField::Absent).then(|| label.to_owned()));
    let matcher_text = source_text(c.since(operator));
    let hint = match known_field {
        Some(field) if StreamLabels::names().contains(&field.as_str()) => format!("write {field}{matcher_text}"),
        Some(field) => format!("write {} outside of the braces", as_field_filter(&field, &matcher_text)),
        // No stream has this label, and the matcher accepts a missing label.
        None if test.matches("") => return,
        None => format!(
            "write {} outside of the braces for an attribute",
            as_field_filter(&guess_attribute_field(label), &matcher_text)
        ),
    };
    let reason = format!("expected the label 'name' or 'resource_attr:service.name', found '{label}'; {hint}");
    let severity = if test.matches("") {
        TypoSeverity::CanMatch
    } else {
        TypoSeverity::UnknownField
    };
    c.record_typo(start, TypoDiagnostic::from(reason).with_severity(severity));
}

/// Records a list at `mark` that has `*` beside other values, which then have no effect.
pub(super) fn record_star_in_list(c: &mut LogsqlCursor<'_>, mark: CursorMark) {
    let reason = "a list with * matches everything; remove the *, or write \"*\" for the character".to_owned();
    c.record_typo(mark, TypoDiagnostic::from(reason).with_severity(TypoSeverity::CanMatch));
}

/// Returns the severity of `filter` on a field that no span has.
pub(super) fn unknown_field_severity(filter: &LogsqlFilter) -> TypoSeverity {
    let empty_row = RowBlock::new(1);
    if RowFilter::new(filter).is_ok_and(|filter| filter.matches(&empty_row).contains(&true)) {
        TypoSeverity::CanMatch
    } else {
        TypoSeverity::UnknownField
    }
}

/// Rewrites a label matcher as a field filter.
fn as_field_filter(field: &str, matcher_text: &str) -> String {
    let field = MaybeQuoted(field);
    match matcher_text.strip_prefix("not_") {
        Some(list) => format!("!{field}:{list}"),
        None => format!("{field}:{}", matcher_text.replacen("=~", "~", 1)),
    }
}

fn detect_stray_operand(c: &LogsqlCursor<'_>, mark: CursorMark) -> Option<TypoDiagnostic> {
    match c.since(mark) {
        all @ [first, ..] if first.raw == "&" && first.kind == LogsqlTokenKind::Symbol => {
            let reason = "expected a filter, found '&'; write 'and', or nothing between two filters".to_owned();
            Some(if all.iter().all(|token| token.raw == "&") {
                TypoDiagnostic::with_edit(reason, byte_range(all), "and")
            } else {
                reason.into()
            })
        }
        // `name:=process order`
        [word] if word.kind == LogsqlTokenKind::Word && c.row_kind == RowKind::Spans && !is_after_name(c) => {
            let [.., operator, value] = c.before(mark) else {
                return None;
            };
            let is_value = value.kind == LogsqlTokenKind::Word && ["=", "!="].contains(&operator.raw);
            is_value.then(|| missing_quotes_typo(value, c.since(mark)))
        }
        // `name:=POST /orders`
        [slash, rest @ ..] if slash.raw == "/" && slash.space_before && !rest.is_empty() => {
            let [.., operator, value] = c.before(mark) else {
                return None;
            };
            let is_value = value.kind == LogsqlTokenKind::Word && (is_operator_symbol(operator) || operator.raw == ":");
            is_value.then(|| missing_quotes_typo(value, c.since(mark)))
        }
        _ => None,
    }
}

/// True if the preceding word is a field name or the prefix of one.
fn is_after_name(c: &LogsqlCursor<'_>) -> bool {
    c.is(":") || c.is("*") && c.next_is(":")
}

/// Builds the diagnostic for an unquoted value that continues after a space.
fn missing_quotes_typo(value: &LogsqlToken<'_>, rest: &[LogsqlToken<'_>]) -> TypoDiagnostic {
    let reason = format!(
        "expected quotes around a value with a space; write \"{} {}\"",
        value.raw,
        source_text(rest)
    );
    let full_value: String = [value.raw, " "]
        .into_iter()
        .chain(rest.iter().map(|token| token.raw))
        .collect();
    TypoDiagnostic::with_edit(
        reason,
        value.start..byte_range(rest).end,
        AlwaysQuoted(&full_value).to_string(),
    )
}

/// Checks a phrase that follows a field name for the mistake `name:=~"x"`.
pub(super) fn check_field_phrase(c: &mut LogsqlCursor<'_>, mark: CursorMark, field: &str) {
    let (operator_start, value) = match c.since(mark) {
        [operator, value @ ..] if operator.kind == LogsqlTokenKind::Symbol && operator.raw == "=~" => {
            (operator.start, source_text(value))
        }
        _ => return,
    };
    let field = suggest_field_in_scope(c, field);
    let reason = format!("expected '~' before a regular expression, found '=~'; write {field}:~{value}");
    c.record_typo(
        mark,
        TypoDiagnostic::with_edit(reason, operator_start..operator_start + "=~".len(), "~"),
    );
}

/// Checks a field name whose colon is the current token. Spans may call the field something else, and an attribute name
/// needs its prefix and quotes.
pub(super) fn check_field_name(c: &LogsqlCursor<'_>, name: &str) -> Option<TypoDiagnostic> {
    if c.row_kind != RowKind::Spans || selects_span_fields(name) {
        return None;
    }
    if ATTRIBUTE_PREFIXES.contains(&name) {
        return check_attribute_name(c, name);
    }
    if let Some(reason) = unknown_computed_field_error(name) {
        return Some(reason.into());
    }
    let field = MaybeQuoted(&suggest_field(name)?).to_string();
    let reason = format!(
        "expected a span field, found '{name}'; write {field}{}",
        source_text(c.adjacent_tokens(0))
    );
    let before = c.previous()?;
    // An unquoted name may span several tokens, and then equals its source text.
    let length = match before.kind {
        LogsqlTokenKind::Quoted => before.raw.len(),
        _ => name.len(),
    };
    let end = before.start + before.raw.len();
    Some(TypoDiagnostic::with_edit(reason, end.checked_sub(length)?..end, field))
}

fn check_attribute_name(c: &LogsqlCursor<'_>, field: &str) -> Option<TypoDiagnostic> {
    let rest = c.adjacent_tokens(1);
    let inner = match rest {
        [level, colon, ..] if colon.raw == ":" && NESTED_ATTRIBUTE_PREFIXES.contains(&level.raw) => 2,
        _ => 0,
    };
    let is_event = |token: &LogsqlToken<'_>| token.raw.starts_with("event_") || token.raw.starts_with("link_");
    if matches!(field, "event" | "link") && !rest.first().is_some_and(is_event) {
        return None;
    }
    let is_name_part =
        |token: &LogsqlToken<'_>| token.kind != LogsqlTokenKind::Symbol || matches!(token.raw, "-" | "/");
    let length = inner + rest.iter().skip(inner).take_while(|token| is_name_part(token)).count();
    let (name, test) = rest.split_at_checked(length)?;
    let bytes = c.previous()?.start..byte_range(name).end;
    let name: String = name.iter().map(|token| &*token.text).collect();
    if name.is_empty() {
        return None;
    }
    let missing = match test {
        [] => ":*",
        [colon, ..] if colon.raw == ":" => "",
        _ => ":",
    };
    let suggestion = format!("{}{missing}", AlwaysQuoted(&format!("{field}:{name}")));
    let reason = format!(
        "expected quotes around the name of an attribute; write {suggestion}{}",
        source_text(test)
    );
    Some(TypoDiagnostic::with_edit(reason, bytes, suggestion))
}

/// Returns the field, operator and value of a comparison such as `duration:>5ms` that ends at `end`.
fn comparison_before<'t, 'q>(
    c: &'t LogsqlCursor<'q>,
    end: CursorMark,
) -> Option<(&'t str, String, &'t [LogsqlToken<'q>])> {
    let [field, colon, test @ ..] = c.adjacent_tokens_before(end)? else {
        return None;
    };
    let length = test.iter().take_while(|token| is_operator_symbol(token)).count();
    let (operator, value) = test.split_at_checked(length)?;
    (colon.raw == ":" && !value.is_empty()).then(|| (&*field.text, source_text(operator), value))
}

/// Checks a comparison without a field, whose operator is the current token, as in `duration:>100ms <800ms`.
pub(super) fn check_comparison_without_field(c: &mut LogsqlCursor<'_>) {
    if c.row_kind == RowKind::Arbitrary {
        return;
    }
    let mark = c.mark();
    let end = if c
        .previous()
        .is_some_and(|token| ["and", "or"].contains(&token.raw.to_lowercase().as_str()))
    {
        mark.previous()
    } else {
        mark
    };
    if let Some((field, ..)) = comparison_before(c, end) {
        let field = suggest_field_in_scope(c, field) + ":";
        let test = source_text(c.adjacent_tokens(0));
        let offset = c.token().start;
        let reason = format!("expected a field before '{test}'; write {field}{test}");
        c.record_typo(mark, TypoDiagnostic::with_edit(reason, offset..offset, field));
    }
}

/// Checks whether the current token, a `|`, was meant as part of a value, as in `name:~GET|POST`.
pub(super) fn check_pipe_symbol(c: &mut LogsqlCursor<'_>) {
    let mark = c.mark();
    let is_word = match c.adjacent_tokens(1) {
        [word] => !is_pipe_word(&word.raw.to_lowercase()),
        [word, next, ..] => next.raw == "|" && !is_pipe_word(&word.raw.to_lowercase()),
        [] => false,
    };
    if c.row_kind == RowKind::Arbitrary || c.token().space_before || !c.next_is_adjacent() || !is_word {
        return;
    }
    let Some((field, operator, value)) = comparison_before(c, mark) else {
        return;
    };
    let field = suggest_field_in_scope(c, field);
    let values = source_text(value) + &source_text(c.adjacent_tokens(0));
    let list = values.replace('|', ", ");
    let suggestion = match operator.as_str() {
        "~" | "!~" => format!("{field}:{operator}\"{values}\""),
        "" | "=" => format!("{field}:in({list})"),
        "!=" => format!("!{field}:in({list})"),
        _ => return,
    };
    c.record_typo(
        mark,
        format!("expected spaces around '|' before a pipe; to match several values, write {suggestion}"),
    );
}

/// Checks whether the current token, the first word of a filter after a `|`, is a pipe of another language, as in
/// `| json` or `| tail 5`.
pub(super) fn check_foreign_pipe(c: &mut LogsqlCursor<'_>) {
    let foreign_pipe = FOREIGN_PIPES.iter().find(|(word, _)| c.is(word));
    if let Some((word, suggestion)) = foreign_pipe.filter(|_| c.row_kind != RowKind::Arbitrary && !c.next_is(":")) {
        c.record_typo(c.mark(), format!("expected a pipe, found '{word}'; write {suggestion}"));
    }
}

/// Checks for extra symbols after a comparison operator, as in `name:==x` or `duration:=>5ms`.
pub(super) fn check_operator(c: &mut LogsqlCursor<'_>, mark: CursorMark, field: Option<&str>) {
    if !is_operator_symbol(c.token())
        || c.token().space_before
        || matches!(c.since(mark), [first] if matches!(first.raw, "~" | "!~"))
    {
        return;
    }
    let rest = c.adjacent_tokens(0);
    let length = rest.iter().take_while(|token| is_operator_symbol(token)).count();
    let (extra_symbols, value) = rest.split_at_checked(length).unwrap_or_default();
    let operator = source_text(c.since(mark)) + &source_text(extra_symbols);
    let value = source_text(value);
    if [">=", "<="].contains(&operator.as_str()) {
        return;
    }
    let suggestion = match operator.as_str() {
        "=>" => Some(">="),
        "=<" => Some("<="),
        other => canonical_operator(other),
    };
    let field = field.unwrap_or_default();
    let hint = suggestion.map_or_else(
        || "put a value that begins with it in quotes".to_owned(),
        |suggestion| format!("write {}:{suggestion}{value}", MaybeQuoted(field)),
    );
    let typo = TypoDiagnostic {
        reason: format!("expected one comparison, found '{operator}'; {hint}"),
        edit: suggestion.map(|suggestion| {
            (
                byte_range(c.since(mark)).start..byte_range(extra_symbols).end,
                suggestion.to_owned(),
            )
        }),
        severity: TypoSeverity::Malformed,
    };
    c.record_typo(mark, typo);
}

/// Checks for a unit that is separated from its number by a space.
pub(super) fn check_detached_unit(c: &mut LogsqlCursor<'_>, mark: CursorMark) {
    let ([number], [unit, ..]) = (c.since(mark), c.adjacent_tokens(0)) else {
        return;
    };
    let is_number = number.raw.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    if !is_number || !unit.space_before || unit.kind != LogsqlTokenKind::Word || c.next_is(":") {
        return;
    }
    let joined = format!("{}{}", number.raw, unit.raw);
    let is_letter = unit.raw.len() == 1 && !["s", "m", "h", "d"].contains(&unit.raw);
    if !is_letter && parse_quantity(&joined).is_some() {
        let reason = format!("expected no space between a number and its unit; write {joined}");
        let space = number.start + number.raw.len()..unit.start;
        c.record_typo(mark, TypoDiagnostic::with_edit(reason, space, ""));
    }
}

/// Checks for characters directly after a `*` (the previous token) in a field value that starts at `mark`, as in
/// `name:GET*cart` or `name:*cart`.
pub(super) fn check_wildcard(c: &mut LogsqlCursor<'_>, mark: CursorMark, field: Option<&str>) {
    let is_star = |token: &LogsqlToken<'_>| token.kind == LogsqlTokenKind::Symbol && token.raw == "*";
    let Some(field) = field.filter(|_| c.row_kind != RowKind::Arbitrary && c.previous().is_some_and(is_star)) else {
        return;
    };
    let is_value = |token: &&LogsqlToken<'_>| token.kind != LogsqlTokenKind::Symbol || !VALUE_END.contains(&token.raw);
    let rest: Vec<&LogsqlToken<'_>> = c.adjacent_tokens(0).iter().take_while(is_value).collect();
    if c.token().space_before || rest.is_empty() {
        return;
    }
    let part = |token: &LogsqlToken<'_>| {
        if is_star(token) {
            ".*".to_owned()
        } else {
            regex::escape(&token.text)
        }
    };
    let pattern: String = c.since(mark).iter().chain(rest).map(part).collect();
    let (begin, regexp) = pattern.strip_prefix(".*").map_or(("^", &*pattern), |rest| ("", rest));
    let (regexp, end) = regexp.strip_suffix(".*").map_or((regexp, "$"), |rest| (rest, ""));
    let regexp = format!("{begin}{regexp}{end}");
    let is_negated = c
        .before(mark)
        .last()
        .is_some_and(|operator| operator.raw.starts_with('!'));
    let operator = if is_negated { "!~" } else { "~" };
    let reason = format!(
        "expected the value to end at '*', found more characters; write {}:{operator}{}",
        suggest_field_in_scope(c, field),
        AlwaysQuoted(&regexp)
    );
    c.record_typo(mark, reason);
}

mod messages;
#[cfg(test)]
mod tests;

pub(super) use messages::check_message_search;
