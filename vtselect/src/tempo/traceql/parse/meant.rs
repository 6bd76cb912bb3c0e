//! What is meant by a word where TraceQL has none: the spelling of another language, or a text without its quotes.

use super::super::ast::Constant;
use super::super::lexer::Token;

/// How to write `word`, which stands behind these tokens; `None` where nobody knows.
pub(super) fn meant(before: &[(usize, Token)], word: &str) -> Option<String> {
    let mut before = before.iter().rev().map(|(_, token)| token);
    let (last, field) = (before.next(), before.next());
    if let Some(Token::Sign("=" | "!=" | "=~" | "!~")) = last {
        return Some(match field {
            Some(Token::Word(field)) if field.ends_with("status") => "write unset, ok or error".to_owned(),
            Some(Token::Word(field)) if field.ends_with("kind") => {
                "write server, client, producer, consumer, internal or unspecified".to_owned()
            }
            _ => format!("put strings in quotes: \"{word}\""),
        });
    }
    let spelling = match (word.to_ascii_lowercase().as_str(), last) {
        ("ns" | "us" | "µs" | "ms" | "s" | "m" | "h" | "d", Some(Token::Constant(number)))
            if matches!(number, Constant::Int(_) | Constant::Float(_)) =>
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
