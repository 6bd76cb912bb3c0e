//! `format`: builds a string from fields using a template.

use base64::engine::general_purpose::{GeneralPurpose, PAD};
use base64::{Engine, alphabet};
use common_plan::query::scalar::parse_unix_timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::PipeCondition;
use super::overwrite::resolve_overwrite;
use crate::ast::pipes;
use crate::exec::groups::ColumnSlice;
use crate::exec::{ArcStr, RowBlock, json};
use crate::value::{format_duration, format_float, format_ipv4, format_rfc3339, parse_duration, parse_int, parse_uint};

/// The characters that `urlencode` escapes. A space becomes `+` instead.
const URL_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b' ');

/// Standard Base64. As in Go, the unused bits of the last character may have any value.
const BASE64: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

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
        "base64encode" => Some(BASE64.encode(value)),
        "base64decode" => base64_decode(value),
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
    let mut upper = c.to_uppercase();
    if upper.len() == 1 { upper.next().unwrap_or(c) } else { c }
}

/// Converts a character to lowercase. Only `İ` has a second character, a combining dot, which is dropped.
fn to_lower(c: char) -> char {
    c.to_lowercase().next().unwrap_or(c)
}

/// Parses a Unix timestamp into nanoseconds. Its unit is the largest of seconds, milliseconds, microseconds and
/// nanoseconds that gives a representable time.
fn parse_unix_time(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let nanos = parse_unix_timestamp(digits)?;
    let has_smaller_unit = digits.parse::<f64>().is_ok_and(|number| number < 1e16);
    let nanos = match i64::try_from(nanos) {
        Err(_) if has_smaller_unit => i64::try_from(nanos / 1_000).ok()?,
        nanos => nanos.ok()?,
    };
    Some(if text.starts_with('-') { -nanos } else { nanos })
}

/// Decodes Base64 that may be wrapped into lines.
fn base64_decode(value: &str) -> Option<String> {
    let bytes = BASE64.decode(value.replace(['\r', '\n'], "")).ok()?;
    Some(from_utf8_lossy(&bytes))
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
            ("lc", "AЦİ", "aцi"),
            ("urlencode", "a b&ц~", "a+b%26%D1%86%7E"),
            ("urldecode", "a+b%20%d1%86%4%zz%", "a b ц%4%zz%"),
            ("hexencode", "aц", "61D186"),
            ("hexdecode", "61d186zz4", "aцzz4"),
            ("base64decode", "al", "al"),
            ("base64decode", "YR==\n", "a"),
            ("time", "1717328141", "2024-06-02T11:35:41Z"),
            ("time", "1717328141123.5", "2024-06-02T11:35:41.1235Z"),
            ("time", "1717328141123456", "2024-06-02T11:35:41.123456Z"),
            ("time", "1717328141123456789", "2024-06-02T11:35:41.123456789Z"),
            ("time", "-1.5", "1969-12-31T23:59:58.5Z"),
            ("time", "1.7e9", "2023-11-14T22:13:20Z"),
            ("time", "4294967295", "2106-02-07T06:28:15Z"),
            ("time", "9999999999", "1970-04-26T17:46:39.999Z"),
            ("time", "99999999999999999999", "99999999999999999999"),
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
