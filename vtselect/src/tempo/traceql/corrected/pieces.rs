//! Text to pieces, more leniently than the lexer: quotes of all kinds, ranges, and words with whatever is in them.

use crate::go::quote::unquote_prefix;
use std::ops::Range;

/// Longer ones before those that they begin with.
const SIGNS: [&str; 21] = [
    "&&", "||", "==", "!=", "<>", "=~", "!~", ">=", "<=", "{", "}", "(", ")", "=", "~", "!", "<", ">", "&", "|", ",",
];
const ENDS_WORD: &str = "{}()[]=~!<>&|,\"'`";

#[derive(Clone, PartialEq, Debug)]
pub(super) struct Piece {
    pub(super) at: Range<usize>,
    pub(super) meaning: Meaning,
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Meaning {
    Sign(&'static str),
    Word(String),
    /// Without its quotes
    Text(String),
    /// `[5m]`
    Range,
}

impl Piece {
    /// Whether it is this sign, or this word in any case.
    pub(super) fn is(&self, text: &str) -> bool {
        match &self.meaning {
            Meaning::Sign(sign) => *sign == text,
            Meaning::Word(word) => word.eq_ignore_ascii_case(text),
            Meaning::Text(_) | Meaning::Range => false,
        }
    }

    pub(super) fn is_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.is(text))
    }

    /// Of a word or a text.
    pub(super) fn text(&self) -> Option<&str> {
        match &self.meaning {
            Meaning::Word(text) | Meaning::Text(text) => Some(text),
            Meaning::Sign(_) | Meaning::Range => None,
        }
    }
}

/// `None` where a quote or a range has no end.
pub(super) fn pieces(text: &str) -> Option<Vec<Piece>> {
    let (mut pieces, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let (start, (meaning, length)) = (text.len() - rest.len(), first(rest)?);
        let at = start..start + length;
        pieces.push(Piece { at, meaning });
        rest = rest.get(length..)?.trim_start();
    }
    Some(pieces)
}

/// The first piece of a text, and its length.
fn first(text: &str) -> Option<(Meaning, usize)> {
    if let Some(sign) = SIGNS.into_iter().find(|sign| text.starts_with(sign)) {
        return Some((Meaning::Sign(sign), sign.len()));
    }
    let mut letters = text.chars();
    Some(match (letters.next()?, letters.as_str()) {
        (quote @ ('"' | '\'' | '`'), inside) => {
            // The backslashes of a regular expression are no escapes.
            let raw = || inside.split_once(quote).map(|(raw, _)| (raw.to_owned(), raw.len() + 2));
            let (text, length) = unquote_prefix(text).or_else(raw)?;
            (Meaning::Text(text), length)
        }
        ('[', inside) if is_range(inside) => (Meaning::Range, text.find(']')? + 1),
        // Of a list.
        ('[', _) => (Meaning::Sign("("), 1),
        (']', _) => (Meaning::Sign(")"), 1),
        _ => {
            let ends = |letter: char| letter.is_whitespace() || ENDS_WORD.contains(letter);
            let (word, rest) = text.split_at(text.find(ends).unwrap_or(text.len()));
            // `span."a key"`
            let key = unquote_prefix(rest).filter(|_| word.ends_with('.') && rest.starts_with('"'));
            let length = word.len() + key.map_or(0, |(_, length)| length);
            (Meaning::Word(text.get(..length)?.to_owned()), length)
        }
    })
}

/// Whether what follows a bracket is a duration, or a variable of Grafana for one.
fn is_range(inside: &str) -> bool {
    let range = inside.split(']').next().unwrap_or_default();
    range.starts_with('$') || range.starts_with(char::is_numeric) && range.ends_with(['s', 'm', 'h', 'd', 'w', ':'])
}

/// Of the pieces behind an opening brace, those before the closing one and those behind it. That brace may be missing.
pub(super) fn in_braces(pieces: &[Piece]) -> (&[Piece], &[Piece]) {
    let end = pieces.iter().position(|piece| piece.is("}"));
    let (inside, rest) = pieces.split_at(end.unwrap_or(pieces.len()));
    (inside, rest.get(1..).unwrap_or_default())
}
