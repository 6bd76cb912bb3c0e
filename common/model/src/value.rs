//! Attribute values with their OTLP types (`opentelemetry.proto.common.v1.AnyValue`).

use crate::depth;
use crate::span::weight::WEIGHT_KEY;
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;
use std::sync::Arc;

/// An attribute value. Storage preserves its type: a value ingested as an int is returned as an int.
#[derive(Clone, Debug, PartialEq, Default, Serialize, Deserialize, derive_more::From)]
pub enum AttrValue {
    /// An `AnyValue` without a value.
    #[default]
    Empty,
    #[from(&str, String)]
    Str(Arc<str>),
    #[from]
    Bool(bool),
    #[from]
    Int(i64),
    #[from]
    Double(f64),
    Bytes(Arc<[u8]>),
    #[serde(deserialize_with = "depth::bounded")]
    Array(Vec<AttrValue>),
    #[serde(deserialize_with = "depth::bounded")]
    Map(Vec<Attribute>),
}

/// A key-value pair.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Attribute {
    pub key: Arc<str>,
    pub value: AttrValue,
}

impl Attribute {
    pub fn new(key: impl Into<Arc<str>>, value: impl Into<AttrValue>) -> Self {
        Self {
            key: key.into(),
            value: value.into(),
        }
    }

    /// Approximate memory use in bytes, excluding the key, which is shared.
    pub fn memory_bytes(&self) -> usize {
        16 + self.value.memory_bytes()
    }
}

/// Returns the value of `key` in `attributes`. If the key repeats, the first one wins.
pub fn find<'a>(attributes: &'a [Attribute], key: &str) -> Option<&'a AttrValue> {
    attributes.iter().find(|a| &*a.key == key).map(|a| &a.value)
}

/// Returns the value of `key` in `attributes`, and otherwise looks inside maps: `a.b` is either the attribute with that
/// name or the entry `b` of the map `a`. If several maps match, the one with the longest key wins.
pub fn find_path<'a>(attributes: &'a [Attribute], key: &str) -> Option<&'a AttrValue> {
    find(attributes, key).or_else(|| {
        map_keys(key).find_map(|(map, inner)| match find(attributes, map)? {
            AttrValue::Map(entries) => find_path(entries, inner),
            _ => None,
        })
    })
}

/// Returns all splits of a dotted key into a map key and a key within that map, longest map key first. A span's weight
/// is never looked up in a map, because a client could put one there.
pub fn map_keys(key: &str) -> impl Iterator<Item = (&str, &str)> {
    let key = if key == WEIGHT_KEY { "" } else { key };
    key.rmatch_indices('.')
        .filter_map(|(dot, _)| Some((key.get(..dot)?, key.get(dot + 1..)?)))
}

impl AttrValue {
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Str(s) => Some(s),
            _ => None,
        }
    }

    /// Equality for stored values: like `==`, but doubles are compared bitwise, so a NaN equals itself.
    pub fn bitwise_eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Double(a), Self::Double(b)) => a.to_bits() == b.to_bits(),
            (Self::Array(a), Self::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.bitwise_eq(b)),
            (Self::Map(a), Self::Map(b)) => {
                a.len() == b.len()
                    && a.iter()
                        .zip(b)
                        .all(|(a, b)| a.key == b.key && a.value.bitwise_eq(&b.value))
            }
            _ => self == other,
        }
    }

    /// Approximate memory use in bytes.
    pub fn memory_bytes(&self) -> usize {
        let heap_bytes = match self {
            Self::Str(text) => 16 + text.len(),
            Self::Bytes(bytes) => 16 + bytes.len(),
            Self::Array(values) => values.iter().map(Self::memory_bytes).sum(),
            Self::Map(entries) => entries.iter().map(Attribute::memory_bytes).sum(),
            Self::Bool(_) | Self::Int(_) | Self::Double(_) | Self::Empty => 0,
        };
        size_of::<Self>() + heap_bytes
    }

    /// Formats the value as a user would type it: strings unchanged, numbers in decimal, bytes in base64, and arrays
    /// and maps as JSON. Text search compares against this form.
    pub fn to_text(&self) -> String {
        let mut out = String::new();
        self.write_text(&mut out);
        out
    }

    /// Appends [`Self::to_text`] to `out`.
    pub fn write_text(&self, out: &mut String) {
        match self {
            Self::Empty => {}
            Self::Str(s) => out.push_str(s),
            Self::Bool(b) => out.push_str(if *b { "true" } else { "false" }),
            Self::Int(i) => {
                let _ = write!(out, "{i}");
            }
            Self::Double(d) => write_double(*d, out),
            Self::Bytes(b) => out.push_str(&encode_base64(b)),
            Self::Array(_) | Self::Map(_) => self.write_json(out),
        }
    }

    /// Appends the value as JSON, like [`Self::to_json`], but keeps the order of maps and formats doubles with
    /// [`write_js_double`].
    fn write_json(&self, out: &mut String) {
        match self {
            Self::Double(d) if d.is_finite() => write_js_double(*d, out),
            Self::Array(values) => write_list(('[', ']'), values, out, Self::write_json),
            Self::Map(entries) => write_list(('{', '}'), entries, out, |entry, out| {
                out.push_str(&serde_json::Value::from(&*entry.key).to_string());
                out.push(':');
                entry.value.write_json(out);
            }),
            value => out.push_str(&value.to_json().to_string()),
        }
    }

    /// Converts the value to JSON. Bytes become a base64 string, non-finite doubles (NaN, ±Inf) become strings, and
    /// integral doubles become integers.
    pub fn to_json(&self) -> serde_json::Value {
        use serde_json::Value as Json;
        match self {
            Self::Empty => Json::Null,
            Self::Str(s) => Json::String(s.to_string()),
            Self::Bool(b) => Json::Bool(*b),
            Self::Int(i) => Json::from(*i),
            Self::Double(d) if d.fract() == 0.0 && d.abs() < MAX_EXACT_INTEGER => Json::from(*d as i64),
            Self::Double(d) => match serde_json::Number::from_f64(*d) {
                Some(n) => Json::Number(n),
                None => {
                    let mut text = String::new();
                    write_double(*d, &mut text);
                    Json::String(text)
                }
            },
            Self::Bytes(b) => Json::String(encode_base64(b)),
            Self::Array(values) => Json::Array(values.iter().map(Self::to_json).collect()),
            Self::Map(entries) => {
                Json::Object(entries.iter().map(|a| (a.key.to_string(), a.value.to_json())).collect())
            }
        }
    }
}

/// Doubles represent all integers below this exactly.
const MAX_EXACT_INTEGER: f64 = (1u64 << 53) as f64;

/// Appends a JSON array or object.
fn write_list<T>((open, close): (char, char), items: &[T], out: &mut String, mut write: impl FnMut(&T, &mut String)) {
    out.push(open);
    for (i, item) in items.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        write(item, out);
    }
    out.push(close);
}

/// Appends a double in the shortest decimal form, with an exponent where JavaScript writes one: `72.5`, `1e+21`,
/// `1e-7`.
pub fn write_js_double(d: f64, out: &mut String) {
    let size = d.abs();
    if size == 0.0 || !size.is_finite() || (1e-6..1e21).contains(&size) {
        return write_double(d, out);
    }
    let text = format!("{d:e}");
    match text.split_once('e') {
        Some((digits, exponent)) if !exponent.starts_with('-') => {
            let _ = write!(out, "{digits}e+{exponent}");
        }
        _ => out.push_str(&text),
    }
}

/// Appends the shortest decimal form that round-trips: `72.5`, `3`, `NaN`, `+Inf`, `-Inf`.
pub fn write_double(d: f64, out: &mut String) {
    if d.is_nan() {
        out.push_str("NaN");
    } else if d.is_infinite() {
        out.push_str(if d > 0.0 { "+Inf" } else { "-Inf" });
    } else {
        let _ = write!(out, "{d}");
    }
}

fn encode_base64(bytes: &[u8]) -> String {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(entries: Vec<Attribute>) -> AttrValue {
        AttrValue::Map(entries)
    }

    #[test]
    fn dotted_keys_are_found_inside_maps() {
        let attributes = [
            Attribute::new("a.b", 1i64),
            Attribute::new("a", map(vec![Attribute::new("b", 2i64), Attribute::new("c.d", 3i64)])),
            Attribute::new("a", map(vec![Attribute::new("later", 4i64)])),
            Attribute::new(
                "a.c",
                map(vec![Attribute::new("d", 5i64), Attribute::new("e", map(vec![]))]),
            ),
        ];
        for (key, value) in [
            ("a.b", Some(AttrValue::Int(1))),
            ("a.c.d", Some(AttrValue::Int(5))),
            ("a.c.e", Some(map(vec![]))),
            ("a.later", None),
            ("a.b.c", None),
            ("b", None),
        ] {
            assert_eq!(find_path(&attributes, key), value.as_ref(), "{key}");
        }
    }
}
