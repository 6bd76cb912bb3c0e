//! The fast path for attributes as nearly all exporters encode them: one key followed by one value, each shorter than
//! 128 bytes. Other encodings fall back to [`super::wire`] and [`super::view`].

/// Tags of the length-delimited fields 1 and 2.
const FIELD_1_TAG: u8 = 1 << 3 | 2;
const FIELD_2_TAG: u8 = 2 << 3 | 2;
/// Tags of `AnyValue.bool_value`, `int_value` and `double_value`.
const BOOL_TAG: u8 = 2 << 3;
const INT_TAG: u8 = 3 << 3;
const DOUBLE_TAG: u8 = 4 << 3 | 1;

/// An attribute value that the fast path can parse.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum FastPathValue<'a> {
    /// A string that has not been validated as UTF-8 yet.
    Text(&'a [u8]),
    Bool(bool),
    Int(i64),
    Double(f64),
}

impl<'a> FastPathValue<'a> {
    /// Parses an `AnyValue`. Returns `None` if the fast path does not handle its encoding.
    #[inline(always)]
    pub fn parse(message: &'a [u8]) -> Option<Self> {
        match message {
            [FIELD_1_TAG, len @ 0..0x80, text @ ..] if usize::from(*len) == text.len() => Some(Self::Text(text)),
            [BOOL_TAG, value @ 0..0x80] => Some(Self::Bool(*value != 0)),
            [INT_TAG, value @ 0..0x80] => Some(Self::Int(i64::from(*value))),
            [INT_TAG, low @ 0x80..=0xff, high @ 0..0x80] => {
                Some(Self::Int(i64::from(low & 0x7f) | i64::from(*high) << 7))
            }
            [DOUBLE_TAG, bits @ ..] => bits
                .try_into()
                .ok()
                .map(|bits| Self::Double(f64::from_bits(u64::from_le_bytes(bits)))),
            _ => None,
        }
    }
}

/// Splits a `KeyValue` into its key and value bytes. Returns `None` if the fast path does not handle its encoding.
#[inline(always)]
pub fn key_value(message: &[u8]) -> Option<(&[u8], &[u8])> {
    let [FIELD_1_TAG, key_len @ 0..0x80, rest @ ..] = message else {
        return None;
    };
    let (key, [FIELD_2_TAG, value_len @ 0..0x80, value @ ..]) = rest.split_at_checked(usize::from(*key_len))? else {
        return None;
    };
    (usize::from(*value_len) == value.len()).then_some((key, value))
}

/// True if `bytes` is valid UTF-8. Most strings are short and ASCII, which is the slowest case for the standard
/// library's check.
#[inline]
pub fn is_utf8(bytes: &[u8]) -> bool {
    is_ascii(bytes) || std::str::from_utf8(bytes).is_ok()
}

/// Checks eight bytes at a time. The last chunk may overlap the previous one.
#[inline]
fn is_ascii(bytes: &[u8]) -> bool {
    const HIGH_BITS: u64 = 0x8080_8080_8080_8080;
    let Some(last) = bytes.last_chunk::<8>() else {
        return match (bytes.first_chunk::<4>(), bytes.last_chunk::<4>()) {
            (Some(first), Some(last)) => {
                let both = u32::from_ne_bytes(*first) | u32::from_ne_bytes(*last);
                u64::from(both) & HIGH_BITS == 0
            }
            _ => bytes.iter().all(u8::is_ascii),
        };
    };
    let (chunks, _) = bytes.as_chunks::<8>();
    let all = chunks
        .iter()
        .fold(u64::from_ne_bytes(*last), |all, chunk| all | u64::from_ne_bytes(*chunk));
    all & HIGH_BITS == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::otlp::view::{AttrView, ValueView};
    use proptest::prelude::*;

    fn assert_matches_full_parser(message: &[u8]) {
        let Some((key, value)) = key_value(message) else { return };
        let read = match FastPathValue::parse(value) {
            Some(FastPathValue::Text(text)) => ValueView::Str(match std::str::from_utf8(text) {
                Ok(text) => text,
                Err(_) => return assert!(AttrView::read(message).is_err()),
            }),
            Some(FastPathValue::Bool(value)) => ValueView::Bool(value),
            Some(FastPathValue::Int(value)) => ValueView::Int(value),
            Some(FastPathValue::Double(value)) => ValueView::Double(value),
            None => return,
        };
        let Ok(key) = std::str::from_utf8(key) else {
            return assert!(AttrView::read(message).is_err());
        };
        let full = AttrView::read(message).unwrap();
        assert_eq!(full.key, key);
        match (full.value, read) {
            (ValueView::Double(a), ValueView::Double(b)) => assert_eq!(a.to_bits(), b.to_bits()),
            (a, b) => assert_eq!(a, b),
        }
    }

    #[test]
    fn common_encodings_are_recognized() {
        assert_eq!(key_value(b"\x0a\x01k\x12\x00"), Some((b"k".as_slice(), [].as_slice())));
        assert_eq!(key_value(b"\x0a\x01k\x12\x01"), None);
        assert_eq!(FastPathValue::parse(b"\x0a\x02ab"), Some(FastPathValue::Text(b"ab")));
        assert_eq!(FastPathValue::parse(b"\x10\x01"), Some(FastPathValue::Bool(true)));
        assert_eq!(FastPathValue::parse(b"\x18\x85\x01"), Some(FastPathValue::Int(133)));
        assert_eq!(
            FastPathValue::parse(b"\x21\0\0\0\0\0\0\xf0\x3f"),
            Some(FastPathValue::Double(1.0))
        );
        for other in [
            b"".as_slice(),
            b"\x18\x85\x81\x01",
            b"\x21\0",
            b"\x0a\x03ab",
            b"\x2a\x00",
        ] {
            assert_eq!(FastPathValue::parse(other), None, "{other:?}");
        }
        assert!(is_utf8("häß".as_bytes()) && is_utf8(b"") && !is_utf8(b"\xff"));
    }

    proptest! {
        #[test]
        fn texts_are_what_is_utf8(mut bytes in prop::collection::vec(0_u8..0x80, 0..40), at in 0_usize..40, byte: u8) {
            prop_assert!(is_utf8(&bytes));
            if let Some(changed) = bytes.get_mut(at) {
                *changed = byte;
            }
            prop_assert_eq!(is_ascii(&bytes), bytes.is_ascii());
            prop_assert_eq!(is_utf8(&bytes), std::str::from_utf8(&bytes).is_ok());
        }

        #[test]
        fn the_fast_path_finds_what_reading_finds(
            key in prop::collection::vec(any::<u8>(), 0..4),
            tag in prop::sample::select(vec![0x0a_u8, 0x10, 0x18, 0x21, 0x2a]),
            value in prop::collection::vec(any::<u8>(), 0..10),
        ) {
            for body in [value.clone(), [vec![value.len() as u8], value].concat()] {
                let value = [vec![tag], body].concat();
                let message = [vec![FIELD_1_TAG, key.len() as u8], key.clone(), vec![FIELD_2_TAG, value.len() as u8], value];
                assert_matches_full_parser(&message.concat());
            }
        }
    }
}
