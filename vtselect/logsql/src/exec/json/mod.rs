//! JSON reading and writing for pipes. A JSON string maps to its content, and any other value to its JSON source.
//!
//! The reader is lenient: `NaN` and `inf` are accepted as numbers, as in the reference implementation.

mod reader;
#[cfg(test)]
mod tests;

use std::fmt::Write;

use crate::ast::MESSAGE;
use reader::{JsonNode, LenientJsonParser};

/// Maximum length in bytes of an unpacked field name. An object that would produce a longer name is kept as JSON.
pub const MAX_FIELD_NAME_BYTES: usize = 128;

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
        Some(JsonNode::Array(items)) => items.into_iter().map(JsonNode::into_string).collect(),
        _ => Vec::new(),
    }
}

/// Flattens a JSON object into fields. Nested names are joined with dots, arrays stay JSON, and `null` is omitted.
/// Returns `None` if the input is not an object. If a top-level name is too long, the whole object is returned as
/// `_msg`.
pub fn object_fields(text: &str, max_name_bytes: usize) -> Option<Vec<(String, String)>> {
    let Some(JsonNode::Object(members)) = begins_with(text, '{').then(|| LenientJsonParser::parse(text)).flatten()
    else {
        return None;
    };
    let mut fields = Vec::with_capacity(members.len());
    if !flatten(&members, "", max_name_bytes, &mut fields) {
        fields = vec![(MESSAGE.to_owned(), JsonNode::Object(members).into_string())];
    }
    Some(fields)
}

/// Appends the flattened members to `fields`. Returns false and leaves `fields` unchanged if a name is too long.
fn flatten<'t>(
    members: &[(std::borrow::Cow<'t, str>, JsonNode<'t>)],
    prefix: &str,
    max_name_bytes: usize,
    fields: &mut Vec<(String, String)>,
) -> bool {
    let original_len = fields.len();
    for (name, value) in members {
        let name = if prefix.is_empty() {
            name.clone().into_owned()
        } else {
            format!("{prefix}.{name}")
        };
        let added = match value {
            JsonNode::Null => true,
            JsonNode::Object(inner) if flatten(inner, &name, max_name_bytes, fields) => true,
            _ if name.len() > max_name_bytes => false,
            other => {
                fields.push((name, other.clone().into_string()));
                true
            }
        };
        if !added {
            fields.truncate(original_len);
            return false;
        }
    }
    true
}
