//! OTLP/JSON (opentelemetry.io/docs/specs/otlp, "JSON Protobuf Encoding") into OTLP protobuf, field by field as the
//! text is read: memory stays within about the size of the text, whatever it says.
//!
//! Senders write JSON in many ways, and a request that is refused loses all of its spans. So whatever can be understood is
//! taken: ids in hexadecimal or base64, numbers as texts and the other way round, enumerations as names or numbers, names of
//! fields in any case, texts that are not valid Unicode. What cannot is left out and named, the rest is taken. It judges form,
//! not content: what a span may hold is for whoever takes it in.

mod convert;
mod mend;
mod odd;
mod scalar;
#[cfg(test)]
mod tests;

use super::mend_texts;
use super::schema::{LOGS_REQUEST, Message, REQUEST};
use crate::text::decode;
use convert::Converter;
use std::fmt;

/// A text that is no `ExportTraceServiceRequest`: where and why.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct JsonError(String);

/// A request that was read from JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Converted {
    /// In protobuf
    pub otlp: Vec<u8>,
    pub left_out: LeftOut,
}

/// What a request says and nobody understands: unknown fields, and values that their fields cannot hold.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LeftOut {
    /// The first ones, each with its path
    examples: Vec<String>,
    more: u64,
}

/// The number of examples that are named.
const EXAMPLES: usize = 3;

/// Some programs write it before texts in UTF-8.
pub const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

impl LeftOut {
    pub fn is_empty(&self) -> bool {
        self.examples.is_empty()
    }

    /// Counts one more. The first ones are named.
    pub fn note(&mut self, text: &str) {
        self.add(self.has_room().then(|| text.to_owned()));
    }

    /// Changes what is said of the first ones.
    pub fn rewrite(&mut self, change: impl Fn(&str) -> String) {
        for example in &mut self.examples {
            *example = change(example);
        }
    }

    fn has_room(&self) -> bool {
        self.examples.len() < EXAMPLES
    }

    /// Counts one more, which is named if it has a text.
    fn add(&mut self, text: Option<String>) {
        match text {
            Some(text) => self.examples.push(text),
            None => self.more += 1,
        }
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.examples.join("; "))?;
        match self.more {
            0 => Ok(()),
            more => write!(f, "; and {more} more"),
        }
    }
}

/// Reads an `ExportTraceServiceRequest` in JSON.
///
/// A value nested deeper than [`crate::otlp::view::MAX_VALUE_DEPTH`] levels is cut one level below: validation
/// refuses its span then, and only that.
///
/// # Errors
/// The text is not JSON; the message names the place.
pub fn to_protobuf(json: &[u8]) -> Result<Converted, JsonError> {
    to_protobuf_within(json, |_| true)
}

/// As [`to_protobuf`]. A text that is to be mended is refused unless `has_room` for so many bytes more.
///
/// # Errors
/// The same.
pub fn to_protobuf_within(json: &[u8], has_room: impl FnOnce(usize) -> bool) -> Result<Converted, JsonError> {
    convert(&REQUEST, json, has_room)
}

/// The same of an `ExportLogsServiceRequest`, without the severity and the flags of its records.
///
/// # Errors
/// The same.
pub fn logs_to_protobuf_within(json: &[u8], has_room: impl FnOnce(usize) -> bool) -> Result<Converted, JsonError> {
    convert(&LOGS_REQUEST, json, has_room)
}

fn convert(
    request: &'static Message,
    json: &[u8],
    has_room: impl FnOnce(usize) -> bool,
) -> Result<Converted, JsonError> {
    let json = json.strip_prefix(BYTE_ORDER_MARK).unwrap_or(json);
    let read = match std::str::from_utf8(json) {
        Ok(text) => self::read(request, text),
        Err(error) => Err(JsonError(format!(
            "string is not valid UTF-8 at byte {}",
            error.valid_up_to()
        ))),
    };
    read.or_else(|error| {
        // Mending looks at each character once more, and copies the text: so it has to wait for a failure.
        let mended = has_room(2 * mend_texts::most(json)).then(|| mend::text(json)).flatten();
        let mut converted = self::read(request, &mended.ok_or(error)?)?;
        if let Some(replaced) = replaced(json) {
            converted.left_out.note(&replaced);
        }
        Ok(converted)
    })
}

/// What is said of letters that nobody can read: nothing in the text says which code page it is in. `None` if there are none.
pub fn replaced(json: &[u8]) -> Option<String> {
    let error = std::str::from_utf8(json).err().filter(|_| decode(json).is_err())?;
    let at = error.valid_up_to();
    Some(format!(
        "invalid UTF-8 characters, the first at byte {at}: JSON must be encoded in UTF-8"
    ))
}

/// A text that is almost JSON, in its form; `None` if nothing is to be mended.
pub fn mended(json: &[u8]) -> Option<String> {
    mend::text(json)
}

fn read(request: &'static Message, text: &str) -> Result<Converted, JsonError> {
    let (otlp, left_out) = Converter::new(text.len() / 2).convert(request, text)?;
    Ok(Converted { otlp, left_out })
}
