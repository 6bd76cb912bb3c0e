//! Prefix varints of one to nine bytes. The number of trailing zero bits in the first byte is the number of bytes that
//! follow, so encoding and decoding need no loop.

use vtstorage_disk::error::StorageError;

/// Appends a varint to `out`.
#[inline(always)]
pub(super) fn write(value: u64, out: &mut Vec<u8>) {
    let bits = 64 - (value | 1).leading_zeros();
    let bytes = bits.div_ceil(7);
    if bytes > 8 {
        out.push(0);
        out.extend_from_slice(&value.to_le_bytes());
        return;
    }
    let end = out.len() + bytes as usize;
    out.extend_from_slice(&((value << 1 | 1) << (bytes - 1)).to_le_bytes());
    out.truncate(end);
}

/// Zigzag-encodes a signed difference, so that values near zero of either sign become small.
#[inline]
pub(super) fn zigzag_encode(difference: u64) -> u64 {
    difference << 1 ^ (difference.cast_signed() >> 63).cast_unsigned()
}

/// The inverse of [`zigzag_encode`].
#[inline]
pub(super) fn zigzag_decode(encoded: u64) -> u64 {
    encoded >> 1 ^ (encoded & 1).wrapping_neg()
}

/// A cursor over the unread bytes of a record section.
pub(super) struct RecordInput<'a>(pub(super) &'a [u8]);

impl<'a> RecordInput<'a> {
    #[inline]
    pub(super) fn read_varint(&mut self) -> Result<u64, StorageError> {
        let first = *self.0.first().ok_or_else(truncated_record)?;
        let bytes = first.trailing_zeros() as usize + 1;
        if bytes > 8 {
            let [_, value @ ..] = self.read_array::<9>()?;
            return Ok(u64::from_le_bytes(value));
        }
        let mut word = [0; 8];
        match self.0.first_chunk::<8>() {
            Some(chunk) => word = *chunk,
            None => word.iter_mut().zip(self.0).for_each(|(to, from)| *to = *from),
        }
        self.0 = self.0.get(bytes..).ok_or_else(truncated_record)?;
        Ok(u64::from_le_bytes(word) << (64 - 8 * bytes) >> (64 - 7 * bytes))
    }

    /// Reads a varint that must fit in `T`.
    #[inline]
    pub(super) fn read_varint_as<T: TryFrom<u64>>(&mut self) -> Result<T, StorageError> {
        T::try_from(self.read_varint()?).map_err(|_| corrupt_record("a number is too large"))
    }

    /// Reads the number of elements that follow. Each takes at least one byte, so a count above the remaining length is
    /// an error.
    pub(super) fn read_count(&mut self) -> Result<usize, StorageError> {
        let count = self.read_varint_as()?;
        if count > self.0.len() {
            return Err(truncated_record());
        }
        Ok(count)
    }

    pub(super) fn read_bytes(&mut self, length: usize) -> Result<&'a [u8], StorageError> {
        let (bytes, rest) = self.0.split_at_checked(length).ok_or_else(truncated_record)?;
        self.0 = rest;
        Ok(bytes)
    }

    #[inline]
    pub(super) fn read_array<const N: usize>(&mut self) -> Result<[u8; N], StorageError> {
        let (array, rest) = self.0.split_first_chunk::<N>().ok_or_else(truncated_record)?;
        self.0 = rest;
        Ok(*array)
    }
}

#[cold]
fn truncated_record() -> StorageError {
    corrupt_record("too short")
}

#[cold]
pub(super) fn corrupt_record(reason: &str) -> StorageError {
    StorageError::corrupt("batch record", reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_use_one_byte_per_seven_bits() {
        for bits in 0..=64_u32 {
            let min = if bits == 0 { 0 } else { 1 << (bits - 1) };
            let max = if bits == 64 { u64::MAX } else { (1 << bits) - 1 };
            for value in [min, max] {
                let mut out = Vec::new();
                write(value, &mut out);
                assert_eq!(out.len(), bits.div_ceil(7).clamp(1, 9) as usize, "{value}");
                for padding in [0, 20] {
                    let bytes = [out.clone(), vec![0xff; padding]].concat();
                    let mut input = RecordInput(&bytes);
                    assert_eq!(input.read_varint().unwrap(), value);
                    assert_eq!(input.0.len(), padding);
                }
                assert!(RecordInput(&out[1..]).read_bytes(out.len()).is_err());
                assert_eq!(zigzag_decode(zigzag_encode(value)), value);
            }
        }
        assert_eq!([0, 1, u64::MAX, 2].map(zigzag_encode), [0, 2, 1, 4]);
    }
}
