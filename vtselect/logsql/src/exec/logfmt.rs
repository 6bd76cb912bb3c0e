//! The logfmt encoding (`a=b c="d e"`) used by pipes.

use super::json;
use vtselect_go_formats::logfmt::parse_with_quotes;

/// The characters that quote a value for `unpack_logfmt` and `extract`.
pub(super) const QUOTES: &[char] = &['"', '`', '\''];

/// Parses `text` into name-value pairs.
pub fn parse(text: &str) -> Vec<(String, String)> {
    parse_with_quotes(text, QUOTES)
}

/// Encodes the fields as logfmt. Values with spaces, quotes or control characters are quoted as in JSON.
pub fn write<'f>(fields: impl Iterator<Item = (&'f str, &'f str)>) -> String {
    let mut out = String::new();
    for (name, value) in fields {
        if !out.is_empty() {
            out.push(' ');
        }
        out.push_str(name);
        out.push('=');
        if value.contains(|c: char| c <= ' ' || matches!(c, '"' | '\\')) {
            json::write_string(&mut out, value);
        } else {
            out.push_str(value);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_quotes_where_needed() {
        let fields = [("a", "b"), ("c", ""), ("d", " \u{1b}x"), ("e", "f=\"g"), ("h", "i=j")];
        assert_eq!(write(fields.into_iter()), r#"a=b c= d=" \u001bx" e="f=\"g" h=i=j"#);
    }
}
