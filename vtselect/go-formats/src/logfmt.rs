//! Parser for logfmt: `a=b c="d e"`.

use super::quote::unquote_prefix;

/// The characters that quote a value in logfmt.
const QUOTES: &[char] = &['"', '`'];

/// Parses `text` into name-value pairs. A word without `=` is a field with an empty value. If a quoted value is not
/// followed by a space, the rest of the input is dropped.
pub fn parse(text: &str) -> Vec<(String, String)> {
    parse_with_quotes(text, QUOTES)
}

/// Like [`parse`], for a dialect in which a quoted value starts with one of `quotes`.
pub fn parse_with_quotes(text: &str, quotes: &[char]) -> Vec<(String, String)> {
    let mut fields = Vec::new();
    let mut rest = text;
    while let Some((field, tail)) = next_field(rest, quotes) {
        if !(field.0.is_empty() && field.1.is_empty()) {
            fields.push(field);
        }
        rest = tail;
    }
    fields
}

/// Parses the first field and returns it with the remaining input, or `None` at the end of the input.
fn next_field<'t>(text: &'t str, quotes: &[char]) -> Option<((String, String), &'t str)> {
    if text.is_empty() {
        return None;
    }
    let end = text.find(['=', ' ']).unwrap_or(text.len());
    let (name, tail) = text.split_at_checked(end)?;
    let name = name.trim().to_owned();
    let Some(value) = tail.strip_prefix('=') else {
        return Some(((name, String::new()), tail.get(1..).unwrap_or("")));
    };
    if let Some((unquoted, length)) = parse_in_quotes(value, quotes) {
        let tail = value.get(length..).and_then(|tail| tail.strip_prefix(' '));
        return Some(((name, unquoted), tail.unwrap_or("")));
    }
    let (value, tail) = value.split_once(' ').unwrap_or((value, ""));
    Some(((name, value.to_owned()), tail))
}

/// Parses a leading string in double quotes or backquotes. Returns its value and the number of input bytes consumed.
pub fn parse_quoted(text: &str) -> Option<(String, usize)> {
    parse_in_quotes(text, QUOTES)
}

/// Like [`parse_quoted`], for a string that starts with one of `quotes`.
pub fn parse_in_quotes(text: &str, quotes: &[char]) -> Option<(String, usize)> {
    text.starts_with(quotes).then(|| unquote_prefix(text)).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(text: &str) -> String {
        let fields = parse(text);
        fields.iter().map(|(n, v)| format!("{n}={v};")).collect()
    }

    #[test]
    fn reads_words_values_and_quotes() {
        for (text, fields) in [
            ("", ""),
            ("foo=bar", "foo=bar;"),
            ("foo bar=baz", "foo=;bar=baz;"),
            ("foo=\"x y\\\"\" a=b", "foo=x y\";a=b;"),
            ("foo=\"x\"y a=b", "foo=x;"),
            ("foo=\"x y", "foo=\"x;y=;"),
            ("  a=1  b=`2 3`", "a=1;b=2 3;"),
            ("=x", "=x;"),
            ("a==b", "a==b;"),
        ] {
            assert_eq!(round_trip(text), fields, "{text}");
        }
    }
}
