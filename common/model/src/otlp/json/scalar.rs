//! Converts JSON scalars to protobuf fields. An ordinary field gets the nearest value that it can hold. An attribute
//! value keeps its content, and changes its type if necessary.

use crate::otlp::schema::{FieldSchema, OtlpFieldType, number};
use crate::otlp::write::MessageWriter;
use crate::value::write_double;
use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use std::fmt;

const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
const BASE64: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, ANY_PADDING);
const BASE64_URL: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, ANY_PADDING);

/// A JSON value that is neither an array nor an object.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum JsonScalar<'a> {
    Bool(bool),
    Int(i128),
    /// A number with a fraction or an exponent, or one that is too large for 64 bits.
    Float(f64),
    Text(&'a str),
}

impl fmt::Display for JsonScalar<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bool(value) => value.fmt(f),
            Self::Int(number) => number.fmt(f),
            Self::Float(number) => {
                let mut text = String::new();
                write_double(*number, &mut text);
                f.write_str(&text)
            }
            Self::Text(text) => f.write_str(text),
        }
    }
}

impl<'a> JsonScalar<'a> {
    /// Returns the value as a number, parsing it if it is a string.
    fn number(self) -> Option<Self> {
        let text = match self {
            Self::Text(text) => text.trim(),
            Self::Bool(_) => return None,
            number => return Some(number),
        };
        match (text.parse(), text.parse::<f64>()) {
            (Ok(number), _) => Some(Self::Int(number)),
            // "1e999" parses as infinity, which is not what it means.
            (_, Ok(number)) if number.is_infinite() && text.contains(|c: char| c.is_ascii_digit()) => None,
            (_, Ok(number)) => Some(Self::Float(number)),
            _ => None,
        }
    }

    /// Returns the integer part of a number. Strings are parsed exactly, because a double cannot represent current
    /// timestamps with nanosecond precision.
    fn integer_part(self) -> Option<i128> {
        if let Self::Text(text) = self
            && let Some((integer, fraction)) = text.trim().split_once('.')
            && fraction.bytes().all(|byte| byte.is_ascii_digit())
        {
            return integer.parse().ok();
        }
        match self.number()? {
            Self::Int(number) => Some(number),
            Self::Float(number) if number.is_finite() => Some(number as i128),
            _ => None,
        }
    }
}

/// A JSON scalar does not fit its field.
#[derive(Debug, thiserror::Error)]
pub(super) enum ScalarError {
    #[error("number {0} is out of range")]
    OutOfRange(String),
    #[error("expected {}, got {got}", expected(*.kind))]
    TypeMismatch { kind: OtlpFieldType, got: String },
}

/// Writes a field other than an attribute value. Empty strings, zero and false are omitted, as is usual in protobuf.
///
/// # Errors
/// Fails if the field cannot hold the value.
pub(super) fn write(out: &mut MessageWriter, field: &FieldSchema, scalar: JsonScalar<'_>) -> Result<(), ScalarError> {
    let integer = || scalar.integer_part().ok_or_else(|| type_mismatch(field.kind, scalar));
    let out_of_range = |_| ScalarError::OutOfRange(scalar.to_string());
    match (field.kind, scalar) {
        (OtlpFieldType::Text | OtlpFieldType::Texts, JsonScalar::Text(text)) => bytes(out, field, text.as_bytes()),
        (OtlpFieldType::Text | OtlpFieldType::Texts, other) => bytes(out, field, other.to_string().as_bytes()),
        (OtlpFieldType::HexId, JsonScalar::Text(text)) => {
            let id = hex::decode(text)
                .ok()
                .or_else(|| parse_lenient_id(text))
                .ok_or_else(|| type_mismatch(field.kind, scalar))?;
            bytes(out, field, &id);
        }
        (OtlpFieldType::Enum(names), JsonScalar::Text(text)) if let Some(number) = enum_number(names, text) => {
            varint(out, field, number as u64);
        }
        (OtlpFieldType::Enum(_), _) => {
            let number = i32::try_from(integer()?).map_err(out_of_range)?;
            varint(out, field, i64::from(number).cast_unsigned());
        }
        // Clamp counts that are too large, or negative because of a bug in the Java SDK.
        (OtlpFieldType::Uint32, _) => {
            let number = integer()?.clamp(0, u32::MAX.into());
            varint(out, field, u64::try_from(number).unwrap_or_default());
        }
        // Flags can be negative, because JavaScript's bitwise operators produce signed numbers.
        (OtlpFieldType::Fixed32, _) => match (integer()? & 0xffff_ffff) as u32 {
            0 => {}
            number => out.fixed32(field.number, number),
        },
        (OtlpFieldType::Fixed64, _) => match u64::try_from(integer()?).map_err(out_of_range)? {
            0 => {}
            number => out.fixed64(field.number, number),
        },
        _ => return Err(type_mismatch(field.kind, scalar)),
    }
    Ok(())
}

/// Writes the content of an `AnyValue` as the `declared` kind if possible, and otherwise as its actual JSON type.
pub(super) fn write_value(out: &mut MessageWriter, declared: OtlpFieldType, scalar: JsonScalar<'_>) {
    match (declared, scalar) {
        (OtlpFieldType::Text, JsonScalar::Text(text)) => out.bytes(number::STRING_VALUE, text.as_bytes()),
        (OtlpFieldType::Text, other) => out.bytes(number::STRING_VALUE, other.to_string().as_bytes()),
        (OtlpFieldType::Bool, JsonScalar::Int(number @ 0..=1)) => {
            out.varint(number::BOOL_VALUE, u64::from(number == 1))
        }
        (OtlpFieldType::Bool, JsonScalar::Text(text))
            if let Ok(value) = text.trim().to_ascii_lowercase().parse::<bool>() =>
        {
            out.varint(number::BOOL_VALUE, u64::from(value));
        }
        (OtlpFieldType::Int64 | OtlpFieldType::Double, JsonScalar::Text(_)) if let Some(number) = scalar.number() => {
            write_value(out, declared, number);
        }
        (OtlpFieldType::Int64, JsonScalar::Float(number)) if let Some(number) = as_int(number) => {
            out.varint(number::INT_VALUE, number.cast_unsigned());
        }
        (OtlpFieldType::Double, JsonScalar::Int(number)) => {
            out.fixed64(number::DOUBLE_VALUE, (number as f64).to_bits())
        }
        (OtlpFieldType::Base64, JsonScalar::Text(text)) if let Some(value) = base64(text) => {
            out.bytes(number::BYTES_VALUE, &value);
        }
        (_, JsonScalar::Text(text)) => out.bytes(number::STRING_VALUE, text.as_bytes()),
        (_, JsonScalar::Bool(value)) => out.varint(number::BOOL_VALUE, u64::from(value)),
        (_, JsonScalar::Int(number)) => match i64::try_from(number) {
            Ok(number) => out.varint(number::INT_VALUE, number.cast_unsigned()),
            Err(_) => out.fixed64(number::DOUBLE_VALUE, (number as f64).to_bits()),
        },
        (_, JsonScalar::Float(number)) => out.fixed64(number::DOUBLE_VALUE, number.to_bits()),
    }
}

fn bytes(out: &mut MessageWriter, field: &FieldSchema, value: &[u8]) {
    // An item of a repeated field is written even if it is empty.
    if !value.is_empty() || matches!(field.kind, OtlpFieldType::Texts) {
        out.bytes(field.number, value);
    }
}

fn varint(out: &mut MessageWriter, field: &FieldSchema, value: u64) {
    if value != 0 {
        out.varint(field.number, value);
    }
}

/// Describes the JSON value that a field of this kind expects.
pub(super) fn expected(kind: OtlpFieldType) -> &'static str {
    match kind {
        OtlpFieldType::Text => "a string",
        OtlpFieldType::HexId => "a string of hexadecimal digit pairs",
        OtlpFieldType::Base64 => "a base64 string",
        OtlpFieldType::Bool => "true or false",
        OtlpFieldType::Uint32 | OtlpFieldType::Int64 | OtlpFieldType::Fixed32 | OtlpFieldType::Fixed64 => "an integer",
        OtlpFieldType::Double => "a number",
        OtlpFieldType::Enum(_) => "an enum name or number",
        OtlpFieldType::Message(_) | OtlpFieldType::Flattened(_) => "an object",
        OtlpFieldType::Messages(_) => "an array of objects",
        OtlpFieldType::Texts => "an array of strings",
        OtlpFieldType::Skipped => "nothing",
    }
}

fn type_mismatch(kind: OtlpFieldType, got: JsonScalar<'_>) -> ScalarError {
    ScalarError::TypeMismatch {
        kind,
        got: describe(got),
    }
}

/// Formats a value for a message, truncating long strings.
pub(super) fn describe(scalar: JsonScalar<'_>) -> String {
    match scalar {
        JsonScalar::Text(text) => {
            let start: String = text.chars().take(80).collect();
            let dots = if start.len() < text.len() { "…" } else { "" };
            format!("{start:?}{dots}")
        }
        JsonScalar::Bool(value) => value.to_string(),
        number => format!("number {number}"),
    }
}

/// Returns the number of an enum name. The common prefix of the names may be omitted, as in `SERVER`.
fn enum_number(names: &[&str], text: &str) -> Option<usize> {
    let text = text.trim();
    let is_match = |name: &&str| {
        let last = name.rsplit('_').next().unwrap_or(name);
        name.eq_ignore_ascii_case(text) || last.eq_ignore_ascii_case(text)
    };
    names.iter().position(is_match)
}

/// Parses an id in a non-standard form: with surrounding whitespace, with dashes like a UUID, or in base64 as in the
/// protobuf JSON mapping.
fn parse_lenient_id(text: &str) -> Option<Vec<u8>> {
    let digits: String = text.trim().chars().filter(|c| *c != '-').collect();
    let from_base64 = || base64(text.trim()).filter(|id| matches!(id.len(), 8 | 16));
    hex::decode(&digits).ok().or_else(from_base64)
}

fn base64(text: &str) -> Option<Vec<u8>> {
    let engine = if text.contains(['-', '_']) {
        &BASE64_URL
    } else {
        &BASE64
    };
    engine.decode(text).ok()
}

/// Converts a double to an integer if that is lossless.
fn as_int(number: f64) -> Option<i64> {
    const TOO_LARGE: f64 = 9_223_372_036_854_775_808.0;
    (number.fract() == 0.0 && (-TOO_LARGE..TOO_LARGE).contains(&number)).then_some(number as i64)
}
