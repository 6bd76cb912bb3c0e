//! Repairs input that is almost JSON, as produced by senders that build it without validation: invalid UTF-8, unpaired
//! surrogates (`"\ud83d"`, half of a truncated emoji), escapes that JSON does not define, control characters, and
//! unquoted NaN.

use encoding_rs::{UTF_16BE, UTF_16LE};
use std::borrow::Cow;

/// Decodes JSON in UTF-16, or returns `None` if it is in another encoding. HTTP clients send no byte order mark, but
/// JSON starts with an ASCII character (RFC 4627, section 3).
pub fn decode_utf16(json: &[u8]) -> Option<String> {
    let encoding = match json {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => UTF_16LE,
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => UTF_16BE,
        _ => return None,
    };
    // Half of a code unit at the end would become a replacement character, and hide that the input is truncated.
    let (units, _) = json.as_chunks::<2>();
    Some(encoding.decode_with_bom_removal(units.as_flattened()).0.into_owned())
}

/// Returns the input as valid JSON, with replacement characters for invalid Unicode. Returns `None` if there is nothing
/// to repair.
pub fn repair_json(json: &[u8]) -> Option<String> {
    let utf16 = decode_utf16(json);
    let mut repairer = JsonRepairer {
        text: String::with_capacity(json.len()),
        differs: utf16.is_some(),
        in_quotes: false,
    };
    for chunk in utf16.as_deref().map_or(json, str::as_bytes).utf8_chunks() {
        repairer.add(chunk.valid());
        if !chunk.invalid().is_empty() {
            repairer.text.push(char::REPLACEMENT_CHARACTER);
            repairer.differs = true;
        }
    }
    repairer.differs.then_some(repairer.text)
}

struct JsonRepairer {
    text: String,
    /// True if the output differs from the input.
    differs: bool,
    in_quotes: bool,
}

impl JsonRepairer {
    fn add(&mut self, mut rest: &str) {
        while let Some(offset) = rest.find(|c: char| matches!(c, '"' | '\\' | 'N' | 'I' | '-') || c < ' ') {
            let (before, found) = rest.split_at(offset);
            self.text.push_str(before);
            let (length, replacement) = if self.in_quotes {
                repair_in_string(found)
            } else {
                repair_outside_string(found)
            };
            let (piece, after) = found.split_at_checked(length).unwrap_or((found, ""));
            self.in_quotes ^= piece == "\"";
            self.differs |= replacement.is_some();
            self.text.push_str(replacement.as_deref().unwrap_or(piece));
            rest = after;
        }
        self.text.push_str(rest);
    }
}

/// Returns the length of the sequence at the start of `found` inside a string, and its replacement if it needs one.
fn repair_in_string(found: &str) -> (usize, Option<Cow<'static, str>>) {
    let first = found.bytes().next().unwrap_or_default();
    if first < b' ' {
        return (1, Some(format!("\\u{first:04x}").into()));
    }
    if first != b'\\' {
        return (1, None);
    }
    match found.as_bytes().get(1) {
        Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => (2, None),
        Some(b'u') => match (escaped_code_unit(found), found.get(6..).and_then(escaped_code_unit)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => (12, None),
            (Some(0xd800..0xe000), _) => (6, Some("\\ufffd".into())),
            (Some(_), _) => (6, None),
            (None, _) => (1, Some("\\\\".into())),
        },
        _ => (1, Some("\\\\".into())),
    }
}

/// Returns the UTF-16 code unit of an escape such as `\u00e4` at the start of `text`.
fn escaped_code_unit(text: &str) -> Option<u32> {
    let digits = text.strip_prefix("\\u")?.get(..4)?;
    let all_are_digits = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    u32::from_str_radix(digits, 16).ok().filter(|_| all_are_digits)
}

/// Like `repair_in_string`, outside of strings.
fn repair_outside_string(found: &str) -> (usize, Option<Cow<'static, str>>) {
    match found {
        _ if found.starts_with("NaN") => (3, Some("\"NaN\"".into())),
        _ if found.starts_with("Infinity") => (8, Some("\"Infinity\"".into())),
        _ if found.starts_with("-Infinity") => (9, Some("\"-Infinity\"".into())),
        _ => (1, None),
    }
}
