//! Parses the Common Event Format, which a syslog message may contain: seven values that each end with `|`, and then
//! `key=value` pairs.

use crate::chars::find_unescaped;

const HEADER: [&str; 7] = [
    "version",
    "device_vendor",
    "device_product",
    "device_version",
    "device_event_class_id",
    "name",
    "severity",
];

/// Parses the text after `CEF:` into fields whose names start with `cef.`. Returns `None` if it is malformed.
pub(super) fn parse(text: &str) -> Option<Vec<(String, String)>> {
    let mut fields = Vec::new();
    let mut rest = text;
    for name in HEADER {
        let (value, tail) = split_at_unescaped(rest, b'|')?;
        fields.push((format!("cef.{name}"), unescape(value)));
        rest = tail;
    }
    while !rest.is_empty() {
        let (key, tail) = split_at_unescaped(rest, b'=')?;
        // A value may contain spaces, so it extends to the last space before the next `=`.
        let value = match split_at_unescaped(tail, b'=') {
            Some((value_and_key, _)) => value_and_key.rsplit_once(' ')?.0,
            None => tail,
        };
        fields.push((format!("cef.extension.{}", unescape(key)), unescape(value)));
        rest = tail.get(value.len() + 1..).unwrap_or("");
    }
    Some(fields)
}

/// Returns the text before and after the first `delimiter` that no backslash escapes.
fn split_at_unescaped(text: &str, delimiter: u8) -> Option<(&str, &str)> {
    let end = find_unescaped(text, delimiter)?;
    Some((text.get(..end)?, text.get(end + 1..)?))
}

fn unescape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let escaped = if c == '\\' { chars.next() } else { None };
        out.push(match escaped {
            Some('n') => '\n',
            Some('r') => '\r',
            other => other.unwrap_or(c),
        });
    }
    out
}
