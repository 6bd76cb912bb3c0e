//! Grammar rules that many pipes share: field names, field lists and counts.

use super::Result;
use super::cursor::{LogsqlCursor, PART_END};
use super::lexer::LogsqlTokenKind;
use crate::ast::FieldPattern;
use crate::fields::has_computed_prefix;
use crate::value::{is_number_prefix, parse_length, parse_number_or_unit, parse_uint};

/// The field that an empty name refers to.
pub(super) use crate::ast::MESSAGE;

/// Parses a field name or a prefix, which is written as `prefix*`, `"prefix*"` or `"prefix"*`.
pub(super) fn pattern(c: &mut LogsqlCursor<'_>) -> Result<FieldPattern> {
    if c.token().kind == LogsqlTokenKind::Quoted && c.next_is("*") && c.next_is_adjacent() {
        let prefix = c.consume_token("a field name")?;
        c.expect("*")?;
        let prefix = if prefix.is_empty() { MESSAGE } else { prefix.as_str() };
        return Ok(FieldPattern::new(format!("{prefix}*")));
    }
    let text = c.value("a field name")?;
    Ok(FieldPattern::new(if text.is_empty() {
        MESSAGE.to_owned()
    } else {
        text
    }))
}

/// Parses a field name, which must not end with `*`.
pub(super) fn name(c: &mut LogsqlCursor<'_>) -> Result<String> {
    let mark = c.mark();
    let pattern = pattern(c)?;
    if pattern.prefix().is_some() {
        return Err(c.error_at(
            mark,
            format!(
                "expected a field name without '*' at its end, found '{}'",
                pattern.as_str()
            ),
        ));
    }
    Ok(pattern.as_str().to_owned())
}

/// Completes a name that was parsed up to a colon, if it is a name like `genai:model`. Such names need no quotes.
pub(super) fn complete_computed_name(c: &mut LogsqlCursor<'_>, name: String) -> String {
    let [colon, rest, ..] = c.adjacent_tokens(0) else {
        return name;
    };
    let is_word = rest.kind == LogsqlTokenKind::Word && rest.raw.starts_with(char::is_alphabetic);
    let full_name = format!("{name}:{}", rest.raw);
    if !is_word || colon.raw != ":" || name.contains(':') || !has_computed_prefix(&full_name) {
        return name;
    }
    c.advance();
    c.advance();
    full_name
}

/// Parses a field name, optionally in parentheses.
pub(super) fn name_maybe_in_parens(c: &mut LogsqlCursor<'_>) -> Result<String> {
    let in_parens = c.eat("(");
    let name = name(c)?;
    if in_parens {
        c.expect(")")?;
    }
    Ok(name)
}

/// Parses one or more comma-separated names or prefixes.
pub(super) fn patterns(c: &mut LogsqlCursor<'_>) -> Result<Vec<FieldPattern>> {
    let mut patterns = vec![pattern(c)?];
    while c.eat(",") {
        patterns.push(pattern(c)?);
    }
    Ok(patterns)
}

/// Like [`patterns`], but accepts only names.
pub(super) fn names(c: &mut LogsqlCursor<'_>) -> Result<Vec<String>> {
    let mut names = vec![name(c)?];
    while c.eat(",") {
        names.push(name(c)?);
    }
    Ok(names)
}

/// Parses `(item, item)`. The list may be empty or have a trailing comma.
pub(super) fn in_parens<'q, T>(
    c: &mut LogsqlCursor<'q>,
    mut item: impl FnMut(&mut LogsqlCursor<'q>) -> Result<T>,
) -> Result<Vec<T>> {
    c.expect("(")?;
    let mut items = Vec::new();
    while !c.eat(")") {
        items.push(item(c)?);
        if !c.is(")") && !c.eat(",") {
            return Err(c.expected("',' or ')'"));
        }
    }
    Ok(items)
}

/// Parses `(a, b*)`.
pub(super) fn patterns_in_parens(c: &mut LogsqlCursor<'_>) -> Result<Vec<FieldPattern>> {
    in_parens(c, pattern)
}

/// Parses `(a, b)`.
pub(super) fn names_in_parens(c: &mut LogsqlCursor<'_>) -> Result<Vec<String>> {
    in_parens(c, name)
}

/// Parses `(a, b)` with at least one name. `what` describes the list in the error message.
pub(super) fn non_empty_names_in_parens(c: &mut LogsqlCursor<'_>, what: &str) -> Result<Vec<String>> {
    let mark = c.mark();
    let names = names_in_parens(c)?;
    if names.is_empty() {
        Err(c.error_at(mark, format!("expected {what}, found none")))
    } else {
        Ok(names)
    }
}

/// Parses `(a, b)` or `a, b` with at least one name.
pub(super) fn non_empty_names(c: &mut LogsqlCursor<'_>, what: &str) -> Result<Vec<String>> {
    if c.is("(") {
        non_empty_names_in_parens(c, what)
    } else {
        names(c)
    }
}

/// Parses `keyword name`, or returns `default` if the keyword is absent.
pub(super) fn name_after(c: &mut LogsqlCursor<'_>, keyword: &str, default: &str) -> Result<String> {
    if c.eat(keyword) {
        name(c)
    } else {
        Ok(default.to_owned())
    }
}

/// Parses a trailing `[as] name`, or returns `default` at the end of the pipe.
pub(super) fn result_name(c: &mut LogsqlCursor<'_>, default: &str) -> Result<String> {
    if !c.eat("as") && c.at_part_end() {
        Ok(default.to_owned())
    } else {
        name(c)
    }
}

/// Parses `limit N`, or returns 0 if it is absent.
pub(super) fn limit(c: &mut LogsqlCursor<'_>) -> Result<u64> {
    if c.eat("limit") {
        decimal(c, "a number of rows")
    } else {
        Ok(0)
    }
}

/// Parses an unsigned decimal integer.
pub(super) fn decimal(c: &mut LogsqlCursor<'_>, what: &str) -> Result<u64> {
    parsed_token(c, what, parse_uint)
}

/// Parses an unsigned integer in any notation: `10`, `0x10`, `1_000`, `1K`.
pub(super) fn count(c: &mut LogsqlCursor<'_>, what: &str) -> Result<u64> {
    parsed_token(c, what, parse_length)
}

fn parsed_token(c: &mut LogsqlCursor<'_>, what: &str, parse: impl Fn(&str) -> Option<u64>) -> Result<u64> {
    let number = parse(&c.token().text).ok_or_else(|| c.expected(what))?;
    c.advance();
    Ok(number)
}

/// Parses a number in any notation. Returns its value and its source text.
pub(super) fn number(c: &mut LogsqlCursor<'_>) -> Result<(f64, String)> {
    let mark = c.mark();
    let text = c.value("a number")?;
    let number = if text.eq_ignore_ascii_case("nan") {
        Some(f64::NAN)
    } else {
        parse_number_or_unit(&text)
    };
    match number {
        Some(number) => Ok((number, text)),
        None => Err(c.error_at(mark, format!("expected a number, found '{text}'"))),
    }
}

/// Parses a number of at least `min` in any notation and truncates it to an integer, which for `inf` is the largest.
/// Returns its value and its source text.
pub(super) fn integer_at_least(c: &mut LogsqlCursor<'_>, min: u64) -> Result<(u64, String)> {
    let mark = c.mark();
    let (number, text) = number(c)?;
    if number >= min as f64 {
        return Ok((number as u64, text));
    }
    Err(c.error_at(mark, format!("expected a number of at least {min}, found '{text}'")))
}

/// True if the current token starts like a number.
pub(super) fn at_number(c: &LogsqlCursor<'_>) -> bool {
    is_number_prefix(&c.token().text)
}

/// True at one of `words` or at the end of the pipe.
pub(super) fn at_any_or_end(c: &LogsqlCursor<'_>, words: &[&str]) -> bool {
    c.at_end() || c.is_any(words) || c.is_any(PART_END)
}
