//! Formats values for a model. Any string sent by an application may contain a prompt injection, so it is only written
//! through [`quoted`]. It can then neither escape its quotes nor start a line, and its length is limited.

use common_model::span::SpanKind;
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::query::scalar::format_rfc3339;
use std::fmt::Write as _;
use vtselect_findings::{Proportion, SpanOperation};
use vtselect_traceql::attribute::{AttributeName, TraceQlAttribute};
use vtselect_traceql::{kind_name, parse_attribute};

/// Maximum number of bytes shown of a name, and of a value that is listed among others.
pub(super) const MAX_NAME_BYTES: usize = 80;
pub(super) const MAX_VALUE_BYTES: usize = 160;
/// Longer strings are not put into the filter of a suggested call.
const MAX_FILTER_LITERAL_BYTES: usize = 300;

pub(super) const SECOND_NANOS: u64 = 1_000_000_000;

/// True for characters that break a line, change the text direction, or are read by a model but invisible to a human.
fn is_hidden(ch: char) -> bool {
    ch.is_control()
        || matches!(
            ch,
            '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{feff}' | '\u{e0000}'..='\u{e0fff}'
        )
        || matches!(ch, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
        || matches!(ch, '\u{fe00}'..='\u{fe0f}' | '\u{fff9}'..='\u{fffb}')
}

/// True if a character must be escaped. `</` and `<|` start the delimiters that clients use to mark the end of a tool
/// result.
fn needs_escape(ch: char, next: Option<&char>) -> bool {
    is_hidden(ch) || ch == '<' && matches!(next, Some('/' | '|'))
}

/// Quotes a prefix of `text` as a TraceQL literal with at most `max_bytes` between the quotes. Also returns the number
/// of characters in the prefix.
pub(super) fn quote_prefix(text: &str, max_bytes: usize) -> (String, usize) {
    let mut out = String::from('"');
    let mut char_count = 0;
    let mut chars = text.chars().peekable();
    while let Some(ch) = chars.next() {
        let before = out.len();
        match ch {
            '"' | '\\' => out.extend(['\\', ch]),
            '\n' => out.push_str("\\n"),
            '\t' => out.push_str("\\t"),
            _ if !needs_escape(ch, chars.peek()) => out.push(ch),
            '\0'..='\u{ffff}' => _ = write!(out, "\\u{:04x}", u32::from(ch)),
            _ => _ = write!(out, "\\U{:08x}", u32::from(ch)),
        }
        if out.len() > max_bytes + 1 {
            out.truncate(before);
            break;
        }
        char_count += 1;
    }
    out.push('"');
    (out, char_count)
}

/// Quotes a string. If it is truncated, a notice follows the closing quote.
pub(super) fn quoted(text: &str, max_bytes: usize) -> String {
    match (quote_prefix(text, max_bytes), text.chars().count()) {
        ((prefix, char_count), total_chars) if char_count < total_chars => {
            format!("{prefix}… (truncated, {total_chars} characters)")
        }
        ((whole, _), _) => whole,
    }
}

/// Replaces hidden characters and delimiters with JSON escapes.
pub(super) fn escape_hidden(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    while let Some(ch) = chars.next() {
        if !needs_escape(ch, chars.peek()) {
            out.push(ch);
            continue;
        }
        for unit in ch.encode_utf16(&mut [0; 2]) {
            _ = write!(out, "\\u{unit:04x}");
        }
    }
    out
}

/// Truncates a string without quoting it. It must not come from an application.
pub(super) fn truncate_trusted(text: &str, max_bytes: usize) -> String {
    let (prefix, rest) = text.split_at(text.floor_char_boundary(max_bytes));
    format!("{prefix}{}", if rest.is_empty() { "" } else { "…" })
}

pub(super) fn format_value(value: &AttrValue, max_bytes: usize) -> String {
    match value {
        AttrValue::Empty => "nil".to_owned(),
        AttrValue::Bool(_) | AttrValue::Int(_) | AttrValue::Double(_) => {
            truncate_trusted(&value.to_text(), MAX_NAME_BYTES)
        }
        AttrValue::Str(text) => quoted(text, max_bytes),
        _ => quoted(&value.to_text(), max_bytes),
    }
}

/// Formats an attribute name as in TraceQL. Keys also come from applications, so only single words are left unquoted.
pub(super) fn format_attribute(attribute: &TraceQlAttribute) -> String {
    let is_word_byte = |ch: u8| ch.is_ascii_alphanumeric() || b"._-".contains(&ch);
    match &attribute.name {
        AttributeName::Key(scope, key)
            if key.is_empty() || key.len() > MAX_NAME_BYTES || !key.bytes().all(is_word_byte) =>
        {
            let parent = if attribute.on_parent { "parent." } else { "" };
            format!("{parent}{}.{}", scope.name(), quoted(key, MAX_NAME_BYTES))
        }
        _ => attribute.to_string(),
    }
}

/// Formats the condition `attribute = value`. Returns `None` if TraceQL cannot express it exactly and briefly.
pub(super) fn equality_condition(attribute: &TraceQlAttribute, value: &AttrValue) -> Option<String> {
    let name = Some(format_attribute(attribute))
        .filter(|name| parse_attribute(name).is_ok_and(|parsed| parsed == *attribute))?;
    let literal = match value {
        AttrValue::Str(text) => {
            let (literal, char_count) = quote_prefix(text, MAX_FILTER_LITERAL_BYTES);
            (char_count == text.chars().count()).then_some(literal)?
        }
        AttrValue::Bool(_) | AttrValue::Int(_) => value.to_text(),
        _ => return None,
    };
    Some(format!("{name} = {literal}"))
}

pub(super) fn format_service_and_name(service: &str, name: &str) -> String {
    format!("{} {}", quoted(service, MAX_NAME_BYTES), quoted(name, MAX_NAME_BYTES))
}

pub(super) fn format_operation(operation: &SpanOperation) -> String {
    let label = match &operation.name {
        Some(name) => format_service_and_name(&operation.service, name),
        None => quoted(&operation.service, MAX_NAME_BYTES),
    };
    match operation.kind.name() {
        "" => label,
        kind => format!("{label} ({kind})"),
    }
}

/// Returns the TraceQL conditions that select the spans of an operation.
pub(super) fn operation_conditions(operation: &SpanOperation) -> Vec<String> {
    let name_conditions = [
        (Some(TraceQlAttribute::service()), Some(&operation.service)),
        (TraceQlAttribute::intrinsic("name"), operation.name.as_ref()),
    ];
    let name_conditions = name_conditions.into_iter().filter_map(|(attribute, text)| {
        // An empty name is treated as missing, so it cannot be matched by an empty string.
        let text = text.filter(|text| !text.is_empty())?;
        equality_condition(&attribute?, &AttrValue::Str(text.clone()))
    });
    let has_kind = operation.kind != SpanKind::UNSPECIFIED && !operation.kind.name().is_empty();
    let kind = has_kind.then(|| format!("kind = {}", kind_name(operation.kind)));
    name_conditions.chain(kind).collect()
}

/// Formats a number with three significant digits, or as an integer if it has more.
pub(super) fn format_number(number: f64) -> String {
    let magnitude = number.abs();
    if magnitude != 0.0 && !(1e-6..1e15).contains(&magnitude) {
        return format!("{number:.2e}");
    }
    let decimals = (2.0 - magnitude.log10().floor()).clamp(0.0, 8.0) as usize;
    let text = format!("{number:.decimals$}");
    match decimals {
        0 => text,
        _ => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
    }
}

/// Formats a duration in TraceQL syntax.
pub(super) fn format_duration(nanos: f64) -> String {
    // Each entry has the smallest duration that uses the unit, the unit's size in nanoseconds, and its suffix.
    const UNITS: [(f64, f64, &str); 5] = [
        (72e11, 36e11, "h"),
        (3e11, 6e10, "m"),
        (1e9, 1e9, "s"),
        (1e6, 1e6, "ms"),
        (1e3, 1e3, "us"),
    ];
    let unit = UNITS.into_iter().find(|(threshold, ..)| nanos.abs() >= *threshold);
    let (_, size, unit) = unit.unwrap_or((0.0, 1.0, "ns"));
    format!("{}{unit}", format_number(nanos / size))
}

/// Formats a fraction as a percentage. Values close to 0% or 100% are not rounded to these.
pub(super) fn format_percent(fraction: f64) -> String {
    match fraction * 100.0 {
        percent if percent > 0.0 && percent < 0.1 => "<0.1%".to_owned(),
        percent if percent > 99.0 && percent < 100.0 => ">99%".to_owned(),
        percent if percent > 0.0 && percent < 10.0 => format!("{percent:.1}%"),
        percent => format!("{percent:.0}%"),
    }
}

pub(super) fn format_share(share: Proportion) -> String {
    format!(
        "{} ({:.0} of {:.0})",
        format_percent(share.fraction()),
        share.hits,
        share.total
    )
}

/// Formats a count with its noun: `1 span`, `2 spans`.
pub(super) fn pluralize(count: impl TryInto<u64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Formats a time as RFC 3339 in UTC, truncated to seconds.
pub(super) fn format_time(time: UnixNanos) -> String {
    format_rfc3339(i64::try_from(time.0 / SECOND_NANOS * SECOND_NANOS).unwrap_or(i64::MAX))
}

/// Formats the start and end of a range, rounded outward to whole seconds.
pub(super) fn format_bounds(range: TimeRange) -> [String; 2] {
    [range.start, UnixNanos(range.end.0.saturating_add(SECOND_NANOS - 1))].map(format_time)
}

pub(super) fn format_period(range: TimeRange) -> String {
    let [start, end] = format_bounds(range);
    format!("from {start} to {end}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use vtselect_go_formats::quote::unquote_prefix;

    proptest! {
        #[test]
        fn quoted_string_cannot_escape_its_quotes_or_line(text in "(?s)([\"\\\\\n</|\u{e0041}\u{2028}]|.){0,60}", max_bytes in 0..90usize) {
            let (literal, taken) = quote_prefix(&text, max_bytes);
            prop_assert!(literal.len() <= max_bytes + 2);
            prop_assert_eq!(escape_hidden(&literal), literal.as_str());
            prop_assert_eq!(unquote_prefix(&literal), Some((text.chars().take(taken).collect(), literal.len())));
            let json = escape_hidden(&serde_json::to_string(&text).unwrap());
            prop_assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
        }
    }

    #[test]
    fn numbers_are_formatted_compactly() {
        let numbers = [0.0, 7.0, 0.012_34, 12.34, 100.0, 123_456.7, -2.5, 1e300].map(format_number);
        assert_eq!(
            numbers,
            ["0", "7", "0.0123", "12.3", "100", "123457", "-2.5", "1.00e300"]
        );
        let durations = [0.0, 1_500.0, 268_435_456.0, 9e10, 9e11].map(format_duration);
        assert_eq!(durations, ["0ns", "1.5us", "268ms", "90s", "15m"]);
        let parts = [0.0, 1e-6, 0.031, 0.5, 0.999, 1.0].map(format_percent);
        assert_eq!(parts, ["0%", "<0.1%", "3.1%", "50%", ">99%", "100%"]);
    }
}
