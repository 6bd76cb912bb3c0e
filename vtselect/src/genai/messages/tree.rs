//! One form for what senders write in three: as maps and arrays, as JSON text, and as attributes with numbered keys.

use common::value::{AttrValue, Attribute};
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeMap;
use std::fmt;

/// More than the keys of any dialect have.
const DEEPEST_KEY: usize = 12;

/// The value of a JSON text, with its keys in their order.
pub(super) fn parsed(text: &str) -> Option<AttrValue> {
    serde_json::from_str::<Json>(text).ok().map(|json| json.0)
}

/// As much as can be read of JSON whose end is missing, as it is behind a limit on the length of attributes.
pub(super) fn parsed_beginning(text: &str) -> Option<AttrValue> {
    let (whole, last_comma) = closed(text)?;
    parsed(&whole).or_else(|| parsed(&closed(text.get(..last_comma?)?)?.0))
}

/// The text with all closed that is open at its end, and the place of its last comma between values. Nothing where nothing is open.
fn closed(text: &str) -> Option<(String, Option<usize>)> {
    let (mut open, mut comma) = (Vec::new(), None);
    let (mut is_in_string, mut escape) = (false, None);
    let mut is_escaped = false;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => (is_escaped, escape) = (true, Some(at)),
            b'"' => (is_in_string, escape) = (!is_in_string, None),
            _ if is_in_string => {}
            b'[' => open.push(']'),
            b'{' => open.push('}'),
            b']' | b'}' => drop(open.pop()),
            b',' => comma = Some(at),
            _ => {}
        }
    }
    // An escape near the end may be half of one.
    let end = escape.filter(|at| at + r"\u0000".len() >= text.len());
    let mut closed = end.and_then(|end| text.get(..end)).unwrap_or(text).to_owned();
    closed.extend(is_in_string.then_some('"'));
    closed.extend(open.iter().rev());
    (!open.is_empty()).then_some((closed, comma))
}

/// The list that attributes such as `prefix.0.role` and `prefix.1.tool_calls.0.id` spell out.
pub(super) fn numbered(attributes: &[Attribute], prefix: &str) -> Option<AttrValue> {
    let below = attributes.iter().filter_map(|attribute| {
        let rest = attribute.key.strip_prefix(prefix)?.strip_prefix('.')?;
        let is_numbered = rest.starts_with(|first: char| first.is_ascii_digit());
        is_numbered.then_some((rest, &attribute.value))
    });
    let below: Vec<_> = below.collect();
    (!below.is_empty()).then(|| nested(below, DEEPEST_KEY))
}

fn nested(entries: Vec<(&str, &AttrValue)>, levels: usize) -> AttrValue {
    if let Some((_, value)) = entries.iter().find(|(key, _)| key.is_empty() || levels == 0) {
        return (*value).clone();
    }
    // By their numbers: as texts, 10 would come before 2.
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
        .map(|((_, key), group)| (key, nested(group, levels - 1)));
    match is_list {
        true => AttrValue::Array(values.map(|(_, value)| value).collect()),
        false => AttrValue::Map(values.map(|(key, value)| Attribute::new(key, value)).collect()),
    }
}

/// `serde_json::Value` would sort the keys, and so the arguments of tools.
struct Json(AttrValue);

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor).map(Self)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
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
        while let Some(Json(value)) = items.next_element()? {
            values.push(value);
        }
        Ok(AttrValue::Array(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<AttrValue, A::Error> {
        let mut attributes = Vec::new();
        while let Some((key, Json(value))) = entries.next_entry::<String, Json>()? {
            attributes.push(Attribute::new(key, value));
        }
        Ok(AttrValue::Map(attributes))
    }
}
