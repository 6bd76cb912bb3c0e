//! Writes JSON (RFC 8259) directly to a byte buffer, without building intermediate values.

use common_model::invariant::DebugUnwrap;
use std::io::Write as _;

/// Appends `text` as a JSON string.
pub fn string(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    escaped(out, text);
    out.push(b'"');
}

/// Appends `text` escaped for a JSON string, without the surrounding quotes.
pub fn escaped(out: &mut Vec<u8>, text: &str) {
    let bytes = text.as_bytes();
    if is_plain(bytes) {
        return out.extend_from_slice(bytes);
    }
    let mut copied = 0;
    for (i, byte) in bytes.iter().enumerate() {
        if is_plain_byte(*byte) {
            continue;
        }
        out.extend_from_slice(bytes.get(copied..i).debug_unwrap_or_default());
        copied = i + 1;
        match byte {
            b'"' => out.extend_from_slice(b"\\\""),
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            _ => {
                out.extend_from_slice(b"\\u00");
                hex(out, &[*byte]);
            }
        }
    }
    out.extend_from_slice(bytes.get(copied..).debug_unwrap_or_default());
}

/// True if the byte needs no escaping in a string.
fn is_plain_byte(byte: u8) -> bool {
    byte >= 0x20 && byte != b'"' && byte != b'\\'
}

/// True if no byte needs escaping, which is nearly always the case. Checks eight bytes at a time.
fn is_plain(bytes: &[u8]) -> bool {
    let Some(last) = bytes.last_chunk::<8>() else {
        return bytes.iter().all(|byte| is_plain_byte(*byte));
    };
    const ONE_PER_BYTE: u64 = u64::MAX / 0xff;
    // Sets the high bit of each byte that is less than `bound`. High bits of other bytes can be set only if such a byte
    // exists.
    let below = |word: u64, bound: u8| word.wrapping_sub(ONE_PER_BYTE * u64::from(bound)) & !word;
    let special = |word: &[u8; 8]| {
        let word = u64::from_le_bytes(*word);
        let equal = |byte: u8| below(word ^ (ONE_PER_BYTE * u64::from(byte)), 1);
        (below(word, 0x20) | equal(b'"') | equal(b'\\')) & (ONE_PER_BYTE << 7)
    };
    let words = bytes.as_chunks::<8>().0.iter();
    words.fold(special(last), |any, word| any | special(word)) == 0
}

/// Appends lower-case hexadecimal digits.
pub fn hex(out: &mut Vec<u8>, bytes: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for byte in bytes {
        let digit = |nibble: u8| DIGITS.get(usize::from(nibble)).copied().unwrap_or(b'0');
        out.extend_from_slice(&[digit(byte >> 4), digit(byte & 15)]);
    }
}

/// Appends a decimal number.
pub fn unsigned(out: &mut Vec<u8>, number: u64) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Appends a decimal number with its sign.
pub fn signed(out: &mut Vec<u8>, number: i64) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Appends a finite number in the shortest form that round-trips, with an exponent if it is very large or very small.
/// Values that JSON cannot represent (NaN, infinities) are written as strings.
pub fn double(out: &mut Vec<u8>, number: f64) {
    let magnitude = number.abs();
    // Writing to a Vec does not fail.
    let _ = if !number.is_finite() {
        let mut text = String::new();
        common_model::value::write_double(number, &mut text);
        write!(out, "\"{text}\"")
    } else if magnitude == 0.0 || (1e-6..1e21).contains(&magnitude) {
        write!(out, "{number}")
    } else {
        write!(out, "{number:e}")
    };
}

/// Maximum number of indentation levels. Without a limit, a deeply nested array could grow a hundredfold.
const MAX_INDENT_DEPTH: usize = 32;

/// Formats a whole document at once.
#[cfg(test)]
pub(super) fn pretty(compact: &[u8], indent: usize) -> Vec<u8> {
    PrettyPrinter::new(indent).format(compact)
}

/// Reformats compact JSON with line breaks and `indent` spaces per level, like Go's `json.MarshalIndent`.
pub(super) struct PrettyPrinter {
    indent: usize,
    depth: usize,
    in_string: bool,
    in_escape: bool,
    /// True after an opening bracket. Only the next byte shows whether a line break follows.
    has_just_opened: bool,
}

impl PrettyPrinter {
    pub(super) fn new(indent: usize) -> Self {
        Self {
            indent,
            depth: 0,
            in_string: false,
            in_escape: false,
            has_just_opened: false,
        }
    }

    /// Formats the next piece, which may end anywhere.
    pub(super) fn format(&mut self, compact: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(compact.len() * 2);
        for &byte in compact {
            if self.in_string {
                out.push(byte);
                self.in_string = self.in_escape || byte != b'"';
                self.in_escape = !self.in_escape && byte == b'\\';
                continue;
            }
            match (self.has_just_opened, matches!(byte, b'}' | b']')) {
                (true, false) => self.start_line(&mut out, self.depth + 1),
                (false, true) => self.start_line(&mut out, self.depth.saturating_sub(1)),
                _ => {}
            }
            self.has_just_opened = matches!(byte, b'{' | b'[');
            out.push(byte);
            match byte {
                b',' => self.start_line(&mut out, self.depth),
                b':' => out.push(b' '),
                _ => self.in_string = byte == b'"',
            }
        }
        out
    }

    fn start_line(&mut self, out: &mut Vec<u8>, depth: usize) {
        self.depth = depth;
        out.push(b'\n');
        out.resize(out.len() + depth.min(MAX_INDENT_DEPTH) * self.indent, b' ');
    }
}

/// Closes an array in which every item was written with a trailing comma.
pub fn close_list(out: &mut Vec<u8>) {
    if out.last() == Some(&b',') {
        out.pop();
    }
    out.push(b']');
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn write_to_string(write: impl FnOnce(&mut Vec<u8>)) -> String {
        let mut out = Vec::new();
        write(&mut out);
        String::from_utf8(out).unwrap()
    }

    proptest! {
        #[test]
        fn strings_round_trip(text in any::<String>()) {
            let json = write_to_string(|out| string(out, &text));
            prop_assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
        }

        #[test]
        fn strings_with_special_characters_round_trip(text in "[a\"\\\\\n\u{1f}\u{20}é]{0,20}") {
            let json = write_to_string(|out| string(out, &text));
            prop_assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
        }

        #[test]
        fn numbers_round_trip(u in any::<u64>(), i in any::<i64>(), d in any::<f64>()) {
            prop_assert_eq!(write_to_string(|out| unsigned(out, u)), u.to_string());
            prop_assert_eq!(write_to_string(|out| signed(out, i)), i.to_string());
            if d.is_finite() {
                let json = write_to_string(|out| double(out, d));
                prop_assert!(serde_json::from_str::<serde_json::Value>(&json).unwrap().is_number());
                prop_assert_eq!(json.parse::<f64>().unwrap().to_bits(), d.to_bits());
            }
        }
    }

    #[test]
    fn doubles_use_conventional_formatting() {
        for (number, json) in [
            (72.5, "72.5"),
            (3.0, "3"),
            (0.0, "0"),
            (1e21, "1e21"),
            (1e-7, "1e-7"),
            (f64::NAN, "\"NaN\""),
        ] {
            assert_eq!(write_to_string(|out| double(out, number)), json);
        }
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(
            write_to_string(|out| string(out, "a\"\\\n\u{1}é")),
            "\"a\\\"\\\\\\n\\u0001é\""
        );
    }

    #[test]
    fn pretty_indents_all_but_empty_lists() {
        let json = br#"{"a":[1,{"b":"x,:{}\""}],"c":[],"d":{}}"#;
        let expected =
            "{\n  \"a\": [\n    1,\n    {\n      \"b\": \"x,:{}\\\"\"\n    }\n  ],\n  \"c\": [],\n  \"d\": {}\n}";
        assert_eq!(String::from_utf8(pretty(json, 2)).unwrap(), expected);
    }
}
