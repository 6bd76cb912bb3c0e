//! A tokenizer that is more lenient than the TraceQL lexer. It accepts all kinds of quotes, range selectors, and words
//! with arbitrary characters.

use std::ops::Range;
use vtselect_go_formats::quote::unquote_prefix;

/// Longer symbols come before their prefixes.
const SYMBOLS: [&str; 21] = [
    "&&", "||", "==", "!=", "<>", "=~", "!~", ">=", "<=", "{", "}", "(", ")", "=", "~", "!", "<", ">", "&", "|", ",",
];
const WORD_TERMINATORS: &str = "{}()[]=~!<>&|,\"'`";

#[derive(Clone, PartialEq, Debug)]
pub(super) struct LenientToken {
    pub(super) byte_range: Range<usize>,
    pub(super) kind: LenientTokenKind,
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum LenientTokenKind {
    Symbol(&'static str),
    Word(String),
    /// A string, without its quotes.
    Str(String),
    /// A range selector such as `[5m]`.
    Range,
}

impl LenientToken {
    /// Returns true if the token is the symbol `text`, or the word `text` ignoring case.
    pub(super) fn is(&self, text: &str) -> bool {
        match &self.kind {
            LenientTokenKind::Symbol(symbol) => *symbol == text,
            LenientTokenKind::Word(word) => word.eq_ignore_ascii_case(text),
            LenientTokenKind::Str(_) | LenientTokenKind::Range => false,
        }
    }

    pub(super) fn is_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.is(text))
    }

    /// Returns the contents of a word or string.
    pub(super) fn text(&self) -> Option<&str> {
        match &self.kind {
            LenientTokenKind::Word(text) | LenientTokenKind::Str(text) => Some(text),
            LenientTokenKind::Symbol(_) | LenientTokenKind::Range => None,
        }
    }
}

/// Splits `text` into tokens. Returns `None` if a string or range selector is unterminated.
pub(super) fn tokenize(text: &str) -> Option<Vec<LenientToken>> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let start = text.len() - rest.len();
        let (kind, length) = first_token(rest)?;
        let byte_range = start..start + length;
        tokens.push(LenientToken { byte_range, kind });
        rest = rest.get(length..)?.trim_start();
    }
    Some(tokens)
}

/// Returns the first token of `text` and its length in bytes.
fn first_token(text: &str) -> Option<(LenientTokenKind, usize)> {
    if let Some(symbol) = SYMBOLS.into_iter().find(|symbol| text.starts_with(symbol)) {
        return Some((LenientTokenKind::Symbol(symbol), symbol.len()));
    }
    let mut chars = text.chars();
    Some(match (chars.next()?, chars.as_str()) {
        (quote @ ('"' | '\'' | '`'), inside) => {
            // Fall back to the raw contents, because the backslashes in a regular expression are not string escapes.
            let raw = || inside.split_once(quote).map(|(raw, _)| (raw.to_owned(), raw.len() + 2));
            let (text, length) = unquote_prefix(text).or_else(raw)?;
            (LenientTokenKind::Str(text), length)
        }
        ('[', inside) if is_range(inside) => (LenientTokenKind::Range, text.find(']')? + 1),
        // The brackets of a list are treated as parentheses.
        ('[', _) => (LenientTokenKind::Symbol("("), 1),
        (']', _) => (LenientTokenKind::Symbol(")"), 1),
        _ => {
            let ends = |letter: char| letter.is_whitespace() || WORD_TERMINATORS.contains(letter);
            let (word, rest) = text.split_at(text.find(ends).unwrap_or(text.len()));
            // `span."a key"`
            let key = unquote_prefix(rest).filter(|_| word.ends_with('.') && rest.starts_with('"'));
            let length = word.len() + key.map_or(0, |(_, length)| length);
            (LenientTokenKind::Word(text.get(..length)?.to_owned()), length)
        }
    })
}

/// Returns true if the text after `[` is a duration, or a Grafana variable for one.
fn is_range(inside: &str) -> bool {
    let range = inside.split(']').next().unwrap_or_default();
    range.starts_with('$') || range.starts_with(char::is_numeric) && range.ends_with(['s', 'm', 'h', 'd', 'w', ':'])
}

/// Splits the tokens after an opening brace into those before and after the closing brace, which may be missing.
pub(super) fn split_at_closing_brace(tokens: &[LenientToken]) -> (&[LenientToken], &[LenientToken]) {
    let end = tokens.iter().position(|token| token.is("}"));
    let (inside, rest) = tokens.split_at(end.unwrap_or(tokens.len()));
    (inside, rest.get(1..).unwrap_or_default())
}
