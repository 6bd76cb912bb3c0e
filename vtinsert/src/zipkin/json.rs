//! Lenient parsing of the JSON that clients actually send: quoted numbers, non-string tags and unpaired surrogates. An
//! unreadable span does not affect the others.

use crate::otlp::validate::SpanRejectReason;
use crate::translate::{OtlpRequestBuilder, TranslateError, TranslatedRequest};
use common_model::otlp::json::{BYTE_ORDER_MARK, invalid_utf8_warning, repair_json};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;

/// Limits on the number of spans, and on the bytes of their JSON, that are deserialized at a time. A two-byte value can
/// take a hundred times as much in memory.
const MAX_CHUNK_SPANS: usize = 1000;
const MAX_CHUNK_BYTES: usize = 1 << 20;

/// Maximum number of JSON values per span, also to bound memory. Spans from real clients have a few hundred.
const MAX_VALUES_PER_SPAN: usize = 200_000;

/// Translates a JSON array of spans. `prescan` first sees all raw spans, then `add` is called with each chunk of
/// deserialized spans and the result of `prescan`.
///
/// # Errors
/// Fails if the input is not a JSON array.
pub(super) fn translate<T: DeserializeOwned, K>(
    bytes: &[u8],
    prescan: impl Fn(&[&RawValue]) -> K,
    add: impl Fn(&[T], &K, &mut OtlpRequestBuilder),
) -> Result<TranslatedRequest, TranslateError> {
    let bytes = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes);
    let (text, replacement_note) = match std::str::from_utf8(bytes) {
        Ok(text) => (Cow::Borrowed(text), None),
        Err(error) => (
            Cow::Owned(repair_json(bytes).ok_or(error)?),
            invalid_utf8_warning(bytes),
        ),
    };
    let mut result = parse_spans(&text, &prescan, &add);
    // Repairing copies the input, so it is attempted only after a failure.
    if !matches!(&result, Ok(request) if request.is_complete())
        && let Some(repaired) = repair_json(text.as_bytes())
    {
        result = self::parse_spans(&repaired, &prescan, &add).or(result);
    }
    let mut translated = result.map(OtlpRequestBuilder::finish)?;
    if let Some(replacement_note) = replacement_note {
        translated.skipped_fields.record(&replacement_note);
    }
    Ok(translated)
}

fn parse_spans<T: DeserializeOwned, K>(
    text: &str,
    prescan: impl Fn(&[&RawValue]) -> K,
    add: impl Fn(&[T], &K, &mut OtlpRequestBuilder),
) -> Result<OtlpRequestBuilder, TranslateError> {
    let mut request = OtlpRequestBuilder::for_body_len(text.len());
    if text.trim().is_empty() {
        // Accept an empty body, as Zipkin's own server does.
        return Ok(request);
    }
    let items: Vec<&RawValue> = serde_json::from_str(text)?;
    let prescanned = prescan(&items);
    let mut spans = Vec::<T>::new();
    let mut length = 0;
    for (index, item) in items.iter().enumerate() {
        if !is_within_value_limit(item) {
            request.reject_span(
                SpanRejectReason::Unreadable,
                &format_args!("span {index}: more than {MAX_VALUES_PER_SPAN} values"),
            );
            continue;
        }
        match serde_json::from_str(item.get()) {
            Ok(span) => spans.push(span),
            Err(error) => request.reject_span(SpanRejectReason::Unreadable, &format_args!("span {index}: {error}")),
        }
        length += item.get().len();
        if spans.len() >= MAX_CHUNK_SPANS || length >= MAX_CHUNK_BYTES {
            add(&spans, &prescanned, &mut request);
            spans.clear();
            length = 0;
        }
    }
    add(&spans, &prescanned, &mut request);
    Ok(request)
}

/// True if a span has few enough values to be deserialized.
pub(super) fn is_within_value_limit(span: &RawValue) -> bool {
    // Nearly all spans are short enough to skip the count.
    span.get().len() <= MAX_CHUNK_BYTES || count_values(span.get()) <= MAX_VALUES_PER_SPAN
}

/// Returns an upper bound on the number of values in a JSON string. Each value follows an opening bracket, brace or
/// comma.
fn count_values(text: &str) -> usize {
    let mut count = 0;
    let mut is_quoted = false;
    let mut is_escaped = false;
    for byte in text.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            b'[' | b'{' | b',' if !is_quoted => count += 1,
            _ => {}
        }
    }
    count
}

/// Deserializes a number, which may be quoted. Anything else yields zero.
pub(super) fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let value = Value::deserialize(deserializer)?;
    Ok(match &value {
        // The cast drops the fraction, and turns negative numbers into zero.
        Value::Number(number) => number.as_u64().or_else(|| Some(number.as_f64()? as u64)),
        Value::String(text) => text.trim().parse().ok(),
        _ => None,
    }
    .unwrap_or_default())
}

/// Deserializes a string. Any other value is converted to its JSON representation, and `null` to an empty string.
pub(super) fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Ok(value_to_string(Value::deserialize(deserializer)?))
}

/// Deserializes an object, converting its values to strings.
pub(super) fn texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<(String, String)>, D::Error> {
    let object = Option::<serde_json::Map<String, Value>>::deserialize(deserializer)?;
    let pairs = object.into_iter().flatten();
    Ok(pairs.map(|(key, value)| (key, value_to_string(value))).collect())
}

fn value_to_string(value: Value) -> String {
    match value {
        Value::String(text) => text,
        Value::Null => String::new(),
        other => other.to_string(),
    }
}
