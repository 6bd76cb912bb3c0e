//! Decodes URL-encoded punctuation, so that detectors find secrets in a URL or JSON document within a parameter.

use super::split;
use std::ops::Range;

/// A string with one level of URL encoding removed.
pub(super) struct PercentDecoded {
    pub text: String,
    /// Offsets in `text` of the decoded characters, in ascending order.
    decoded_offsets: Vec<usize>,
}

impl PercentDecoded {
    /// Returns `None` unless `encoded` contains an encoded `=`, `:`, `%` or `]`. Without them, it hides neither a nested
    /// value nor the end of a name such as `user[password]`.
    pub(super) fn new(encoded: &str) -> Option<Self> {
        let bytes = encoded.as_bytes();
        let escapes = || memchr::memchr_iter(b'%', bytes).filter_map(|at| Some((at, punctuation_at(bytes, at)?)));
        escapes().find(|(_, byte)| b"=:%]".contains(byte))?;
        let mut text = String::with_capacity(encoded.len());
        let mut decoded_offsets = Vec::new();
        let mut copied_to = 0;
        for (offset, byte) in escapes() {
            text.push_str(encoded.get(copied_to..offset)?);
            decoded_offsets.push(text.len());
            text.push(char::from(byte));
            copied_to = offset + 3;
        }
        text.push_str(encoded.get(copied_to..)?);
        Some(Self { text, decoded_offsets })
    }

    /// Converts a range of the decoded string to a range of the encoded one.
    pub(super) fn encoded_range(&self, range: &Range<usize>) -> Range<usize> {
        let convert = |offset: usize| offset + 2 * self.decoded_offsets.partition_point(|it| *it < offset);
        convert(range.start)..convert(range.end)
    }
}

/// Decodes the escape at `offset`, unless it is a character that encoders leave unchanged or that is not ASCII.
fn punctuation_at(bytes: &[u8], offset: usize) -> Option<u8> {
    let mut byte = [0];
    hex::decode_to_slice(split(bytes, offset + 1).1.get(..2)?, &mut byte).ok()?;
    let [byte] = byte;
    (byte == b' ' || (byte.is_ascii_punctuation() && !b"-_.".contains(&byte))).then_some(byte)
}
