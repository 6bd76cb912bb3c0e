//! Primitives for writing and reading varints and byte strings sequentially.

/// An error from decoding a span table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum SpanDecodeError {
    #[error("a span refers to a missing table entry")]
    InvalidReference,
    #[error("the span data is truncated")]
    Truncated,
    #[error("unknown value type")]
    UnknownType,
    #[error("invalid OTLP data")]
    InvalidOtlp,
    #[error("nested too deeply")]
    TooDeep,
    #[error("unexpected bytes after the spans")]
    TrailingBytes,
    #[error("the span counts of the traces do not match the number of spans")]
    CountMismatch,
}

/// Appends an unsigned LEB128 varint: seven bits per byte, least significant first.
#[inline]
pub(super) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends a zigzag-encoded varint, so that small magnitudes are short regardless of sign.
#[inline]
pub(super) fn put_signed(out: &mut Vec<u8>, number: i64) {
    put_varint(out, (number << 1 ^ number >> 63).cast_unsigned());
}

/// A reader over the remaining bytes.
pub(super) struct WireCursor<'b>(&'b [u8]);

impl<'b> WireCursor<'b> {
    pub(super) fn new(bytes: &'b [u8]) -> Self {
        Self(bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Number of remaining bytes.
    pub(super) fn remaining(&self) -> usize {
        self.0.len()
    }

    /// Checks that all bytes were consumed.
    ///
    /// # Errors
    /// Fails if bytes remain.
    pub(super) fn finish(self) -> Result<(), SpanDecodeError> {
        match self.0 {
            [] => Ok(()),
            _ => Err(SpanDecodeError::TrailingBytes),
        }
    }

    #[inline]
    pub(super) fn read_varint(&mut self) -> Result<u64, SpanDecodeError> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let (byte, rest) = self.0.split_first().ok_or(SpanDecodeError::Truncated)?;
            self.0 = rest;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(SpanDecodeError::Truncated)
    }

    pub(super) fn read_u32(&mut self) -> Result<u32, SpanDecodeError> {
        u32::try_from(self.read_varint()?).map_err(|_| SpanDecodeError::InvalidReference)
    }

    pub(super) fn read_i64(&mut self) -> Result<i64, SpanDecodeError> {
        let number = self.read_varint()?;
        Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
    }

    pub(super) fn read_i32(&mut self) -> Result<i32, SpanDecodeError> {
        i32::try_from(self.read_i64()?).map_err(|_| SpanDecodeError::InvalidReference)
    }

    /// Reads the number of following items. Each takes at least one byte, so the count cannot exceed the remaining
    /// length.
    pub(super) fn read_count(&mut self) -> Result<usize, SpanDecodeError> {
        let count = usize::try_from(self.read_varint()?).map_err(|_| SpanDecodeError::Truncated)?;
        if count <= self.0.len() {
            Ok(count)
        } else {
            Err(SpanDecodeError::Truncated)
        }
    }

    #[inline]
    pub(super) fn read_array<const N: usize>(&mut self) -> Result<[u8; N], SpanDecodeError> {
        let (bytes, rest) = self.0.split_first_chunk::<N>().ok_or(SpanDecodeError::Truncated)?;
        self.0 = rest;
        Ok(*bytes)
    }

    /// Reads a length-prefixed byte string.
    pub(super) fn read_bytes(&mut self) -> Result<&'b [u8], SpanDecodeError> {
        let count = self.read_count()?;
        let (bytes, rest) = self.0.split_at_checked(count).ok_or(SpanDecodeError::Truncated)?;
        self.0 = rest;
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn numbers_survive(numbers in proptest::collection::vec((any::<u64>(), any::<i64>(), 0..64u32), 0..9)) {
            let mut bytes = Vec::new();
            for (number, signed, shift) in &numbers {
                put_varint(&mut bytes, number >> shift);
                put_signed(&mut bytes, signed >> shift);
            }
            let mut cursor = WireCursor::new(&bytes);
            for (number, signed, shift) in &numbers {
                prop_assert_eq!(cursor.read_varint(), Ok(number >> shift));
                prop_assert_eq!(cursor.read_i64(), Ok(signed >> shift));
            }
            prop_assert_eq!(cursor.finish(), Ok(()));
        }
    }

    #[test]
    fn truncated_input_is_an_error() {
        assert_eq!(WireCursor::new(&[0x80]).read_varint(), Err(SpanDecodeError::Truncated));
        assert_eq!(
            WireCursor::new(&[0xff; 20]).read_varint(),
            Err(SpanDecodeError::Truncated)
        );
        assert_eq!(WireCursor::new(&[2, 0]).read_bytes(), Err(SpanDecodeError::Truncated));
        assert_eq!(
            WireCursor::new(&[0; 7]).read_array::<8>(),
            Err(SpanDecodeError::Truncated)
        );
        assert_eq!(WireCursor::new(&[0]).finish(), Err(SpanDecodeError::TrailingBytes));
    }
}
