//! Converts the three encodings that senders use to one value tree: maps and arrays, JSON text, and attributes with
//! numbered keys.

use common_model::value::{AttrValue, Attribute};
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeMap;
use std::fmt;

/// Maximum nesting depth of numbered keys. No convention nests this deeply.
const MAX_KEY_DEPTH: usize = 12;

/// Parses JSON text, preserving the order of keys.
pub(super) fn parse_json(text: &str) -> Option<AttrValue> {
    serde_json::from_str::<JsonAttrValue>(text).ok().map(|json| json.0)
}

/// Parses as much as possible of truncated JSON, such as an attribute that hit a length limit.
pub(super) fn parse_truncated_json(text: &str) -> Option<AttrValue> {
    let (completed, last_comma) = close_open_json(text)?;
    parse_json(&completed).or_else(|| parse_json(&close_open_json(text.get(..last_comma?)?)?.0))
}

/// Closes all strings, arrays and objects that are open at the end of `text`. Also returns the position of the last
/// comma between values. `None` if no array or object is open.
fn close_open_json(text: &str) -> Option<(String, Option<usize>)> {
    let mut open = Vec::new();
    let mut comma = None;
    let mut is_in_string = false;
    let mut escape = None;
    let mut is_escaped = false;
    for (position, byte) in text.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => (is_escaped, escape) = (true, Some(position)),
            b'"' => (is_in_string, escape) = (!is_in_string, None),
            _ if is_in_string => {}
            b'[' => open.push(']'),
            b'{' => open.push('}'),
            b']' | b'}' => drop(open.pop()),
            b',' => comma = Some(position),
            _ => {}
        }
    }
    // An escape sequence near the end may be incomplete.
    let end = escape.filter(|position| position + r"\u0000".len() >= text.len());
    let mut closed = end.and_then(|end| text.get(..end)).unwrap_or(text).to_owned();
    closed.extend(is_in_string.then_some('"'));
    closed.extend(open.iter().rev());
    (!open.is_empty()).then_some((closed, comma))
}

/// Builds the list that attributes such as `prefix.0.role` and `prefix.1.tool_calls.0.id` describe.
pub(super) fn from_numbered_keys(attributes: &[Attribute], prefix: &str) -> Option<AttrValue> {
    let entries = attributes.iter().filter_map(|attribute| {
        let rest = attribute.key.strip_prefix(prefix)?.strip_prefix('.')?;
        let is_numbered = rest.starts_with(|first: char| first.is_ascii_digit());
        is_numbered.then_some((rest, &attribute.value))
    });
    let entries: Vec<_> = entries.collect();
    (!entries.is_empty()).then(|| build_nested(entries, MAX_KEY_DEPTH))
}

fn build_nested(entries: Vec<(&str, &AttrValue)>, levels: usize) -> AttrValue {
    if let Some((_, value)) = entries.iter().find(|(key, _)| key.is_empty() || levels == 0) {
        return (*value).clone();
    }
    // Sort numerically: as strings, 10 would come before 2.
    let mut groups: BTreeMap<(Option<u64>, &str), Vec<_>> = BTreeMap::new();
    for (key, value) in entries {
        let (first, rest) = key.split_once('.').unwrap_or((key, ""));
        groups
            .entry((first.parse().ok(), first))
            .or_default()
            .push((rest, value));
    }
    let is_list = groups.keys().all(|(number, _)| number.is_some());
    let values = groups
        .into_iter()
        .map(|((_, key), group)| (key, build_nested(group, levels - 1)));
    if is_list {
        AttrValue::Array(values.map(|(_, value)| value).collect())
    } else {
        AttrValue::Map(values.map(|(key, value)| Attribute::new(key, value)).collect())
    }
}

/// A JSON value that keeps its key order. `serde_json::Value` would sort the keys, and thus reorder tool arguments.
struct JsonAttrValue(AttrValue);

impl<'de> Deserialize<'de> for JsonAttrValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonAttrValueVisitor).map(Self)
    }
}

struct JsonAttrValueVisitor;

impl<'de> Visitor<'de> for JsonAttrValueVisitor {
    type Value = AttrValue;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<AttrValue, E> {
        Ok(AttrValue::Empty)
    }

    fn visit_bool<E>(self, value: bool) -> Result<AttrValue, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<AttrValue, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<AttrValue, E> {
        Ok(i64::try_from(value).map_or_else(|_| value.to_string().into(), AttrValue::Int))
    }

    fn visit_f64<E>(self, value: f64) -> Result<AttrValue, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<AttrValue, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<AttrValue, A::Error> {
        let mut values = Vec::new();
        while let Some(JsonAttrValue(value)) = items.next_element()? {
            values.push(value);
        }
        Ok(AttrValue::Array(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<AttrValue, A::Error> {
        let mut attributes = Vec::new();
        while let Some((key, JsonAttrValue(value))) = entries.next_entry::<String, JsonAttrValue>()? {
            attributes.push(Attribute::new(key, value));
        }
        Ok(AttrValue::Map(attributes))
    }
}
