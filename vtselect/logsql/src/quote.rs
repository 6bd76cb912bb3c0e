//! Decides which words need quotes, and prints quoted strings.

use std::fmt;

use super::chars::{is_printable, is_token_char};
use super::parse::{is_pipe_word, is_stats_word};
use super::value::is_number_prefix;

/// Words that have a special meaning when unquoted, in addition to the names of pipes and stats functions. Sorted.
const RESERVED: [&str; 21] = [
    "and",
    "contains_all",
    "contains_any",
    "eq_field",
    "exact",
    "i",
    "in",
    "ipv4_range",
    "le_field",
    "len_range",
    "lt_field",
    "not",
    "now",
    "offset",
    "options",
    "or",
    "range",
    "re",
    "seq",
    "string_range",
    "value_type",
];

/// Returns a word or phrase in canonical form: quoted if it would otherwise parse as something else.
pub fn quote_if_needed(s: &str) -> String {
    MaybeQuoted(s).to_string()
}

/// Displays a word, in quotes if it needs them.
pub(super) struct MaybeQuoted<'a>(pub(super) &'a str);

impl fmt::Display for MaybeQuoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if needs_quotes(self.0) {
            write_quoted(f, self.0)
        } else {
            f.write_str(self.0)
        }
    }
}

/// Displays a string, in quotes if it needs them or would otherwise look like a number.
pub(super) struct QuotedIfNumeric<'a>(pub(super) &'a str);

impl fmt::Display for QuotedIfNumeric<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if is_number_prefix(self.0) {
            write_quoted(f, self.0)
        } else {
            MaybeQuoted(self.0).fmt(f)
        }
    }
}

/// Displays the source text of a single value, such as a number or a time. It is quoted only if it would not parse back
/// otherwise.
pub(super) struct VerbatimValue<'a>(pub(super) &'a str);

impl fmt::Display for VerbatimValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_delimiter =
            |c: char| c.is_whitespace() || matches!(c, ',' | '(' | ')' | '[' | ']' | '|' | '#' | '"' | '\'' | '`');
        if self.0.is_empty() || self.0.contains(is_delimiter) {
            write_quoted(f, self.0)
        } else {
            f.write_str(self.0)
        }
    }
}

/// Displays a string in double quotes.
pub struct AlwaysQuoted<'a>(pub &'a str);

impl fmt::Display for AlwaysQuoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_quoted(f, self.0)
    }
}

fn needs_quotes(s: &str) -> bool {
    s.is_empty() || !s.chars().all(is_token_char) || is_reserved(s)
}

fn is_reserved(word: &str) -> bool {
    let word = word.to_lowercase();
    RESERVED.binary_search(&word.as_str()).is_ok() || is_pipe_word(&word) || is_stats_word(&word)
}

fn write_quoted(f: &mut fmt::Formatter<'_>, s: &str) -> fmt::Result {
    f.write_str("\"")?;
    for c in s.chars() {
        match c {
            '"' => f.write_str("\\\"")?,
            '\\' => f.write_str("\\\\")?,
            '\u{7}' => f.write_str("\\a")?,
            '\u{8}' => f.write_str("\\b")?,
            '\u{c}' => f.write_str("\\f")?,
            '\n' => f.write_str("\\n")?,
            '\r' => f.write_str("\\r")?,
            '\t' => f.write_str("\\t")?,
            '\u{b}' => f.write_str("\\v")?,
            c if is_printable(c) => write!(f, "{c}")?,
            c if c.is_ascii() => write!(f, "\\x{:02x}", u32::from(c))?,
            c if u32::from(c) <= 0xffff => write!(f, "\\u{:04x}", u32::from(c))?,
            c => write!(f, "\\U{:08x}", u32::from(c))?,
        }
    }
    f.write_str("\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_words_are_sorted() {
        assert!(RESERVED.is_sorted());
    }

    #[test]
    fn quotes_only_where_needed() {
        for (word, expected) in [
            ("foo.bar_1", "foo.bar_1"),
            ("ЙЦУК", "ЙЦУК"),
            ("", "\"\""),
            ("a b", "\"a b\""),
            ("AnD", "\"AnD\""),
            ("where", "\"where\""),
            ("count_uniq", "\"count_uniq\""),
            ("split", "split"),
            ("a\"\\\n\u{1}\u{ad}\u{10ffff}", r#""a\"\\\n\x01\u00ad\U0010ffff""#),
        ] {
            assert_eq!(quote_if_needed(word), expected);
        }
        assert_eq!(QuotedIfNumeric("1a").to_string(), "\"1a\"");
        assert_eq!(
            VerbatimValue("2024-01-01T00:00:00Z").to_string(),
            "2024-01-01T00:00:00Z"
        );
    }
}
