//! Streaming conversion of OTLP/JSON (opentelemetry.io/docs/specs/otlp, "JSON Protobuf Encoding") to OTLP protobuf.
//! Memory use stays at about the size of the input, regardless of its content.
//!
//! Senders write JSON in many variants, and a rejected request loses all of its spans, so the parser is lenient. It
//! accepts hexadecimal or base64 ids, numbers as strings and vice versa, enums by name or number, field names in any
//! case, and strings that are not valid Unicode. Anything else is skipped and reported, and the rest of the request is
//! accepted. Only the syntax is checked here; the receiver validates the content of spans.

mod convert;
mod js_values;
mod repair;
mod scalar;
#[cfg(test)]
mod tests;

use super::schema::{LOGS_REQUEST, MessageSchema, REQUEST};
use super::{IgnoredFields, utf8_repair};
use convert::OtlpJsonConverter;
use std::fmt;

pub use repair::{decode_utf16, repair_json};

/// The input is not an `ExportTraceServiceRequest`. The message has the position and the reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct OtlpJsonError(String);

/// A request that was converted from JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConvertedRequest {
    /// The request in protobuf.
    pub otlp: Vec<u8>,
    pub skipped: SkippedFields,
    /// Only [`file_to_protobuf`] fills this.
    pub ignored: IgnoredFields,
}

/// How unknown fields are reported.
#[derive(Clone, Copy)]
enum UnknownFieldReport {
    /// In [`ConvertedRequest::skipped`], which costs nothing after the first few.
    Examples,
    /// In [`ConvertedRequest::ignored`].
    Complete,
}

/// The parts of a request that were skipped: unknown fields, and values that are invalid for their field.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SkippedFields {
    /// Descriptions of the first few, each with its path.
    examples: Vec<String>,
    /// Number of further skipped parts.
    more: u64,
}

/// Maximum number of skipped parts that are described individually.
const MAX_EXAMPLES: usize = 3;

/// Some tools write this at the start of UTF-8 text.
pub const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

impl SkippedFields {
    pub fn is_empty(&self) -> bool {
        self.examples.is_empty()
    }

    /// Records a skipped part. Only the first few descriptions are kept.
    pub fn record(&mut self, description: &str) {
        self.add(self.needs_example().then(|| description.to_owned()));
    }

    /// Applies `change` to each recorded description.
    pub fn rewrite(&mut self, change: impl Fn(&str) -> String) {
        for example in &mut self.examples {
            *example = change(example);
        }
    }

    fn needs_example(&self) -> bool {
        self.examples.len() < MAX_EXAMPLES
    }

    /// Records a skipped part as an example if it has a description, and otherwise only counts it.
    fn add(&mut self, description: Option<String>) {
        match description {
            Some(description) => self.examples.push(description),
            None => self.more += 1,
        }
    }
}

impl fmt::Display for SkippedFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.examples.join("; "))?;
        match self.more {
            0 => Ok(()),
            more => write!(f, "; and {more} more"),
        }
    }
}

/// Converts an `ExportTraceServiceRequest` from JSON to protobuf.
///
/// A value nested deeper than [`crate::otlp::view::MAX_VALUE_DEPTH`] is truncated one level below that limit, so that
/// validation rejects only the span that contains it.
///
/// # Errors
/// Fails if the input is not JSON. The message includes the position.
pub fn to_protobuf(json: &[u8]) -> Result<ConvertedRequest, OtlpJsonError> {
    to_protobuf_within(json, |_| true)
}

/// Like [`to_protobuf`], but input that needs repair is rejected unless `try_reserve` grants the additional bytes.
///
/// # Errors
/// Fails if the input is not JSON.
pub fn to_protobuf_within(
    json: &[u8],
    try_reserve: impl FnOnce(usize) -> bool,
) -> Result<ConvertedRequest, OtlpJsonError> {
    convert(&REQUEST, json, UnknownFieldReport::Examples, try_reserve)
}

/// Like [`to_protobuf`], but lists all unknown fields, apart from the invalid values.
///
/// # Errors
/// Fails if the input is not JSON.
pub fn file_to_protobuf(json: &[u8]) -> Result<ConvertedRequest, OtlpJsonError> {
    convert(&REQUEST, json, UnknownFieldReport::Complete, |_| true)
}

/// Like `to_protobuf_within`, for an `ExportLogsServiceRequest`. The severity and flags of log records are dropped.
///
/// # Errors
/// Fails if the input is not JSON.
pub fn logs_to_protobuf_within(
    json: &[u8],
    try_reserve: impl FnOnce(usize) -> bool,
) -> Result<ConvertedRequest, OtlpJsonError> {
    convert(&LOGS_REQUEST, json, UnknownFieldReport::Examples, try_reserve)
}

fn convert(
    request: &'static MessageSchema,
    json: &[u8],
    report: UnknownFieldReport,
    try_reserve: impl FnOnce(usize) -> bool,
) -> Result<ConvertedRequest, OtlpJsonError> {
    let json = json.strip_prefix(BYTE_ORDER_MARK).unwrap_or(json);
    let read = |text: &str| OtlpJsonConverter::new(text.len() / 2, report).convert(request, text);
    let result = match std::str::from_utf8(json) {
        Ok(text) => read(text),
        Err(error) => Err(OtlpJsonError(format!(
            "string is not valid UTF-8 at byte {}",
            error.valid_up_to()
        ))),
    };
    result.or_else(|error| {
        // Repairing scans and copies the whole input, so it is only attempted after parsing has failed.
        let repaired = try_reserve(2 * utf8_repair::max_repaired_len(json))
            .then(|| repair_json(json))
            .flatten();
        let mut converted = read(&repaired.ok_or(error)?)?;
        if let Some(warning) = invalid_utf8_warning(json) {
            converted.skipped.record(&warning);
        }
        Ok(converted)
    })
}

/// Returns a warning if the input has bytes that cannot be decoded, because nothing in it identifies its code page.
/// Otherwise returns `None`.
pub fn invalid_utf8_warning(json: &[u8]) -> Option<String> {
    let error = std::str::from_utf8(json)
        .err()
        .filter(|_| decode_utf16(json).is_none())?;
    let offset = error.valid_up_to();
    Some(format!(
        "invalid UTF-8 characters, the first at byte {offset}: JSON must be encoded in UTF-8"
    ))
}
