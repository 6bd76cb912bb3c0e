//! Parses values that JSON cannot represent, in the form that JavaScript's `JSON.stringify` writes them: byte arrays
//! and 64-bit integers become objects.

use serde::de::{IgnoredAny, MapAccess, SeqAccess};
use serde_json::value::RawValue;
use std::borrow::Cow;

/// Parses a `Uint8Array` (`{"0":1,"1":2}`) or a Node.js `Buffer` (`{"type":"Buffer","data":[1,2]}`). Returns `None` for
/// other objects.
pub(super) fn bytes<'de, A: MapAccess<'de>>(mut map: A) -> Result<Option<Vec<u8>>, A::Error> {
    let mut bytes = Some(Vec::new());
    while let Some((key, item)) = map.next_entry::<Cow<'_, str>, &RawValue>()? {
        match &*key {
            "type" => {}
            "data" => bytes = serde_json::from_str(item.get()).ok(),
            index if index.parse::<usize>().is_ok() => push(&mut bytes, item),
            _ => bytes = None,
        }
    }
    Ok(bytes)
}

/// Parses an array of numbers as bytes. Returns `None` for other arrays.
pub(super) fn byte_array<'de, A: SeqAccess<'de>>(mut seq: A) -> Result<Option<Vec<u8>>, A::Error> {
    let mut bytes = Some(Vec::new());
    while let Some(item) = seq.next_element::<&RawValue>()? {
        push(&mut bytes, item);
    }
    Ok(bytes)
}

fn push(bytes: &mut Option<Vec<u8>>, item: &RawValue) {
    match (item.get().parse(), &mut *bytes) {
        (Ok(byte), Some(parsed)) => parsed.push(byte),
        _ => *bytes = None,
    }
}

/// Parses a 64-bit integer given as two 32-bit halves, `{"low":-1013133952,"high":395276536}`. Returns `None` for other
/// objects.
pub(super) fn integer<'de, A: MapAccess<'de>>(mut map: A) -> Result<Option<u64>, A::Error> {
    let mut low = None;
    let mut high = None;
    while let Some((key, item)) = map.next_entry::<Cow<'_, str>, &RawValue>()? {
        let half = || {
            item.get()
                .parse::<i64>()
                .ok()
                .map(|half| half.cast_unsigned() & 0xffff_ffff)
        };
        match &*key {
            "low" => low = half(),
            "high" => high = half(),
            _ => {}
        }
    }
    Ok(low.zip(high).map(|(low, high)| high << 32 | low))
}

/// Skips the rest of an object.
pub(super) fn skip_map<'de, A: MapAccess<'de>>(mut map: A) -> Result<(), A::Error> {
    while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
    Ok(())
}

/// Skips the rest of an array.
pub(super) fn skip_list<'de, A: SeqAccess<'de>>(mut seq: A) -> Result<(), A::Error> {
    while seq.next_element::<IgnoredAny>()?.is_some() {}
    Ok(())
}
