//! `format`: builds a string from fields using a template.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::PipeCondition;
use super::overwrite::resolve_overwrite;
use super::unix_time::parse_unix_time;
use crate::ast::pipes;
use crate::exec::groups::ColumnSlice;
use crate::exec::{ArcStr, RowBlock, json};
use crate::value::{format_duration, format_float, format_ipv4, format_rfc3339, parse_duration, parse_int, parse_uint};

/// The characters that `urlencode` escapes. A space becomes `+` instead.
const URL_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b' ');

pub(super) fn apply(args: &pipes::FormatPipe, condition: &PipeCondition, rows: &mut RowBlock) {
    let mask = condition.mask(rows);
    let steps = &args.steps;
    let fields: Vec<ColumnSlice<'_>> = steps
        .iter()
        .map(|step| ColumnSlice::for_field(rows, &step.field))
        .collect();
    let text = |row: usize| {
        let mut text = String::new();
        for (step, values) in steps.iter().zip(&fields) {
            text.push_str(&step.prefix);
            if !step.field.is_empty() {
                write_value(&mut text, &step.option, values.get(row));
            }
        }
        ArcStr::from(text)
    };
    let originals = ColumnSlice::for_field(rows, &args.result);
    let value = |row: usize| {
        let original = originals.get_cloned(row);
        if mask.contains(row) {
            resolve_overwrite(args.overwrite, &original, text(row))
        } else {
            original
        }
    };
    let values = (0..rows.len()).map(value).collect();
    rows.set(&args.result, values);
}

/// Writes a value in the format that `option` selects, or unchanged if it cannot be converted.
fn write_value(out: &mut String, option: &str, value: &str) {
    let text = match option {
        "q" => return json::write_string(out, value),
        "lc" => return out.extend(value.chars().map(to_lower)),
        "uc" => return out.extend(value.chars().map(to_upper)),
        "urlencode" => Some(utf8_percent_encode(value, URL_ESCAPED).to_string().replace(' ', "+")),
        "hexencode" => Some(hex::encode_upper(value)),
        "hexdecode" => Some(hex_decode(value)),
        "urldecode" => Some(from_utf8_lossy(&Vec::from_iter(percent_decode_str(
            &value.replace('+', " "),
        )))),
        "base64encode" => Some(STANDARD.encode(value)),
        "base64decode" => STANDARD.decode(value).ok().map(|bytes| from_utf8_lossy(&bytes)),
        "time" => parse_unix_time(value).map(format_rfc3339),
        "duration" => parse_int(value).map(format_duration),
        "duration_seconds" => parse_duration(value).map(|ns| format_float(ns as f64 / 1e9)),
        "ipv4" => parse_uint(value).and_then(|n| u32::try_from(n).ok()).map(format_ipv4),
        "hexnumencode" => parse_uint(value).map(|n| format!("{n:016X}")),
        "hexnumdecode" => hex_number(value).map(|n| n.to_string()),
        _ => None,
    };
    out.push_str(text.as_deref().unwrap_or(value));
}

/// Converts a character to uppercase, unless the result would be several characters.
fn to_upper(c: char) -> char {
    single_char_or(c.to_uppercase(), c)
}

/// Converts a character to lowercase, unless the result would be several characters.
fn to_lower(c: char) -> char {
    single_char_or(c.to_lowercase(), c)
}

fn single_char_or(mut chars: impl Iterator<Item = char>, fallback: char) -> char {
    match (chars.next(), chars.next()) {
        (Some(c), None) => c,
        _ => fallback,
    }
}

/// Rows hold strings, so invalid UTF-8 becomes replacement characters.
fn from_utf8_lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Decodes pairs of hex digits. Invalid pairs are kept verbatim.
fn hex_decode(value: &str) -> String {
    let mut bytes = Vec::with_capacity(value.len() / 2);
    for pair in value.as_bytes().chunks(2) {
        let mut byte = [0];
        let is_valid = hex::decode_to_slice(pair, &mut byte).is_ok();
        bytes.extend_from_slice(if is_valid { &byte } else { pair });
    }
    from_utf8_lossy(&bytes)
}

fn hex_number(value: &str) -> Option<u64> {
    if value.is_empty() {
        return Some(0);
    }
    // `from_str_radix` would also accept a sign, and more than 16 digits if they start with zeros.
    let are_digits = value.len() <= 16 && value.bytes().all(|b| b.is_ascii_hexdigit());
    u64::from_str_radix(value, 16).ok().filter(|_| are_digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_convert_values() {
        for (option, value, expected) in [
            ("q", "a\"b", r#""a\"b""#),
            ("uc", "aßц", "AßЦ"),
            ("lc", "AЦ", "aц"),
            ("urlencode", "a b&ц~", "a+b%26%D1%86%7E"),
            ("urldecode", "a+b%20%d1%86%4%zz%", "a b ц%4%zz%"),
            ("hexencode", "aц", "61D186"),
            ("hexdecode", "61d186zz4", "aцzz4"),
            ("base64decode", "al", "al"),
            ("time", "1717328141", "2024-06-02T11:35:41Z"),
            ("time", "x", "x"),
            ("duration", "12345", "12µs345ns"),
            ("duration", "1.5", "1.5"),
            ("duration_seconds", "1m1.5s", "61.5"),
            ("ipv4", "16909060", "1.2.3.4"),
            ("ipv4", "4294967296", "4294967296"),
            ("hexnumencode", "1234", "00000000000004D2"),
            ("hexnumdecode", "4d2", "1234"),
            ("hexnumdecode", "xyz", "xyz"),
            ("unknown", "v", "v"),
        ] {
            let mut out = String::new();
            write_value(&mut out, option, value);
            assert_eq!(out, expected, "{option} {value}");
        }
    }
}
