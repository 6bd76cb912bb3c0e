//! Single JSON values into protobuf fields. A field gets the nearest that it can hold; the value of an attribute keeps what
//! it says, and changes its type where it must.

use crate::otlp::schema::{Field, Kind, number};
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

/// A JSON value without others in it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Scalar<'a> {
    Bool(bool),
    Int(i128),
    /// Written with a fraction or an exponent, or too large for 64 bits
    Float(f64),
    Text(&'a str),
}

impl fmt::Display for Scalar<'_> {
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

impl<'a> Scalar<'a> {
    /// A number, also one that is written as a text.
    fn number(self) -> Option<Self> {
        let text = match self {
            Self::Text(text) => text.trim(),
            Self::Bool(_) => return None,
            number => return Some(number),
        };
        match (text.parse(), text.parse::<f64>()) {
            (Ok(number), _) => Some(Self::Int(number)),
            // "1e999" is read as infinity, which it does not say.
            (_, Ok(number)) if number.is_infinite() && text.contains(|c: char| c.is_ascii_digit()) => None,
            (_, Ok(number)) => Some(Self::Float(number)),
            _ => None,
        }
    }

    /// The whole part of a number. Of a text it is exact: a double cannot tell one nanosecond of these years from the next.
    fn whole(self) -> Option<i128> {
        if let Self::Text(text) = self
            && let Some((whole, fraction)) = text.trim().split_once('.')
            && fraction.bytes().all(|byte| byte.is_ascii_digit())
        {
            return whole.parse().ok();
        }
        match self.number()? {
            Self::Int(number) => Some(number),
            Self::Float(number) if number.is_finite() => Some(number as i128),
            _ => None,
        }
    }
}

/// Writes a field that is no value of an attribute. Empty texts, zero and false are left out, as protobuf does.
///
/// # Errors
/// What was expected instead.
pub(super) fn write(out: &mut MessageWriter, field: &Field, scalar: Scalar<'_>) -> Result<(), String> {
    let whole = || scalar.whole().ok_or_else(|| unlike(field.kind, scalar));
    let out_of_range = |_| format!("number {scalar} is out of range");
    match (field.kind, scalar) {
        (Kind::Text | Kind::Texts, Scalar::Text(text)) => bytes(out, field, text.as_bytes()),
        (Kind::Text | Kind::Texts, other) => bytes(out, field, other.to_string().as_bytes()),
        (Kind::HexId, Scalar::Text(text)) => {
            let id = hex(text)
                .or_else(|| odd_id(text))
                .ok_or_else(|| unlike(field.kind, scalar))?;
            bytes(out, field, &id);
        }
        (Kind::Enum(names), Scalar::Text(text)) if let Some(number) = position(names, text) => {
            varint(out, field, number as u64);
        }
        (Kind::Enum(_), _) => {
            let number = i32::try_from(whole()?).map_err(out_of_range)?;
            varint(out, field, i64::from(number).cast_unsigned());
        }
        // Counts that are too large or, by a bug of Java's SDK, below zero.
        (Kind::Uint32, _) => {
            let number = whole()?.clamp(0, u32::MAX.into());
            varint(out, field, u64::try_from(number).unwrap_or_default());
        }
        // Flags: JavaScript's operators on bits make negative numbers of them.
        (Kind::Fixed32, _) => match (whole()? & 0xffff_ffff) as u32 {
            0 => {}
            number => out.fixed32(field.number, number),
        },
        (Kind::Fixed64, _) => match u64::try_from(whole()?).map_err(out_of_range)? {
            0 => {}
            number => out.fixed64(field.number, number),
        },
        _ => return Err(unlike(field.kind, scalar)),
    }
    Ok(())
}

/// Writes the content of an `AnyValue` that is declared to be of a kind: as that where it can be, else as what it is.
pub(super) fn write_value(out: &mut MessageWriter, declared: Kind, scalar: Scalar<'_>) {
    match (declared, scalar) {
        (Kind::Text, Scalar::Text(text)) => out.bytes(number::STRING_VALUE, text.as_bytes()),
        (Kind::Text, other) => out.bytes(number::STRING_VALUE, other.to_string().as_bytes()),
        (Kind::Bool, Scalar::Int(number @ 0..=1)) => out.varint(number::BOOL_VALUE, u64::from(number == 1)),
        (Kind::Bool, Scalar::Text(text)) if let Ok(value) = text.trim().to_ascii_lowercase().parse::<bool>() => {
            out.varint(number::BOOL_VALUE, u64::from(value));
        }
        (Kind::Int64 | Kind::Double, Scalar::Text(_)) if let Some(number) = scalar.number() => {
            write_value(out, declared, number);
        }
        (Kind::Int64, Scalar::Float(number)) if let Some(number) = as_int(number) => {
            out.varint(number::INT_VALUE, number.cast_unsigned());
        }
        (Kind::Double, Scalar::Int(number)) => out.fixed64(number::DOUBLE_VALUE, (number as f64).to_bits()),
        (Kind::Base64, Scalar::Text(text)) if let Some(value) = base64(text) => {
            out.bytes(number::BYTES_VALUE, &value);
        }
        (_, Scalar::Text(text)) => out.bytes(number::STRING_VALUE, text.as_bytes()),
        (_, Scalar::Bool(value)) => out.varint(number::BOOL_VALUE, u64::from(value)),
        (_, Scalar::Int(number)) => match i64::try_from(number) {
            Ok(number) => out.varint(number::INT_VALUE, number.cast_unsigned()),
            Err(_) => out.fixed64(number::DOUBLE_VALUE, (number as f64).to_bits()),
        },
        (_, Scalar::Float(number)) => out.fixed64(number::DOUBLE_VALUE, number.to_bits()),
    }
}

fn bytes(out: &mut MessageWriter, field: &Field, value: &[u8]) {
    // An item of a list is there also when it is empty.
    if !value.is_empty() || matches!(field.kind, Kind::Texts) {
        out.bytes(field.number, value);
    }
}

fn varint(out: &mut MessageWriter, field: &Field, value: u64) {
    if value != 0 {
        out.varint(field.number, value);
    }
}

/// What JSON says for a field of this kind.
pub(super) fn expected(kind: Kind) -> &'static str {
    match kind {
        Kind::Text => "a string",
        Kind::HexId => "a string of hexadecimal digit pairs",
        Kind::Base64 => "a base64 string",
        Kind::Bool => "true or false",
        Kind::Uint32 | Kind::Int64 | Kind::Fixed32 | Kind::Fixed64 => "an integer",
        Kind::Double => "a number",
        Kind::Enum(_) => "an enum name or number",
        Kind::Message(_) | Kind::Same(_) => "an object",
        Kind::Messages(_) => "an array of objects",
        Kind::Texts => "an array of strings",
        Kind::Skipped => "nothing",
    }
}

fn unlike(kind: Kind, got: Scalar<'_>) -> String {
    format!("expected {}, got {}", expected(kind), shown(got))
}

/// A value for people, long texts shortened.
pub(super) fn shown(scalar: Scalar<'_>) -> String {
    match scalar {
        Scalar::Text(text) => {
            let start: String = text.chars().take(80).collect();
            let dots = if start.len() < text.len() { "…" } else { "" };
            format!("{start:?}{dots}")
        }
        Scalar::Bool(value) => value.to_string(),
        number => format!("number {number}"),
    }
}

/// The number of a name in an enumeration, also without the words that all of its names begin with: `SERVER`.
fn position(names: &[&str], text: &str) -> Option<usize> {
    let text = text.trim();
    let is_this = |name: &&str| {
        let last = name.rsplit('_').next().unwrap_or(name);
        name.eq_ignore_ascii_case(text) || last.eq_ignore_ascii_case(text)
    };
    names.iter().position(is_this)
}

fn hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    text.as_bytes()
        .chunks(2)
        .map(|pair| match pair {
            [high, low] => u8::try_from(digit(high)? << 4 | digit(low)?).ok(),
            _ => None,
        })
        .collect()
}

/// Ids as others write them: between blanks, with dashes as a UUID, or in base64, which is protobuf's own way for JSON.
fn odd_id(text: &str) -> Option<Vec<u8>> {
    let digits: String = text.trim().chars().filter(|c| *c != '-').collect();
    hex(&digits).or_else(|| base64(text.trim()).filter(|id| matches!(id.len(), 8 | 16)))
}

fn base64(text: &str) -> Option<Vec<u8>> {
    let engine = if text.contains(['-', '_']) {
        &BASE64_URL
    } else {
        &BASE64
    };
    engine.decode(text).ok()
}

/// The integer that a double is.
fn as_int(number: f64) -> Option<i64> {
    const TOO_LARGE: f64 = 9_223_372_036_854_775_808.0;
    (number.fract() == 0.0 && (-TOO_LARGE..TOO_LARGE).contains(&number)).then_some(number as i64)
}
