//! Attributes that borrow from the request body.

use common_model::otlp::write::MessageWriter;
use std::collections::HashSet;

/// An attribute. Strings are kept as bytes: invalid UTF-8 is repaired during validation, as for OTLP requests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct BorrowedTag<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: BorrowedTagValue<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum BorrowedTagValue<'a> {
    Text(&'a [u8]),
    Bool(bool),
    Int(i64),
    Double(f64),
    Bytes(&'a [u8]),
}

impl<'a> BorrowedTagValue<'a> {
    /// Returns the value if it is a string.
    pub(crate) fn as_text(self) -> Option<&'a [u8]> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the value if it is an integer or a string containing one.
    pub(crate) fn to_int(self) -> Option<i64> {
        match self {
            Self::Int(int) => Some(int),
            Self::Text(text) => std::str::from_utf8(text).ok()?.trim().parse().ok(),
            _ => None,
        }
    }
}

/// Up to this many tags, comparing all keys pairwise is faster than using a set.
const MAX_LINEAR_SCAN_TAGS: usize = 16;

/// Removes duplicate keys, keeping the last tag of each.
pub(crate) fn dedup_keep_last(tags: &mut Vec<BorrowedTag<'_>>) {
    if tags.len() <= MAX_LINEAR_SCAN_TAGS {
        let mut index = 0;
        while let Some(tag) = tags.get(index) {
            let has_later_duplicate = tags.iter().skip(index + 1).any(|later| later.key == tag.key);
            if has_later_duplicate {
                tags.remove(index);
            } else {
                index += 1;
            }
        }
        return;
    }
    let mut seen = HashSet::with_capacity(tags.len());
    tags.reverse();
    tags.retain(|tag| seen.insert(tag.key));
    tags.reverse();
}

/// Writes tags as OTLP `KeyValue` messages.
pub(crate) fn write_attributes(out: &mut MessageWriter, field: u32, tags: &[BorrowedTag<'_>]) {
    for tag in tags {
        let pair = out.open(field);
        out.bytes(1, tag.key);
        let value = out.open(2);
        match tag.value {
            BorrowedTagValue::Text(text) => out.bytes(1, text),
            BorrowedTagValue::Bool(bool) => out.varint(2, bool.into()),
            BorrowedTagValue::Int(int) => out.varint(3, int.cast_unsigned()),
            BorrowedTagValue::Double(double) => out.fixed64(4, double.to_bits()),
            BorrowedTagValue::Bytes(bytes) => out.bytes(7, bytes),
        }
        out.close(value);
        out.close(pair);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_duplicate_key_wins() {
        for extra in [0, MAX_LINEAR_SCAN_TAGS] {
            let keys: Vec<String> = (0..extra).map(|number| number.to_string()).collect();
            let mut tags: Vec<BorrowedTag<'_>> = keys
                .iter()
                .map(String::as_str)
                .chain(["a", "b", "a"])
                .enumerate()
                .map(|(index, key)| BorrowedTag {
                    key: key.as_bytes(),
                    value: BorrowedTagValue::Int(index as i64),
                })
                .collect();
            dedup_keep_last(&mut tags);
            assert_eq!(tags.len(), extra + 2);
            let last = tags.last().unwrap();
            assert_eq!(
                (last.key, last.value),
                (&b"a"[..], BorrowedTagValue::Int(extra as i64 + 2))
            );
        }
    }
}
