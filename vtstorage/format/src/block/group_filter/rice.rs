//! Rice coding of ascending numbers. Evenly spread numbers take about `log2(range / count) + 1.5` bits each.
//!
//! The encoding is the count (u32), the width of a remainder (u8), a code for each gap, and padding. A code is the
//! gap's quotient as that many zero bits, a one bit, and the remainder. Bits fill each byte from its lowest one.

/// Lets the decoder read a whole word at any position.
const PADDING: [u8; 8] = [0; 8];

/// The number of bits that [`word_at`] returns at least.
const WORD_BITS: usize = 56;

#[derive(Default)]
struct BitWriter {
    bytes: Vec<u8>,
    pending: u64,
    pending_bits: u32,
}

impl BitWriter {
    fn push(&mut self, value: u64, bits: u32) {
        self.pending |= value << self.pending_bits;
        self.pending_bits += bits;
        while self.pending_bits >= u8::BITS {
            self.bytes.push(self.pending as u8);
            self.pending >>= u8::BITS;
            self.pending_bits -= u8::BITS;
        }
    }
}

/// Encodes ascending numbers.
pub(super) fn encode(numbers: &[u32]) -> Vec<u8> {
    let count = numbers.len() as u32;
    let mean_gap = numbers.last().map_or(0, |last| last / count);
    let width = mean_gap.max(1).ilog2();
    let mut out = BitWriter::default();
    out.push(count.into(), u32::BITS);
    out.push(width.into(), u8::BITS);
    let mut previous = 0;
    for &number in numbers {
        let gap = u64::from(number - previous);
        for _ in 0..gap >> width {
            out.push(0, 1);
        }
        let remainder = gap & ((1 << width) - 1);
        out.push((remainder << 1) | 1, width + 1);
        previous = number;
    }
    out.push(0, u8::BITS - 1);
    out.bytes.extend(PADDING);
    out.bytes
}

/// Calls `visit` with each number below `end`, in ascending order. Returns `None` if the bytes are damaged.
pub(super) fn decode(bytes: &[u8], end: u64, mut visit: impl FnMut(u32)) -> Option<()> {
    let (count, rest) = bytes.split_first_chunk::<4>()?;
    let (&width, codes) = rest.split_first()?;
    let remainder_mask = u64::from(1u32.checked_shl(width.into())? - 1);
    let mut position = 0;
    let mut number = 0u64;
    for _ in 0..u32::from_le_bytes(*count) {
        let start = position;
        while word_at(codes, position)? == 0 {
            position += WORD_BITS;
        }
        position += word_at(codes, position)?.trailing_zeros() as usize;
        let quotient = u32::try_from(position - start).ok()?;
        let remainder = word_at(codes, position + 1)? & remainder_mask;
        position += 1 + usize::from(width);
        number = number.checked_add((u64::from(quotient) << width) | remainder)?;
        if number >= end {
            break;
        }
        visit(u32::try_from(number).ok()?);
    }
    Some(())
}

#[inline]
fn word_at(bytes: &[u8], bit: usize) -> Option<u64> {
    let word = bytes.get(bit / 8..)?.first_chunk::<8>()?;
    Some(u64::from_le_bytes(*word) >> (bit % 8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_trip_and_truncation_is_detected() {
        let long_gap: Vec<u32> = (0..500).chain([u32::MAX]).collect();
        for numbers in [vec![], vec![0], vec![u32::MAX], vec![3, 3, 900], long_gap] {
            let bytes = encode(&numbers);
            let mut decoded = Vec::new();
            decode(&bytes, u64::MAX, |number| decoded.push(number)).unwrap();
            assert_eq!(decoded, numbers);
            let truncated = &bytes[..bytes.len() - PADDING.len() - 1];
            assert_eq!(decode(truncated, u64::MAX, |_| {}), None);
        }
    }
}
