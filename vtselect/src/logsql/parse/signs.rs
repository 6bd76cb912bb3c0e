//! Signs of comparisons, also those of other languages, and how they are written here; and values that have taken in what was
//! meant to stand behind them. All this sees tokens only.

use super::lexer::{Token, TokenKind};

/// What compares, and how it is written after the colon.
const SIGNS: [(&str, &str); 16] = [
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
/// The signs that those are made of.
const PARTS: [&str; 10] = ["=", "!=", "=~", "!~", "~", ">", "<", "≥", "≤", "≠"];

/// Longest part of a query that is repeated.
const SHOWN: usize = 60;

pub(super) fn is_sign(token: &Token<'_>) -> bool {
    token.kind == TokenKind::Symbol && PARTS.contains(&token.raw)
}

/// Tokens as they stand in the query, without the space between them.
pub(super) fn text(tokens: &[Token<'_>]) -> String {
    let all: String = tokens.iter().map(|token| token.raw).collect();
    all.chars().take(SHOWN).collect()
}

/// How a comparison is written after the colon; `None` for signs that are none together.
pub(super) fn canonical(sign: &str) -> Option<&'static str> {
    let found = SIGNS.iter().find(|(typed, _)| *typed == sign);
    found.map(|(_, canonical)| *canonical)
}

/// The sign that a run of tokens begins with, and what is behind it.
pub(super) fn split_sign<'t, 'q>(tokens: &'t [Token<'q>]) -> Option<(&'static str, &'t [Token<'q>])> {
    let length = tokens.iter().take_while(|token| is_sign(token)).count();
    let (sign, rest) = tokens.split_at_checked(length)?;
    Some((canonical(&text(sign))?, rest))
}

/// What is wrong with a value made of several tokens: `x&&kind:=2`, `"x";kind:=2`, `"x"*`.
pub(super) fn in_value(tokens: &[Token<'_>]) -> Option<String> {
    let mut pairs = tokens.windows(2).skip(1);
    let is_and = |pair: &[Token<'_>]| {
        pair.iter()
            .all(|token| token.kind == TokenKind::Symbol && token.raw == "&")
    };
    if pairs.any(is_and) {
        return Some("expected a value, found '&&' in it; write ' and ', or put the value in quotes".to_owned());
    }
    let (first, rest) = tokens.split_first()?;
    // Comparisons without a colon have a reason of their own.
    let next = rest
        .first()
        .filter(|next| first.kind == TokenKind::Quoted && !is_sign(next))?;
    let hint = if next.raw == "*" {
        "move it inside the quotes"
    } else {
        "put a space between them"
    };
    Some(format!(
        "unexpected '{}' directly after a quoted string; {hint}",
        text(rest)
    ))
}
