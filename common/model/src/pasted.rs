//! Reads the trace and span ids that users paste into any API or command, in the forms in which logs, headers and
//! other tools show them. Ids in span data are parsed strictly, with `FromStr`.

use crate::ids::{SpanId, TraceId};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use std::fmt::Display;
use std::str::FromStr;

/// No supported form is longer. The limit bounds the work for invalid input.
const MAX_PASTED_BYTES: usize = 256;
const MAX_QUOTED_CHARS: usize = 80;
const TRACE_DIGITS: usize = 32;
const SPAN_DIGITS: usize = 16;

/// The headers whose name may precede their value.
const HEADER_NAMES: [&str; 7] = [
    "traceparent",
    "b3",
    "x-b3-traceid",
    "uber-trace-id",
    "x-amzn-trace-id",
    "x-cloud-trace-context",
    "sentry-trace",
];

/// Pasted text is not an id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected {}, got {got:?}", self.expected())]
pub struct PastedIdError {
    mistake: IdMistake,
    /// The number of digits of a complete id.
    digits: usize,
    got: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IdMistake {
    UnknownForm,
    TraceIdAsSpanId,
    Truncated,
}

impl PastedIdError {
    fn new(mistake: IdMistake, digits: usize, text: &str) -> Self {
        let got = text.chars().take(MAX_QUOTED_CHARS).collect();
        Self { mistake, digits, got }
    }

    /// Describes what the text should have been.
    pub fn expected(&self) -> String {
        let digits = self.digits;
        match self.mistake {
            IdMistake::UnknownForm => {
                format!("1 to {digits} hexadecimal digits, or one id with dashes, in base64 or in a traceparent")
            }
            IdMistake::TraceIdAsSpanId => format!("a span id with {digits} hexadecimal digits, not a trace id"),
            IdMistake::Truncated => {
                format!("a complete id with {digits} hexadecimal digits, including any leading zeros")
            }
        }
    }
}

/// A trace id or a span id.
pub trait PastedId: FromStr + Display {
    /// The number of hexadecimal digits of a complete id.
    const DIGITS: usize;

    /// Reads hexadecimal digits, which may be grouped as in a UUID, or base64, or the value of a propagation header.
    /// Leading zeros may be missing, because Tempo and Jaeger omit them.
    fn from_pasted(text: &str) -> Result<Self, PastedIdError> {
        let digits = extract_digits(text, Self::DIGITS).unwrap_or_default();
        let mistake = match digits.len() {
            TRACE_DIGITS => IdMistake::TraceIdAsSpanId,
            _ => IdMistake::UnknownForm,
        };
        digits
            .parse()
            .map_err(|_| PastedIdError::new(mistake, Self::DIGITS, text))
    }

    /// Like [`Self::from_pasted`], but rejects what seems to be the first part of an id. A lookup reports such an id as
    /// not found, whereas a filter would silently match nothing, or everything if it is negated.
    fn from_pasted_in_filter(text: &str) -> Result<Self, PastedIdError> {
        let id = Self::from_pasted(text)?;
        let digits = extract_digits(text, Self::DIGITS).unwrap_or_default();
        // Shorter ids come from examples. A random id of 64 or 128 bits has six leading zeros once in 16 million.
        if matches!(digits.len(), 6..=10 | 17..=26) && !digits.starts_with('0') {
            return Err(PastedIdError::new(IdMistake::Truncated, Self::DIGITS, text));
        }
        Ok(id)
    }

    /// True if `text` has the digits of neither 64 nor 128 bits. It then lacks either its leading zeros or its end.
    fn may_be_cut_off(text: &str) -> bool {
        extract_digits(text, Self::DIGITS).is_some_and(|digits| !matches!(digits.len(), SPAN_DIGITS | TRACE_DIGITS))
    }
}

impl PastedId for TraceId {
    const DIGITS: usize = TRACE_DIGITS;
}

impl PastedId for SpanId {
    const DIGITS: usize = SPAN_DIGITS;
}

/// Removes the whitespace, quotes and invisible characters that copying and scripts leave around a value.
pub fn trim_pasted(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || "\"'`“”‘’\u{200b}\u{feff}".contains(c))
}

/// Returns the hexadecimal digits of the id in `text`. `wanted_digits` chooses between the two ids of a header.
fn extract_digits(text: &str, wanted_digits: usize) -> Option<String> {
    let text = Some(trim_pasted(text)).filter(|text| text.len() <= MAX_PASTED_BYTES)?;
    // Jaeger's clients percent-encode their header.
    let lowercase = text.to_ascii_lowercase().replace("%3a", ":");
    let value = match lowercase.split_once([':', '=']) {
        // `b3` is also a hexadecimal number, but no header has a trace id that short.
        Some((name, value)) if HEADER_NAMES.contains(&trim_pasted(name)) => trim_pasted(value),
        _ => lowercase.as_str(),
    };
    let value = value.strip_prefix("0x").unwrap_or(value);
    if is_hex(value) {
        return Some(value.to_owned());
    }
    match split_header(value) {
        Some((trace, _)) if wanted_digits == TRACE_DIGITS => Some(trace),
        Some((trace, span)) => Some(span.unwrap_or(trace)),
        None => join_groups(value).or_else(|| decode_base64(text)),
    }
}

fn is_hex(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the digits of the trace id in the value of a propagation header, and those of the span id if it has one.
fn split_header(value: &str) -> Option<(String, Option<String>)> {
    // AWS X-Ray: `root=1-time-random;parent=span;sampled=1`, or only the root.
    let field = |name: &str| value.split(';').find_map(|field| field.trim().strip_prefix(name));
    // Google Cloud: `trace/span;o=1`, with a decimal span id.
    if let Some((trace, rest)) = value.split_once('/') {
        let span: u64 = rest.split(';').next()?.parse().ok()?;
        return (trace.len() == TRACE_DIGITS && is_hex(trace))
            .then(|| (trace.to_owned(), Some(format!("{span:016x}"))));
    }
    let separator = if value.contains(':') { ':' } else { '-' };
    let parts: Vec<&str> = field("root=").unwrap_or(value).split(separator).collect();
    if !parts.iter().copied().all(is_hex) {
        return None;
    }
    let lengths: Vec<usize> = parts.iter().map(|part| part.len()).collect();
    match (separator, parts.as_slice(), lengths.as_slice()) {
        ('-', ["1", time, random], [1, 8, 24]) => {
            let span = field("parent=").filter(|span| is_hex(span));
            Some((format!("{time}{random}"), span.map(str::to_owned)))
        }
        // W3C Trace Context, B3 and Jaeger.
        ('-', [_, trace, span, _], [2, 32, 16, 2])
        | ('-', [trace, span, ..], [16 | 32, 16] | [16 | 32, 16, 1] | [16 | 32, 16, 1, 16])
        | (':', [trace, span, _, _], [1..=32, 1..=16, 1..=16, 1..=2]) => {
            Some(((*trace).to_owned(), Some((*span).to_owned())))
        }
        _ => None,
    }
}

/// Joins the groups of a complete id. Groups are shorter than ids, so a list of two ids is not mistaken for one.
fn join_groups(value: &str) -> Option<String> {
    let groups: Vec<&str> = value.split(|c: char| c == '-' || c.is_whitespace()).collect();
    let digits = groups.concat();
    let is_complete = matches!(digits.len(), SPAN_DIGITS | TRACE_DIGITS) && is_hex(&digits);
    (is_complete && groups.iter().all(|group| group.len() < SPAN_DIGITS)).then_some(digits)
}

/// Decodes 8 or 16 bytes, in either alphabet and with or without padding.
fn decode_base64(text: &str) -> Option<String> {
    // Many words of eleven letters are valid base64.
    if text.bytes().all(|byte| byte.is_ascii_lowercase()) {
        return None;
    }
    // An unencoded `+` has become a space.
    let standard = text.trim_end_matches('=').replace(['-', ' '], "+").replace('_', "/");
    let bytes = STANDARD_NO_PAD.decode(standard).ok()?;
    matches!(bytes.len(), 8 | 16).then(|| hex::encode(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::engine::general_purpose::{STANDARD, URL_SAFE};
    use proptest::prelude::*;

    const TRACE: &str = "5b8efff798038103d269b633813fc60c";
    const SPAN: &str = "eee19b7ec3c1b174";

    proptest! {
        #[test]
        fn every_form_yields_the_same_ids(trace in any::<[u8; 16]>(), span in any::<[u8; 8]>()) {
            let (trace, span) = (TraceId(trace), SpanId(span));
            let t = trace.to_string();
            let x_ray = format!("1-{}-{}", &t[..8], &t[8..]);
            let headers = [
                format!("00-{t}-{span}-01"),
                format!("Traceparent: 00-{t}-{span}-00\r\n"),
                format!("\"traceparent\": \"00-{t}-{span}-01\""),
                format!("{t}-{span}"),
                format!("b3: {t}-{span}-d-{SPAN}"),
                format!("uber-trace-id: {t}:{span}:0:1"),
                format!("{t}%3A{span}%3A0%3A1"),
                format!("X-Amzn-Trace-Id: Root={x_ray};Parent={span};Sampled=1"),
                format!("{t}/{};o=1", u64::from_be_bytes(span.0)),
            ];
            for text in &headers {
                prop_assert_eq!(SpanId::from_pasted_in_filter(text), Ok(span), "{}", text);
            }
            let ids = [
                format!("\u{feff} '{}'\n", t.to_uppercase()),
                format!("0x{t}"),
                [&t[..8], &t[8..12], &t[12..16], &t[16..20], &t[20..]].join("-"),
                x_ray,
                STANDARD.encode(trace.0),
                URL_SAFE.encode(trace.0),
            ];
            for text in headers.iter().chain(&ids) {
                prop_assert_eq!(TraceId::from_pasted_in_filter(text), Ok(trace), "{}", text);
            }
        }
    }

    #[test]
    fn short_ids_are_padded_with_zeros() {
        for text in ["ff", "00000000000000FF", "AAAAAAAAAP8=", "AAAAAAAAAP8", "ff:1:0:1"] {
            assert_eq!(
                TraceId::from_pasted(text),
                Ok(TraceId(255_u128.to_be_bytes())),
                "{text}"
            );
        }
        assert_eq!(SpanId::from_pasted("AAAA AAAAAA="), SpanId::from_pasted("AAAA+AAAAAA="));
        assert!(SpanId::from_pasted("AAAA AAAAAA=").is_ok());
    }

    #[test]
    fn text_that_is_not_exactly_one_id_is_rejected() {
        for text in [
            "",
            "é",
            "0x",
            "nonexistens",
            "$trace_id",
            &format!("{TRACE}0"),
            &format!("{TRACE},{TRACE}"),
            &format!("{TRACE}-{TRACE}"),
            &format!("{SPAN} {SPAN}"),
            &format!("00-{TRACE}"),
        ] {
            assert!(TraceId::from_pasted(text).is_err(), "{text}");
        }
        assert_eq!(
            SpanId::from_pasted(TRACE).unwrap_err().mistake,
            IdMistake::TraceIdAsSpanId
        );
    }

    #[test]
    fn filters_reject_the_first_part_of_an_id() {
        for text in [&TRACE[..8], &TRACE[..20]] {
            assert!(TraceId::from_pasted_in_filter(text).is_err(), "{text}");
            let padded = TraceId::from_pasted_in_filter(&format!("{text:0>32}"));
            assert_eq!(padded, Ok(TraceId::from_pasted(text).unwrap()));
        }
    }
}
