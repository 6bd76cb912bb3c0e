//! Reads PromQL. The parser is another's: what would end the process in it is refused here, or has room enough.

use super::error::ApiError;
use crate::query::Language;
use common::contract::QueryError;
use promql_parser::parser::{Expr, parse};
use std::thread;

/// Longer queries are refused.
const MOST_BYTES: usize = 64 << 10;

/// And those with more brackets and operators: each may be a level of the tree, of which work on it takes a part of the stack.
const MOST_SIGNS: usize = 1_000;

/// Digits of a duration in seconds. The parser panics for one that no `Duration` can hold.
const MOST_DIGITS: usize = 18;

/// Operators that are words.
const WORDS: [&str; 4] = ["and", "or", "unless", "atan2"];

/// The parser calls itself for each escape in a quoted text and for each comment. This suffices for the longest query of nothing else.
const STACK: usize = 32 << 20;

/// # Errors
/// With what is wrong with it.
pub(super) fn read(text: &str) -> Result<Expr, ApiError> {
    let bare = without_texts(text);
    if text.len() > MOST_BYTES || signs(&bare) > MOST_SIGNS {
        return Err(ApiError::bad_request(format!(
            "the query is too long: the limits are {MOST_BYTES} bytes, and {MOST_SIGNS} brackets and operators"
        )));
    }
    if has_long_seconds(&bare) {
        return Err(ApiError::bad_request(format!(
            "a duration without a unit must have at most {MOST_DIGITS} digits and no exponent: {text}"
        )));
    }
    let parsed = with_stack(|| parse(text))?;
    parsed.map_err(|error| {
        let hint = Language::PromQl.hint_for(text);
        let hint = hint.map_or_else(String::new, |hint| format!("; {hint}"));
        ApiError::bad_request(format!("{error}: {text}{hint}"))
    })
}

/// The query in the usual form, long ones on several lines; as it is where that form would say something else.
///
/// # Errors
/// As for [`read`].
pub(super) fn formatted(text: &str) -> Result<String, ApiError> {
    let query = read(text)?;
    let formatted = with_stack(|| {
        let formatted = query.prettify();
        parse(&formatted).is_ok_and(|same| same == query).then_some(formatted)
    })?;
    Ok(formatted.unwrap_or_else(|| text.to_owned()))
}

/// The query with a space for each quoted text and each comment, as the parser tells them apart.
fn without_texts(query: &str) -> String {
    let (mut bare, mut chars) = (String::with_capacity(query.len()), query.chars());
    while let Some(char) = chars.next() {
        match char {
            '"' | '\'' | '`' => skip_text(&mut chars, char),
            '#' => while chars.next().is_some_and(|char| !"\r\n".contains(char)) {},
            char => {
                bare.push(char);
                continue;
            }
        }
        bare.push(' ');
    }
    bare
}

/// Goes on to the end of a text that this quote has opened.
fn skip_text(chars: &mut impl Iterator<Item = char>, quote: char) {
    while let Some(char) = chars.next() {
        match char {
            '\\' => drop(chars.next()),
            char if char == quote => return,
            _ => {}
        }
    }
}

fn signs(bare: &str) -> usize {
    let signs = bare.chars().filter(|char| "([{+-*/%^<>=!".contains(*char)).count();
    let words = bare.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    signs
        + words
            .filter(|word| WORDS.iter().any(|known| word.eq_ignore_ascii_case(known)))
            .count()
}

/// Whether a range, a step or an offset is a number that may be too large for a duration.
fn has_long_seconds(bare: &str) -> bool {
    let bare = bare.to_ascii_lowercase().replace("offset", "[");
    let mut durations = bare.split(['[', ':']).skip(1);
    durations.any(|text| {
        let text = text.trim_start_matches(|char: char| char.is_ascii_whitespace() || "+-".contains(char));
        let rest = text.trim_start_matches(|char: char| char.is_ascii_digit() || char == '.');
        let digits = text.len() - rest.len();
        digits > MOST_DIGITS || (digits > 0 && rest.starts_with('e'))
    })
}

/// Does it in a thread with a large stack, of which the system provides what is used.
fn with_stack<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, ApiError> {
    thread::scope(|scope| {
        let reading = thread::Builder::new().stack_size(STACK).spawn_scoped(scope, work);
        let reading = reading.map_err(|error| QueryError::Overloaded(error.to_string()))?;
        reading
            .join()
            .map_err(|_| ApiError::bad_request("cannot parse the query"))
    })
}
