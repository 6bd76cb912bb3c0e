//! Hints for an unexpected word, which is often syntax from another language or a string without quotes.

use crate::ast::TraceQlLiteral;
use crate::lexer::TraceQlToken;

/// Returns a hint on how to write `word`, which follows the tokens in `before`, or `None` if the intent is unclear.
pub(super) fn hint_for_word(before: &[(usize, TraceQlToken)], word: &str) -> Option<String> {
    let mut before = before.iter().rev().map(|(_, token)| token);
    let last = before.next();
    let field = before.next();
    if let Some(TraceQlToken::Symbol("=" | "!=" | "=~" | "!~")) = last {
        return Some(match field {
            Some(TraceQlToken::Word(field)) if field.ends_with("status") => "write unset, ok or error".to_owned(),
            Some(TraceQlToken::Word(field)) if field.ends_with("kind") => {
                "write server, client, producer, consumer, internal or unspecified".to_owned()
            }
            _ => format!("put strings in quotes: \"{word}\""),
        });
    }
    let spelling = match (word.to_ascii_lowercase().as_str(), last) {
        ("ns" | "us" | "µs" | "ms" | "s" | "m" | "h" | "d", Some(TraceQlToken::Literal(number)))
            if matches!(number, TraceQlLiteral::Int(_) | TraceQlLiteral::Float(_)) =>
        {
            return Some(format!("write {number}{word}"));
        }
        ("and", _) => "&&",
        ("or", _) => "||",
        ("in", _) => "=~ \"a|b\"",
        ("like" | "contains" | "matches", _) => "=~ and a regular expression, such as =~ \".*part.*\"",
        _ => return None,
    };
    Some(format!("write {spelling}"))
}
