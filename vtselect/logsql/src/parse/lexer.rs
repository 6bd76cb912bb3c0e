//! Splits a query into tokens: words, quoted strings and symbols.
//!
//! It tolerates the typographic quotes and invisible characters that come with text pasted from word processors and web
//! pages.

use std::borrow::Cow;

use crate::chars::is_token_char;
use vtselect_go_formats::quote::unquote_prefix;

/// The kind of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogsqlTokenKind {
    /// Letters, digits, `_` and `.`.
    Word,
    /// A string in quotes.
    Quoted,
    /// Any other character, or one of `=~ != !~`.
    Symbol,
    /// The end of the input.
    End,
}

/// A token and its position in the query.
#[derive(Debug, Clone)]
pub(super) struct LogsqlToken<'q> {
    pub(super) kind: LogsqlTokenKind,
    /// The token's source text.
    pub(super) raw: &'q str,
    /// The token's value. For a quoted string, this is its content without the quotes.
    pub(super) text: Cow<'q, str>,
    /// Byte offset in the query.
    pub(super) start: usize,
    /// True if the token is preceded by whitespace or a comment.
    pub(super) space_before: bool,
}

/// Splits a query into tokens. The last token is always `End`. An improperly closed quote becomes a symbol.
pub(super) fn tokenize(query: &str) -> Vec<LogsqlToken<'_>> {
    let mut tokens = Vec::new();
    let mut rest = query;
    loop {
        let (trimmed, spaced) = skip_blank(rest);
        let start = query.len() - trimmed.len();
        let within_word = !spaced
            && tokens
                .last()
                .is_some_and(|token: &LogsqlToken<'_>| token.kind == LogsqlTokenKind::Word);
        let (kind, raw, text) = next_token(trimmed, within_word);
        tokens.push(LogsqlToken {
            kind,
            raw,
            text,
            start,
            space_before: spaced,
        });
        if kind == LogsqlTokenKind::End || raw == ")" {
            drop_last_semicolon(&mut tokens);
        }
        if kind == LogsqlTokenKind::End {
            return tokens;
        }
        rest = trimmed.get(raw.len()..).unwrap_or("");
    }
}

/// Removes a semicolon before the last token. A query or a subquery may end with one, like a statement in SQL.
fn drop_last_semicolon(tokens: &mut Vec<LogsqlToken<'_>>) {
    let last = tokens.len().wrapping_sub(2);
    if tokens
        .get(last)
        .is_some_and(|token| token.kind == LogsqlTokenKind::Symbol && token.raw == ";")
    {
        tokens.remove(last);
    }
}

/// Skips whitespace, comments (from `#` to the end of the line) and invisible characters. Returns the remaining input
/// and whether a separator was skipped. Invisible characters do not count as separators.
fn skip_blank(mut s: &str) -> (&str, bool) {
    let mut spaced = false;
    loop {
        let trimmed = s.trim_start();
        spaced |= trimmed.len() != s.len();
        let visible = trimmed.trim_start_matches(is_invisible);
        match visible.strip_prefix('#') {
            Some(comment) => {
                spaced = true;
                s = comment.split_once('\n').map_or("", |(_, after)| after);
            }
            None if visible.len() == trimmed.len() => return (visible, spaced),
            None => s = visible,
        }
    }
}

/// True for byte order marks, line-breaking hints and text direction marks.
fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{feff}' | '\u{200b}' | '\u{2060}' | '\u{ad}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    )
}

/// Pairs of opening typographic quotes and all characters that can close them. Which quote opens and which closes
/// varies by language.
const TYPOGRAPHIC_QUOTES: [(&str, &str); 4] = [("“„”‟", "“”‟\""), ("‘‚’‛", "‘’‛'"), ("«", "»"), ("»", "«")];

/// Maximum length in bytes of a string in typographic quotes. Without a limit, every unclosed quote would cause a scan
/// of the rest of the query.
const MAX_TYPOGRAPHIC_STRING_BYTES: usize = 1 << 10;

/// True if the symbol is a quote that must be closed. Within a word, `’` is an apostrophe.
pub(super) fn is_typographic_quote(symbol: &str) -> bool {
    TYPOGRAPHIC_QUOTES.iter().any(|(open, _)| open.contains(symbol)) && !symbol.is_empty()
}

/// If `s` starts with a string in typographic quotes, returns its verbatim content and its length including the quotes.
fn typographic_string(s: &str) -> Option<(&str, usize)> {
    let first = s.chars().next()?;
    let (_, close) = TYPOGRAPHIC_QUOTES.iter().find(|(open, _)| open.contains(first))?;
    let inside = s.get(first.len_utf8()..)?;
    let inside = inside.get(..inside.floor_char_boundary(MAX_TYPOGRAPHIC_STRING_BYTES))?;
    let is_ascii = |c: char| c.is_ascii();
    let end = inside
        .find(|c| close.contains(c) && !is_ascii(c))
        .or_else(|| inside.find(|c| close.contains(c)))?;
    let closing = inside.get(end..)?.chars().next()?;
    Some((inside.get(..end)?, first.len_utf8() + end + closing.len_utf8()))
}

fn next_token(s: &str, within_word: bool) -> (LogsqlTokenKind, &str, Cow<'_, str>) {
    let Some(first) = s.chars().next() else {
        return (LogsqlTokenKind::End, "", Cow::Borrowed(""));
    };
    let (kind, length) = if is_token_char(first) {
        (LogsqlTokenKind::Word, s.find(|c| !is_token_char(c)).unwrap_or(s.len()))
    } else if matches!(first, '"' | '\'' | '`') {
        if let Some((text, length)) = unquote_prefix(s) {
            return (LogsqlTokenKind::Quoted, s.get(..length).unwrap_or(s), Cow::Owned(text));
        }
        (LogsqlTokenKind::Symbol, 1)
    } else if let Some((text, length)) = typographic_string(s).filter(|_| !within_word) {
        return (
            LogsqlTokenKind::Quoted,
            s.get(..length).unwrap_or(s),
            Cow::Borrowed(text),
        );
    } else if ["=~", "!=", "!~"].iter().any(|double| s.starts_with(double)) {
        (LogsqlTokenKind::Symbol, 2)
    } else {
        (LogsqlTokenKind::Symbol, first.len_utf8())
    };
    let raw = s.get(..length).unwrap_or(s);
    (kind, raw, Cow::Borrowed(raw))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_strings_symbols_and_comments() {
        let tokens: Vec<_> = tokenize("a.b:й_1 # c\n \"x\\ty\"=~`z`!=\"")
            .into_iter()
            .map(|t| (t.kind, t.text.into_owned(), t.start, t.space_before))
            .collect();
        let word = LogsqlTokenKind::Word;
        let quoted = LogsqlTokenKind::Quoted;
        let symbol = LogsqlTokenKind::Symbol;
        let expected = [
            (word, "a.b", 0, false),
            (symbol, ":", 3, false),
            (word, "й_1", 4, false),
            (quoted, "x\ty", 14, true),
            (symbol, "=~", 20, false),
            (quoted, "z", 22, false),
            (symbol, "!=", 25, false),
            (symbol, "\"", 27, false),
            (LogsqlTokenKind::End, "", 28, false),
        ];
        assert_eq!(
            tokens,
            expected.map(|(kind, text, start, spaced)| (kind, text.to_owned(), start, spaced))
        );
    }

    /// Returns the token values, each with a leading space if whitespace precedes it.
    fn token_values(query: &str) -> Vec<String> {
        let show = |token: LogsqlToken<'_>| format!("{}{}", if token.space_before { " " } else { "" }, token.text);
        tokenize(query).into_iter().map(show).collect()
    }

    #[test]
    fn typographic_quotes_and_invisible_characters_are_accepted() {
        for quoted in ["“a b”", "„a b“", "”a b”", "«a b»", "»a b«", "‘a b’", "‚a b‘", "“a b\""]
        {
            assert_eq!(
                token_values(&format!("x:={quoted}")),
                ["x", ":", "=", "a b", ""],
                "{quoted}"
            );
        }
        assert_eq!(token_values("don’t won’t"), ["don", "’", "t", " won", "’", "t", ""]);
        assert_eq!(token_values("\u{feff}a\u{200b} b\u{200b}"), ["a", " b", ""]);
        assert_eq!(token_values("a\u{ad}b c ;\n"), ["a", "b", " c", " "]);
        assert_eq!(token_values("(a;) (b;;)"), ["(", "a", ")", " (", "b", ";", ")", ""]);
        assert_eq!(token_values("a;b “"), ["a", ";", "b", " “", ""]);
        let long = format!("“{}”", "a".repeat(MAX_TYPOGRAPHIC_STRING_BYTES));
        assert_eq!(token_values(&long).first().map(String::as_str), Some("“"));
    }
}
