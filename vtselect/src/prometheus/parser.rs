//! Parses PromQL with a third-party parser. Input that would crash the process in that parser is rejected first, or is
//! given enough stack.

use super::error::PromApiError;
use common_plan::contract::QueryError;
use promql_parser::parser::{Expr, parse};
use std::thread;
use vtselect_runner::query::QueryLanguage;

/// Maximum length of a query.
const MAX_QUERY_BYTES: usize = 64 << 10;

/// Maximum number of brackets and operators. Each may add a level to the syntax tree, and recursion over the tree uses
/// stack for each level.
const MAX_BRACKETS_AND_OPERATORS: usize = 1_000;

/// Maximum number of digits of a duration in seconds. The parser panics if the value overflows `Duration`.
const MAX_DURATION_DIGITS: usize = 18;

/// Operators that are written as keywords.
const KEYWORD_OPERATORS: [&str; 4] = ["and", "or", "unless", "atan2"];

/// Experimental modifiers of Prometheus, which Grafana's editor offers and the parser does not know.
const RANGE_MODIFIERS: [&str; 2] = ["anchored", "smoothed"];

/// The parser recurses for each escape in a string literal and for each comment. This stack suffices for a query of
/// maximum length that consists only of these.
const PARSER_STACK_BYTES: usize = 32 << 20;

/// Parses a PromQL query.
///
/// # Errors
/// Fails if the query is invalid or exceeds a limit.
pub(super) fn parse_query(text: &str) -> Result<Expr, PromApiError> {
    let stripped = strip_strings_and_comments(text);
    if text.len() > MAX_QUERY_BYTES || count_brackets_and_operators(&stripped) > MAX_BRACKETS_AND_OPERATORS {
        return Err(PromApiError::bad_request(format!(
            "the query is too long: the limits are {MAX_QUERY_BYTES} bytes, and {MAX_BRACKETS_AND_OPERATORS} brackets and operators"
        )));
    }
    if has_oversized_duration(&stripped) {
        return Err(PromApiError::bad_request(format!(
            "a duration without a unit must have at most {MAX_DURATION_DIGITS} digits and no exponent: {text}"
        )));
    }
    if has_non_finite_offset(&stripped) {
        return Err(PromApiError::bad_request(format!(
            "an offset must be a finite duration: {text}"
        )));
    }
    let parsed = with_large_stack(|| parse(text))?;
    parsed.map_err(|error| {
        if let Some(modifier) = find_range_modifier(&stripped) {
            return PromApiError::bad_request(format!(
                "the modifier `{modifier}` is not supported, so remove it: {text}"
            ));
        }
        let hint = QueryLanguage::PromQl.hint_for(text);
        let hint = hint.map_or_else(String::new, |hint| format!("; {hint}"));
        PromApiError::bad_request(format!("{error}: {text}{hint}"))
    })
}

/// Pretty-prints a query, on several lines if it is long. Returns it unchanged if the formatted query would have a
/// different meaning, or exceed a limit.
///
/// # Errors
/// Same as [`parse_query`].
pub(super) fn prettify_query(text: &str) -> Result<String, PromApiError> {
    let query = parse_query(text)?;
    let formatted = with_large_stack(|| {
        let formatted = query.prettify();
        // Formatting adds escapes, so the limits must be checked again.
        parse_query(&formatted)
            .is_ok_and(|reparsed| reparsed == query)
            .then_some(formatted)
    })?;
    Ok(formatted.unwrap_or_else(|| text.to_owned()))
}

/// Replaces each string literal and comment with a space, following the parser's lexical rules.
fn strip_strings_and_comments(query: &str) -> String {
    let mut stripped = String::with_capacity(query.len());
    let mut chars = query.chars();
    while let Some(char) = chars.next() {
        match char {
            '"' | '\'' | '`' => skip_string(&mut chars, char),
            '#' => while chars.next().is_some_and(|char| !"\r\n".contains(char)) {},
            char => {
                stripped.push(char);
                continue;
            }
        }
        stripped.push(' ');
    }
    stripped
}

/// Advances to the end of a string literal that was opened by `quote`.
fn skip_string(chars: &mut impl Iterator<Item = char>, quote: char) {
    while let Some(char) = chars.next() {
        match char {
            '\\' => drop(chars.next()),
            char if char == quote => return,
            _ => {}
        }
    }
}

fn count_brackets_and_operators(stripped: &str) -> usize {
    let symbols = stripped.chars().filter(|char| "([{+-*/%^<>=!".contains(*char)).count();
    let words = stripped.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    symbols
        + words
            .filter(|word| {
                KEYWORD_OPERATORS
                    .iter()
                    .any(|keyword| word.eq_ignore_ascii_case(keyword))
            })
            .count()
}

fn is_name_char(char: char) -> bool {
    char.is_ascii_alphanumeric() || "_:".contains(char)
}

/// Returns a modifier that follows a selector. Elsewhere, the same word is a name.
fn find_range_modifier(stripped: &str) -> Option<&'static str> {
    RANGE_MODIFIERS.into_iter().find(|modifier| {
        stripped.match_indices(*modifier).any(|(start, _)| {
            let before = &stripped[..start];
            let after = &stripped[start + modifier.len()..];
            let is_word = !before.ends_with(is_name_char) && !after.starts_with(is_name_char);
            is_word
                && before
                    .trim_end()
                    .ends_with(|char: char| is_name_char(char) || "]}".contains(char))
        })
    })
}

/// True if a range, step or offset is a plain number that may overflow a duration.
fn has_oversized_duration(stripped: &str) -> bool {
    let stripped = stripped.to_ascii_lowercase().replace("offset", "[");
    let mut durations = stripped.split(['[', ':']).skip(1);
    durations.any(|text| {
        let text = text.trim_start_matches(|char: char| char.is_ascii_whitespace() || "+-".contains(char));
        let rest = text.trim_start_matches(|char: char| char.is_ascii_digit() || char == '.');
        let digits = text.len() - rest.len();
        digits > MAX_DURATION_DIGITS || (digits > 0 && rest.starts_with('e'))
    })
}

/// True if an offset is `Inf` or `NaN`, on which the parser panics. It rejects these words in ranges and steps.
fn has_non_finite_offset(stripped: &str) -> bool {
    let stripped = stripped.to_ascii_lowercase();
    stripped.match_indices("offset").any(|(start, keyword)| {
        let rest = &stripped[start + keyword.len()..];
        let is_keyword = !stripped[..start].ends_with(is_name_char) && !rest.starts_with(is_name_char);
        let value = rest.trim_start_matches(|char: char| char.is_ascii_whitespace() || "+-".contains(char));
        is_keyword && matches!(value.split(|char| !is_name_char(char)).next(), Some("inf" | "nan"))
    })
}

/// Runs `work` on a thread with a large stack. The OS only commits the pages that are used.
fn with_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, PromApiError> {
    thread::scope(|scope| {
        let handle = thread::Builder::new()
            .stack_size(PARSER_STACK_BYTES)
            .spawn_scoped(scope, work);
        let handle = handle.map_err(|error| QueryError::Overloaded(error.to_string()))?;
        handle
            .join()
            .map_err(|_| PromApiError::bad_request("cannot parse the query"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_an_unsupported_range_modifier() {
        let error = |query: &str| format!("{:?}", parse_query(query).unwrap_err());
        assert!(error("rate(calls_total[5m] anchored)").contains("the modifier `anchored`"));
        assert!(error("calls_total smoothed").contains("the modifier `smoothed`"));
        assert!(!error(r#"rate(calls_total{anchored="a smoothed"}[5m]"#).contains("the modifier"));
    }
}
