//! Parses filter expressions: `or`, `and`, negation, and their operands.

use super::cursor::{LogsqlCursor, NAME_END, PHRASE_END};
use super::fields::complete_computed_name;
use super::lexer::LogsqlTokenKind;
use super::row_kind::RowKind;
use super::typo::{TypoDiagnostic, byte_range};
use super::{Result, filters, is_pipe_word, is_stats_word, stream, time_filter, typos};
use crate::ast::{FieldTest, LogsqlFilter};
use crate::quote::AlwaysQuoted;

/// Tokens that may directly precede a parenthesis, without whitespace.
const ALLOWED_BEFORE_PAREN: [&str; 6] = [":", "(", "!", "-", "not", "|"];

/// Parses a complete filter. Its first word must not be one that starts a pipe.
pub(super) fn filter(c: &mut LogsqlCursor<'_>) -> Result<LogsqlFilter> {
    if c.at_part_end() {
        return Err(c.expected("a filter"));
    }
    let first = c.token().raw.to_lowercase();
    if is_pipe_word(&first) || is_stats_word(&first) {
        return Err(c.error(format!(
            "a filter cannot start with '{first}', the name of a pipe or a function; put it in quotes if it is the name of a field"
        )));
    }
    disjunction(c, None)
}

/// Parses an optional `if (filter)`. `if ()` is always true.
pub(super) fn condition(c: &mut LogsqlCursor<'_>) -> Result<Option<LogsqlFilter>> {
    c.eat("if").then(|| filter_in_parens(c)).transpose()
}

/// Parses `(filter)`. Empty parentheses match every row.
pub(super) fn filter_in_parens(c: &mut LogsqlCursor<'_>) -> Result<LogsqlFilter> {
    c.expect("(")?;
    if c.eat(")") {
        return Ok(LogsqlFilter::Any);
    }
    let first_typo = c.typo_count();
    let condition = c.nested(filter)?;
    c.downgrade_typos_from(first_typo);
    c.expect(")")?;
    Ok(condition)
}

/// Parses conjunctions joined by `or`.
fn disjunction(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<LogsqlFilter> {
    let first_typo = c.typo_count();
    let mut filters = vec![conjunction(c, field)?];
    let mut can_match = !c.has_severe_typo_from(first_typo);
    while !c.at_part_end() {
        if c.eat("or") && c.at_end() {
            return Err(c.expected("a filter after 'or'"));
        }
        let next_typo = c.typo_count();
        filters.push(conjunction(c, field)?);
        can_match |= !c.has_severe_typo_from(next_typo);
    }
    if can_match {
        c.downgrade_typos_from(first_typo);
    }
    Ok(LogsqlFilter::or(filters))
}

/// Parses terms joined by `and`, which may be omitted.
fn conjunction(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<LogsqlFilter> {
    let mut filters = vec![term(c, field)?];
    while !c.is("or") && !c.at_part_end() {
        if c.eat("and") && c.at_end() {
            return Err(c.expected("a filter after 'and'"));
        }
        filters.push(term(c, field)?);
    }
    Ok(LogsqlFilter::and(filters))
}

/// Parses a single operand of `and` or `or`. `field` is the field it applies to, if that has already been parsed.
pub(super) fn term(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<LogsqlFilter> {
    let mark = c.mark();
    let filter = term_unchecked(c, field)?;
    typos::check_message_search(c, mark, field, &filter);
    Ok(filter)
}

fn term_unchecked(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<LogsqlFilter> {
    while c.eat(":") {
        if c.at_end() {
            return Err(c.expected("a filter after ':'"));
        }
    }
    let token = c.token();
    if token.kind != LogsqlTokenKind::Symbol {
        return filters::function_or_phrase(c, field);
    }
    match token.raw {
        "{" => match field {
            None | Some("_stream") => stream::selector(c).map(LogsqlFilter::Stream),
            Some(_) => Err(c.error("a stream selector can only be applied to the field '_stream'")),
        },
        "*" => star(c, field),
        "(" => in_parens(c, field),
        "!" | "-" => negation(c, field),
        ">" | "<" | "=" | "!=" | "~" | "!~" | "≥" | "≤" | "≠" => filters::comparison(c, field),
        "," | ")" | "[" | "]" | "|" | "\"" | "'" | "`" => Err(c.expected("a filter")),
        _ => phrase(c, field),
    }
}

/// Parses `*`, `*text*`, or a filter on all fields.
fn star(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<LogsqlFilter> {
    let star_mark = c.mark();
    c.advance();
    if c.is(":") {
        return after_field_prefix(c, "", field);
    }
    let mark = c.mark();
    if !c.token().space_before
        && !c.at_part_end()
        && let Ok(text) = c.compound("a phrase", PHRASE_END)
        && c.is("*")
        && !c.token().space_before
    {
        c.advance();
        return Ok(LogsqlFilter::field(field, FieldTest::Substring(text)));
    }
    c.reset(mark);
    typos::check_wildcard(c, star_mark, field);
    Ok(LogsqlFilter::field(field, FieldTest::Prefix(String::new())))
}

fn in_parens(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<LogsqlFilter> {
    let after = |word: &str| {
        c.previous()
            .is_none_or(|previous| previous.kind != LogsqlTokenKind::Quoted && previous.raw.eq_ignore_ascii_case(word))
    };
    if !c.token().space_before && !ALLOWED_BEFORE_PAREN.iter().any(|word| after(word)) {
        return Err(c.error("expected whitespace between a word and '('"));
    }
    c.advance();
    if c.at_end() {
        return Err(c.expected("a filter after '('"));
    }
    let filter = c.nested(|c| disjunction(c, field))?;
    c.expect(")")?;
    Ok(filter)
}

pub(super) fn negation(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<LogsqlFilter> {
    c.advance();
    if c.at_end() {
        return Err(c.expected("a filter after the negation"));
    }
    let first_typo = c.typo_count();
    let filter = c.nested(|c| term(c, field))?;
    c.downgrade_typos_from(first_typo);
    Ok(filter.negate())
}

/// Parses a word or phrase, which is a field name, a prefix filter or a phrase filter.
pub(super) fn phrase(c: &mut LogsqlCursor<'_>, field: Option<&str>) -> Result<LogsqlFilter> {
    let mark = c.mark();
    let text = c.compound("a word or a phrase", phrase_end(field))?;
    match field {
        None => typos::check_phrase(c, mark),
        Some(field) => typos::check_field_phrase(c, mark, field),
    }
    if field.is_none() && c.row_kind == RowKind::Spans && !c.is(":") && is_trace_id(&text) {
        // Spans have no message in which the id could be found.
        let reason = format!("expected a field name before the id; write trace_id:={text}");
        let offset = byte_range(c.since(mark)).start;
        c.record_typo(mark, TypoDiagnostic::with_edit(reason, offset..offset, "trace_id:="));
    }
    let filter = after_phrase(c, text, field)?;
    typos::check_wildcard(c, mark, field);
    Ok(filter)
}

fn is_trace_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|b| b.is_ascii_hexdigit())
}

/// A colon ends a phrase only if the phrase could still be a field name.
fn phrase_end(field: Option<&str>) -> &'static [&'static str] {
    if field.is_some() { PHRASE_END } else { NAME_END }
}

fn after_phrase(c: &mut LogsqlCursor<'_>, text: String, field: Option<&str>) -> Result<LogsqlFilter> {
    if field.is_none() && c.is(":") {
        let has_test = matches!(c.adjacent_tokens(0), [_, _, colon, ..] if colon.raw == ":");
        let field = if has_test {
            complete_computed_name(c, text)
        } else {
            text
        };
        return after_field(c, &field);
    }
    if !c.is("*") || c.token().space_before {
        return Ok(LogsqlFilter::field(field, FieldTest::Phrase(text)));
    }
    c.advance();
    if c.is(":") {
        return after_field_prefix(c, &text, field);
    }
    Ok(LogsqlFilter::field(field, FieldTest::Prefix(text)))
}

/// Parses the filter that follows `prefix*`. `outer` is the field before it, if there is one.
fn after_field_prefix(c: &mut LogsqlCursor<'_>, prefix: &str, outer: Option<&str>) -> Result<LogsqlFilter> {
    match outer {
        None => after_field(c, &format!("{prefix}*")),
        Some(outer) => Err(c.error(format!(
            "expected quotes around a field name with a colon; write {}:...",
            AlwaysQuoted(&format!("{outer}:{prefix}*"))
        ))),
    }
}

/// Parses the filter that follows a field name, and checks the name for typos.
fn after_field(c: &mut LogsqlCursor<'_>, field: &str) -> Result<LogsqlFilter> {
    let mark = c.mark();
    let typo = typos::check_field_name(c, field);
    let filter = field_filter(c, field)?;
    // A filter that accepts any value matches every span, so the field name does not matter.
    if let Some(typo) = typo.filter(|_| !filter.is_star()) {
        c.record_typo(mark, typo.with_severity(typos::unknown_field_severity(&filter)));
    }
    Ok(filter)
}

/// Parses the filter on a field, starting at the colon.
fn field_filter(c: &mut LogsqlCursor<'_>, field: &str) -> Result<LogsqlFilter> {
    c.advance();
    if c.at_end() {
        return Err(c.expected(&format!("a filter after the field '{field}'")));
    }
    match field {
        "_time" => time_filter::time_filter(c),
        "_stream_id" => stream::stream_id_filter(c),
        "_stream" => stream::selector(c).map(LogsqlFilter::Stream),
        "" => c.nested(|c| term(c, None)),
        _ => c.nested(|c| term(c, Some(field))),
    }
}
