//! Token-level helpers for typo detection. They map comparison operators, including those of other languages, to
//! LogsQL, and detect values that have absorbed the tokens meant to follow them.

use super::lexer::{LogsqlToken, LogsqlTokenKind};

/// Comparison operators as users type them, each with its LogsQL spelling after the colon.
const OPERATOR_SPELLINGS: [(&str, &str); 16] = [
    ("=", "="),
    ("==", "="),
    ("===", "="),
    ("!=", "!="),
    ("!==", "!="),
    ("<>", "!="),
    ("≠", "!="),
    (">", ">"),
    (">=", ">="),
    ("≥", ">="),
    ("<", "<"),
    ("<=", "<="),
    ("≤", "<="),
    ("~", "~"),
    ("=~", "~"),
    ("!~", "!~"),
];
/// The symbols from which those operators are composed.
const OPERATOR_SYMBOLS: [&str; 10] = ["=", "!=", "=~", "!~", "~", ">", "<", "≥", "≤", "≠"];

/// Maximum number of query characters that are quoted in an error message.
const MAX_EXCERPT_CHARS: usize = 60;

pub(super) fn is_operator_symbol(token: &LogsqlToken<'_>) -> bool {
    token.kind == LogsqlTokenKind::Symbol && OPERATOR_SYMBOLS.contains(&token.raw)
}

/// Concatenates the source text of the tokens without whitespace, truncated for use in error messages.
pub(super) fn source_text(tokens: &[LogsqlToken<'_>]) -> String {
    let all: String = tokens.iter().map(|token| token.raw).collect();
    all.chars().take(MAX_EXCERPT_CHARS).collect()
}

/// Returns the LogsQL spelling of an operator, or `None` if the symbols do not form one.
pub(super) fn canonical_operator(operator: &str) -> Option<&'static str> {
    let found = OPERATOR_SPELLINGS.iter().find(|(typed, _)| *typed == operator);
    found.map(|(_, canonical)| *canonical)
}

/// Splits a leading operator off the tokens. Returns its LogsQL spelling and the remaining tokens.
pub(super) fn split_operator<'t, 'q>(tokens: &'t [LogsqlToken<'q>]) -> Option<(&'static str, &'t [LogsqlToken<'q>])> {
    let length = tokens.iter().take_while(|token| is_operator_symbol(token)).count();
    let (operator, rest) = tokens.split_at_checked(length)?;
    Some((canonical_operator(&source_text(operator))?, rest))
}

/// Checks a multi-token value for mistakes such as `x&&kind:=2`, `"x";kind:=2` or `"x"*`, and returns the error
/// message.
pub(super) fn check_compound_value(tokens: &[LogsqlToken<'_>]) -> Option<String> {
    let mut pairs = tokens.windows(2).skip(1);
    let is_and = |pair: &[LogsqlToken<'_>]| {
        pair.iter()
            .all(|token| token.kind == LogsqlTokenKind::Symbol && token.raw == "&")
    };
    if pairs.any(is_and) {
        return Some("expected a value, found '&&' in it; write ' and ', or put the value in quotes".to_owned());
    }
    let (first, rest) = tokens.split_first()?;
    // Comparisons without a colon get their own error message.
    let next = rest
        .first()
        .filter(|next| first.kind == LogsqlTokenKind::Quoted && !is_operator_symbol(next))?;
    let hint = if next.raw == "*" {
        "move it inside the quotes"
    } else {
        "put a space between them"
    };
    Some(format!(
        "unexpected '{}' directly after a quoted string; {hint}",
        source_text(rest)
    ))
}
