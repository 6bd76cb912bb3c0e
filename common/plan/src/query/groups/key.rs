//! The typed values in group keys, and their byte encoding. Equal values have equal encodings, so an entire key can be
//! compared and hashed as one byte string.

use crate::query::{Column, LinkField, SpanField, attribute_text, displays_zero_values};
use common_model::ids::{SpanId, TraceId};
use common_model::value::AttrValue;
use std::borrow::Cow;
use std::fmt::Write as _;

/// One component of a group key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum GroupKeyValue<'k> {
    /// No value. Also used for span fields that have their unset default, such as kind 0 or an empty status message.
    Missing,
    Text(&'k str),
    Int(i64),
    Double(f64),
    Bool(bool),
    TraceId(TraceId),
    SpanId(SpanId),
    /// The string form of a bytes or array value.
    Formatted(&'k str),
}

/// The first byte of the encoding of each value type.
mod tag {
    pub(super) const MISSING: u8 = 0;
    pub(super) const TEXT: u8 = 1;
    pub(super) const INT: u8 = 2;
    pub(super) const DOUBLE: u8 = 3;
    pub(super) const FALSE: u8 = 4;
    pub(super) const TRUE: u8 = 5;
    pub(super) const TRACE_ID: u8 = 6;
    pub(super) const SPAN_ID: u8 = 7;
    pub(super) const FORMATTED: u8 = 8;
}

impl<'k> GroupKeyValue<'k> {
    /// Converts a value of a column. `buffer` holds the string if the value has to be formatted.
    pub fn from_value(column: &Column, value: &'k AttrValue, buffer: &'k mut String) -> Self {
        match value {
            AttrValue::Empty | AttrValue::Map(_) => Self::Missing,
            AttrValue::Str(value) => Self::from_text(column, value),
            AttrValue::Int(0) if !displays_zero_values(column) => Self::Missing,
            AttrValue::Int(int) => Self::Int(*int),
            AttrValue::Double(double) => Self::Double(*double),
            AttrValue::Bool(bool) => Self::Bool(*bool),
            AttrValue::Bytes(_) | AttrValue::Array(_) => {
                buffer.clear();
                buffer.push_str(&attribute_text(value));
                match buffer.as_str() {
                    "" => Self::Missing,
                    formatted => Self::Formatted(formatted),
                }
            }
        }
    }

    /// Converts a string value of a column. In id columns, it is parsed as a hexadecimal id.
    pub fn from_text(column: &Column, text: &'k str) -> Self {
        let id = match column {
            _ if text.is_empty() && !displays_zero_values(column) => Some(Self::Missing),
            Column::Field(SpanField::TraceId)
            | Column::Link {
                field: LinkField::TraceId,
                ..
            } => text.parse().ok().map(Self::TraceId),
            Column::Field(SpanField::SpanId | SpanField::ParentSpanId)
            | Column::Link {
                field: LinkField::SpanId,
                ..
            } => text.parse().ok().map(Self::SpanId),
            _ => None,
        };
        id.unwrap_or(Self::Text(text))
    }

    /// Appends the encoded value.
    #[inline]
    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            Self::Missing => out.push(tag::MISSING),
            Self::Text(text) => write_text(tag::TEXT, text, out),
            Self::Int(int) => write_fixed(tag::INT, int.to_le_bytes(), out),
            Self::Double(double) => {
                // NaN has many bit patterns, which must all form one group.
                let double = if double.is_nan() { f64::NAN } else { double };
                write_fixed(tag::DOUBLE, double.to_le_bytes(), out);
            }
            Self::Bool(bool) => out.push(if bool { tag::TRUE } else { tag::FALSE }),
            Self::TraceId(id) => write_fixed(tag::TRACE_ID, id.0, out),
            Self::SpanId(id) => write_fixed(tag::SPAN_ID, id.0, out),
            Self::Formatted(text) => write_text(tag::FORMATTED, text, out),
        }
    }

    /// Returns the encoding that [`Self::write`] appends.
    pub fn to_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        bytes
    }

    /// Decodes the first value and returns it with the remaining bytes. Returns `None` if the bytes do not start with a
    /// valid value.
    pub fn read(bytes: &'k [u8]) -> Option<(Self, &'k [u8])> {
        let (tag, rest) = bytes.split_first()?;
        Some(match *tag {
            tag::MISSING => (Self::Missing, rest),
            tag::TEXT => {
                let (text, rest) = read_text(rest)?;
                (Self::Text(text), rest)
            }
            tag::INT => {
                let (bytes, rest) = rest.split_first_chunk()?;
                (Self::Int(i64::from_le_bytes(*bytes)), rest)
            }
            tag::DOUBLE => {
                let (bytes, rest) = rest.split_first_chunk()?;
                (Self::Double(f64::from_le_bytes(*bytes)), rest)
            }
            tag::FALSE => (Self::Bool(false), rest),
            tag::TRUE => (Self::Bool(true), rest),
            tag::TRACE_ID => {
                let (bytes, rest) = rest.split_first_chunk()?;
                (Self::TraceId(TraceId(*bytes)), rest)
            }
            tag::SPAN_ID => {
                let (bytes, rest) = rest.split_first_chunk()?;
                (Self::SpanId(SpanId(*bytes)), rest)
            }
            tag::FORMATTED => {
                let (text, rest) = read_text(rest)?;
                (Self::Formatted(text), rest)
            }
            _ => return None,
        })
    }

    /// Decodes all values of a key.
    pub fn decode_key(mut bytes: &'k [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let (value, rest) = Self::read(bytes)?;
            bytes = rest;
            Some(value)
        })
    }

    /// Returns the string form, as [`attribute_text`] would. A missing value is the empty string.
    pub fn text(self) -> Cow<'k, str> {
        match self {
            Self::Missing => Cow::Borrowed(""),
            Self::Text("") => Cow::Borrowed(crate::query::EMPTY_TEXT),
            Self::Text(text) | Self::Formatted(text) => Cow::Borrowed(text),
            Self::Bool(bool) => Cow::Borrowed(if bool { "true" } else { "false" }),
            value => {
                let mut text = String::new();
                value.write_number(&mut text);
                Cow::Owned(text)
            }
        }
    }

    /// Appends the result of [`Self::text`] without allocating.
    pub fn write_text(self, out: &mut String) {
        match self {
            Self::Int(_) | Self::Double(_) | Self::TraceId(_) | Self::SpanId(_) => self.write_number(out),
            value => out.push_str(&value.text()),
        }
    }

    /// Formats numbers and ids. Writing to a `String` cannot fail.
    fn write_number(self, out: &mut String) {
        match self {
            Self::Int(int) => drop(write!(out, "{int}")),
            Self::Double(double) => common_model::value::write_double(double, out),
            Self::TraceId(id) => drop(write!(out, "{id}")),
            Self::SpanId(id) => drop(write!(out, "{id}")),
            _ => {}
        }
    }
}

#[inline]
fn write_fixed<const N: usize>(tag: u8, bytes: [u8; N], out: &mut Vec<u8>) {
    out.push(tag);
    out.extend_from_slice(&bytes);
}

/// Writes the tag, the length as a LEB128 varint, and the string.
fn write_text(tag: u8, text: &str, out: &mut Vec<u8>) {
    out.push(tag);
    let mut length = text.len();
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
    out.extend_from_slice(text.as_bytes());
}

fn read_text(mut bytes: &[u8]) -> Option<(&str, &[u8])> {
    let mut length = 0usize;
    for shift in (0..usize::BITS).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        bytes = rest;
        length |= usize::from(byte & 0x7f).checked_shl(shift)?;
        if byte & 0x80 == 0 {
            let (text, rest) = bytes.split_at_checked(length)?;
            return Some((std::str::from_utf8(text).ok()?, rest));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn values() -> impl Strategy<Value = AttrValue> {
        prop_oneof![
            Just(AttrValue::Empty),
            ".{0,3}|[a-z]{120,140}".prop_map(AttrValue::from),
            any::<i64>().prop_map(AttrValue::from),
            Just(AttrValue::Int(0)),
            any::<f64>().prop_map(AttrValue::from),
            any::<bool>().prop_map(AttrValue::from),
            proptest::collection::vec(any::<u8>(), 0..3).prop_map(|bytes| AttrValue::Bytes(bytes.into())),
            proptest::collection::vec(any::<i64>().prop_map(AttrValue::from), 0..3).prop_map(AttrValue::Array),
        ]
    }

    proptest! {
        #[test]
        fn values_round_trip_and_format_like_their_column(values in proptest::collection::vec(values(), 0..5)) {
            for column in [Column::span("k"), Column::Field(SpanField::StatusMessage), Column::Field(SpanField::Kind)] {
                let (mut bytes, mut text) = (Vec::new(), String::new());
                values.iter().for_each(|value| GroupKeyValue::from_value(&column, value, &mut text).write(&mut bytes));
                let mut rest = bytes.as_slice();
                for value in &values {
                    let (read, after) = GroupKeyValue::read(rest).unwrap();
                    rest = after;
                    prop_assert_eq!(read.text(), crate::query::field_text(&column, value));
                    let mut written = String::new();
                    read.write_text(&mut written);
                    prop_assert_eq!(read.text(), written);
                }
                prop_assert!(rest.is_empty());
            }
        }

        #[test]
        fn decoding_arbitrary_bytes_makes_progress_or_fails(bytes in proptest::collection::vec(any::<u8>(), 0..20)) {
            let mut rest = bytes.as_slice();
            while let Some((_, after)) = GroupKeyValue::read(rest) {
                prop_assert!(after.len() < rest.len());
                rest = after;
            }
        }
    }

    #[test]
    fn types_encode_differently_and_ids_are_binary() {
        let bytes = |column: &Column, value: AttrValue| {
            let mut bytes = Vec::new();
            GroupKeyValue::from_value(column, &value, &mut String::new()).write(&mut bytes);
            bytes
        };
        let attribute = Column::span("k");
        let different = [
            200i64.into(),
            AttrValue::from("200"),
            200.0.into(),
            "".into(),
            AttrValue::Empty,
        ];
        for (i, a) in different.iter().enumerate() {
            for b in &different[..i] {
                assert_ne!(
                    bytes(&attribute, a.clone()),
                    bytes(&attribute, b.clone()),
                    "{a:?} {b:?}"
                );
            }
        }
        let id = "00000000000000ab";
        assert_eq!(
            GroupKeyValue::from_text(&Column::Field(SpanField::SpanId), id).text(),
            id
        );
        assert_eq!(bytes(&Column::Field(SpanField::SpanId), id.into()).len(), 9);
    }
}
