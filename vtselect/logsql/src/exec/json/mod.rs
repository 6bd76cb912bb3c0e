//! JSON reading and writing for pipes. A JSON string maps to its content, and any other value to its JSON source.
//!
//! The reader is lenient: `NaN` and `inf` are accepted as numbers, as in the reference implementation.

mod reader;
#[cfg(test)]
mod tests;

use std::fmt::Write;

use crate::ast::MESSAGE;
use reader::{EscapedText, JsonNode, LenientJsonParser};

/// Maximum length of the name of an object that is flattened. The name of each member repeats it, so without a limit
/// memory would grow with the square of the input's length.
const MAX_OBJECT_NAME_BYTES: usize = 256;

/// Appends a quoted JSON string. `<` and `'` are escaped, so that the output can be embedded in HTML.
pub fn write_string(out: &mut String, s: &str) {
    out.push('"');
    let plain = plain_prefix_len(s.as_bytes());
    out.push_str(s.get(..plain).unwrap_or(""));
    let s = s.get(plain..).unwrap_or("");
    let mut written = 0;
    for (offset, byte) in s.bytes().enumerate() {
        if is_plain(byte) {
            continue;
        }
        out.push_str(s.get(written..offset).unwrap_or(""));
        written = offset + 1;
        match byte {
            b'"' => out.push_str("\\\""),
            b'\\' => out.push_str("\\\\"),
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            0x08 => out.push_str("\\b"),
            0x0c => out.push_str("\\f"),
            _ => {
                let _ = write!(out, "\\u{byte:04x}");
            }
        }
    }
    out.push_str(s.get(written..).unwrap_or(""));
    out.push('"');
}

/// True if the byte needs no escaping in a JSON string.
fn is_plain(byte: u8) -> bool {
    byte >= 0x20 && !matches!(byte, b'"' | b'\\' | b'<' | b'\'')
}

/// Number of bytes that are tested at once.
const LANES: usize = 16;

/// Returns the length of a prefix that needs no escaping and ends on a character boundary. It is not always the longest
/// such prefix.
fn plain_prefix_len(bytes: &[u8]) -> usize {
    let is_all_plain = |lanes: &&[u8; LANES]| lanes.iter().fold(true, |all, byte| all & is_plain(*byte));
    let (lanes, rest) = bytes.as_chunks::<LANES>();
    let plain = lanes.iter().take_while(is_all_plain).count();
    if plain == lanes.len() && rest.iter().fold(true, |all, byte| all & is_plain(*byte)) {
        return bytes.len();
    }
    // Back up to a character boundary.
    let is_char_boundary = |offset: &usize| bytes.get(*offset).is_none_or(|byte| byte & 0xc0 != 0x80);
    (0..=plain * LANES).rev().find(is_char_boundary).unwrap_or_default()
}

/// Encodes the non-empty fields as a JSON object.
pub fn encode_object<'f>(fields: impl Iterator<Item = (&'f str, &'f str)>) -> String {
    let mut out = String::from("{");
    for (name, value) in fields.filter(|(_, value)| !value.is_empty()) {
        if out.len() > 1 {
            out.push(',');
        }
        write_string(&mut out, name);
        out.push(':');
        write_string(&mut out, value);
    }
    out.push('}');
    out
}

/// Encodes the strings as a JSON array.
pub fn encode_array<'t>(items: impl IntoIterator<Item = &'t str>) -> String {
    let mut out = String::from("[");
    for text in items {
        if out.len() > 1 {
            out.push(',');
        }
        write_string(&mut out, text);
    }
    out.push(']');
    out
}

/// True if the first character after any JSON whitespace is `delimiter`.
pub fn begins_with(text: &str, delimiter: char) -> bool {
    text.trim_start_matches([' ', '\t', '\n', '\r']).starts_with(delimiter)
}

/// Returns the items of a JSON array: strings unquoted, other items as JSON. Returns no items if the input is not an
/// array.
pub fn array_items(text: &str) -> Vec<String> {
    if !begins_with(text, '[') {
        return Vec::new();
    }
    match LenientJsonParser::parse(text) {
        Some(JsonNode::Array(items)) => items.iter().map(JsonNode::text).collect(),
        _ => Vec::new(),
    }
}

/// Flattens a JSON object into fields. Nested names are joined with dots, and `null` is omitted. Arrays, and the objects
/// with the names in `preserved`, stay JSON. Returns `None` if the input is not an object.
pub fn object_fields(text: &str, preserved: &[String]) -> Option<Vec<(String, String)>> {
    let Some(JsonNode::Object(members)) = begins_with(text, '{').then(|| LenientJsonParser::parse(text)).flatten()
    else {
        return None;
    };
    let mut fields = Vec::with_capacity(members.len());
    flatten(&members, "", preserved, &mut fields);
    Some(fields)
}

/// Appends the flattened members to `fields`.
fn flatten(
    members: &[(EscapedText<'_>, JsonNode<'_>)],
    prefix: &str,
    preserved: &[String],
    fields: &mut Vec<(String, String)>,
) {
    for (name, value) in members {
        let name = format!("{prefix}{}", name.decode());
        match value {
            JsonNode::Null => {}
            JsonNode::Object(inner) if name.len() <= MAX_OBJECT_NAME_BYTES && !preserved.contains(&name) => {
                flatten(inner, &format!("{name}."), preserved, fields);
            }
            other if name.is_empty() => fields.push((MESSAGE.to_owned(), other.text())),
            other => fields.push((name, other.text())),
        }
    }
}
