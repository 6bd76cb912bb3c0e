//! Compact integer arrays using frame-of-reference encoding: a base value, plus an offset per integer in the narrowest
//! width that fits all offsets. This keeps cached columns small and reduces the memory that loops over them touch. The
//! module does not depend on the column types.

use common_model::invariant::DebugUnwrap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// An immutable array of signed or unsigned 64-bit integers. Cheap to clone.
#[derive(Clone, Debug)]
pub struct CompactInts {
    base: u64,
    offsets: Offsets,
    /// The minimum and maximum, computed on first use.
    bounds: Arc<OnceLock<Option<(u64, u64)>>>,
}

/// The offsets of a `CompactInts`, all of one width. Adding an offset narrower than 64 bits to the base never wraps,
/// whether the integers are signed or unsigned. A 64-bit offset may wrap.
#[derive(Clone, Debug)]
pub enum Offsets {
    U8(Arc<Vec<u8>>),
    U16(Arc<Vec<u16>>),
    U32(Arc<Vec<u32>>),
    U64(Arc<Vec<u64>>),
}

/// An unsigned integer type that is used for offsets.
pub trait OffsetInt: Copy + Ord {
    fn to_u64(self) -> u64;
}

impl OffsetInt for u8 {
    #[inline]
    fn to_u64(self) -> u64 {
        self.into()
    }
}

impl OffsetInt for u16 {
    #[inline]
    fn to_u64(self) -> u64 {
        self.into()
    }
}

impl OffsetInt for u32 {
    #[inline]
    fn to_u64(self) -> u64 {
        self.into()
    }
}

impl OffsetInt for u64 {
    #[inline]
    fn to_u64(self) -> u64 {
        self
    }
}

/// Evaluates an expression with the offsets as a slice, whatever their width.
#[macro_export]
macro_rules! with_offsets {
    ($numbers:expr, $offsets:ident => $body:expr) => {
        match $numbers.offsets() {
            $crate::compact_ints::Offsets::U8($offsets) => $body,
            $crate::compact_ints::Offsets::U16($offsets) => $body,
            $crate::compact_ints::Offsets::U32($offsets) => $body,
            $crate::compact_ints::Offsets::U64($offsets) => $body,
        }
    };
}
pub use with_offsets;

impl CompactInts {
    fn new(base: u64, offsets: Offsets) -> Self {
        Self {
            base,
            offsets,
            bounds: Arc::default(),
        }
    }

    /// Creates an array of `count` copies of `value`.
    pub fn repeated(value: u64, count: usize) -> Self {
        Self::new(value, Offsets::U8(vec![0; count].into()))
    }

    /// Returns the value that is added (wrapping) to each offset.
    #[inline]
    pub fn base(&self) -> u64 {
        self.base
    }

    pub fn offsets(&self) -> &Offsets {
        &self.offsets
    }

    pub fn len(&self) -> usize {
        with_offsets!(self, offsets => offsets.len())
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        with_offsets!(self, offsets => size_of_val(offsets.as_slice()))
    }

    /// Returns the integer at `index`.
    #[inline]
    pub fn get(&self, index: usize) -> Option<u64> {
        let offset = with_offsets!(self, offsets => offsets.get(index).map(|offset| offset.to_u64()));
        Some(self.base.wrapping_add(offset?))
    }

    /// Appends the integers in `range` to `out`. Appends nothing if the range is out of bounds.
    pub fn copy_to(&self, range: Range<usize>, out: &mut Vec<u64>) {
        let base = self.base;
        with_offsets!(self, offsets => {
            let offsets = offsets.get(range).unwrap_or_default();
            out.extend(offsets.iter().map(|offset| base.wrapping_add(offset.to_u64())));
        });
    }

    /// Iterates over all integers. Hot loops should iterate over the offsets instead.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = u64> + '_ {
        (0..self.len()).map(|index| self.get(index).debug_unwrap_or_default())
    }

    /// Iterates over all integers as signed values.
    pub fn iter_signed(&self) -> impl ExactSizeIterator<Item = i64> + '_ {
        self.iter().map(u64::cast_signed)
    }

    /// Returns the unsigned minimum and maximum, or `None` if the array is empty.
    pub fn bounds(&self) -> Option<(u64, u64)> {
        let find = || with_offsets!(self, offsets => bounds(offsets, |offset| self.base.wrapping_add(offset)));
        *self.bounds.get_or_init(find)
    }

    /// Returns the signed minimum and maximum, or `None` if the array is empty.
    pub fn signed_bounds(&self) -> Option<(i64, i64)> {
        with_offsets!(self, offsets => bounds(offsets, |offset| self.base.wrapping_add(offset).cast_signed()))
    }

    /// True if every integer is guaranteed to have the same value whether it is read as signed or unsigned.
    pub fn all_fit_signed(&self) -> bool {
        match &self.offsets {
            Offsets::U64(_) => self.bounds().is_none_or(|(_, max)| i64::try_from(max).is_ok()),
            _ => self.base <= i64::MAX.cast_unsigned() - u64::from(u32::MAX),
        }
    }

    /// Replaces each integer `i` with `table[i]`, or with 0 if `i` is out of bounds.
    pub fn remap(&self, table: &[u32]) -> Self {
        let lookup = |offset: u64| {
            let index = self.base.wrapping_add(offset);
            table.get(index as usize).copied().unwrap_or_default()
        };
        let max = table.iter().max().copied().unwrap_or_default();
        let offsets = if u8::try_from(max).is_ok() {
            Offsets::U8(
                with_offsets!(self, offsets => offsets.iter().map(|o| lookup(o.to_u64()) as u8).collect::<Vec<_>>())
                    .into(),
            )
        } else if u16::try_from(max).is_ok() {
            Offsets::U16(
                with_offsets!(self, offsets => offsets.iter().map(|o| lookup(o.to_u64()) as u16).collect::<Vec<_>>())
                    .into(),
            )
        } else {
            Offsets::U32(
                with_offsets!(self, offsets => offsets.iter().map(|o| lookup(o.to_u64())).collect::<Vec<_>>()).into(),
            )
        };
        Self::new(0, offsets)
    }
}

fn bounds<T: OffsetInt, N: Ord + Copy>(offsets: &[T], number: impl Fn(u64) -> N) -> Option<(N, N)> {
    if size_of::<T>() == size_of::<u64>() {
        return min_max(offsets.iter().map(|offset| number(offset.to_u64())));
    }
    // Narrow offsets do not wrap, so the integers are ordered like their offsets, and comparing offsets can be
    // vectorized.
    let (min, max) = min_max(offsets.iter().copied())?;
    Some((number(min.to_u64()), number(max.to_u64())))
}

/// Returns the minimum and maximum.
fn min_max<T: Ord + Copy>(mut values: impl Iterator<Item = T>) -> Option<(T, T)> {
    let first = values.next()?;
    Some(values.fold((first, first), |(min, max), value| (min.min(value), max.max(value))))
}

impl CompactInts {
    /// Creates an array from a base and one-byte offsets. See [`Offsets`].
    pub fn from_u8_offsets(base: u64, offsets: Vec<u8>) -> Self {
        Self::new(base, Offsets::U8(offsets.into()))
    }
}

impl From<Vec<u64>> for CompactInts {
    fn from(numbers: Vec<u64>) -> Self {
        Self::new(0, Offsets::U64(numbers.into()))
    }
}

impl From<Vec<i64>> for CompactInts {
    fn from(numbers: Vec<i64>) -> Self {
        numbers.into_iter().map(i64::cast_unsigned).collect::<Vec<_>>().into()
    }
}

impl From<Vec<u32>> for CompactInts {
    fn from(numbers: Vec<u32>) -> Self {
        Self::new(0, Offsets::U32(numbers.into()))
    }
}

/// Compares the integer values, regardless of base and offset width.
impl PartialEq for CompactInts {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

/// Builds a `CompactInts` with the narrowest offset width that fits.
#[derive(Debug)]
pub struct CompactIntsBuilder {
    base: u64,
    offsets: OffsetBuffer,
    /// Has as many bits as the largest offset so far.
    max_offset: u64,
}

#[derive(Debug)]
enum OffsetBuffer {
    U8(Vec<u8>),
    U16(Vec<u16>),
    U32(Vec<u32>),
    U64(Vec<u64>),
}

impl CompactIntsBuilder {
    /// Creates a builder with capacity for `count` integers whose offsets from `base` are expected to have `bits` bits.
    /// Unless `base` is 0, all integers must be at least `base` in either signed or unsigned order.
    pub fn new(base: u64, bits: u8, count: usize) -> Self {
        let offsets = match bits {
            0..=8 => OffsetBuffer::U8(Vec::with_capacity(count)),
            9..=16 => OffsetBuffer::U16(Vec::with_capacity(count)),
            17..=32 => OffsetBuffer::U32(Vec::with_capacity(count)),
            _ => OffsetBuffer::U64(Vec::with_capacity(count)),
        };
        Self {
            base,
            offsets,
            max_offset: 0,
        }
    }

    /// Appends integers.
    pub fn extend(&mut self, numbers: &[u64]) {
        let base = self.base;
        let offset = |number: &u64| number.wrapping_sub(base);
        // An upper bound with as many bits as the maximum, and much faster to compute.
        let max = numbers.iter().map(offset).fold(0, |bits, offset| bits | offset);
        self.max_offset = self.max_offset.max(max);
        self.offsets.widen(max);
        let numbers = numbers.iter().map(offset);
        match &mut self.offsets {
            OffsetBuffer::U8(offsets) => offsets.extend(numbers.map(|n| n as u8)),
            OffsetBuffer::U16(offsets) => offsets.extend(numbers.map(|n| n as u16)),
            OffsetBuffer::U32(offsets) => offsets.extend(numbers.map(|n| n as u32)),
            OffsetBuffer::U64(offsets) => offsets.extend(numbers),
        }
    }

    /// Returns the array, narrowing the offsets if possible.
    pub fn finish(self) -> CompactInts {
        let max = self.max_offset;
        let offsets = match self.offsets {
            OffsetBuffer::U8(offsets) => Offsets::U8(offsets.into()),
            OffsetBuffer::U16(offsets) if max > u64::from(u8::MAX) => Offsets::U16(offsets.into()),
            OffsetBuffer::U32(offsets) if max > u64::from(u16::MAX) => Offsets::U32(offsets.into()),
            OffsetBuffer::U64(offsets) if max > u64::from(u32::MAX) => Offsets::U64(offsets.into()),
            OffsetBuffer::U16(offsets) => narrow_offsets(&offsets, max),
            OffsetBuffer::U32(offsets) => narrow_offsets(&offsets, max),
            OffsetBuffer::U64(offsets) => narrow_offsets(&offsets, max),
        };
        CompactInts::new(self.base, offsets)
    }
}

impl OffsetBuffer {
    /// Widens the offsets until `max` fits.
    fn widen(&mut self, max: u64) {
        match self {
            Self::U8(offsets) if max > u64::from(u8::MAX) => *self = Self::U16(widen_offsets(offsets)),
            Self::U16(offsets) if max > u64::from(u16::MAX) => *self = Self::U32(widen_offsets(offsets)),
            Self::U32(offsets) if max > u64::from(u32::MAX) => *self = Self::U64(widen_offsets(offsets)),
            _ => return,
        }
        self.widen(max);
    }
}

fn widen_offsets<N: Copy, W: From<N>>(offsets: &Vec<N>) -> Vec<W> {
    let mut wide = Vec::with_capacity(offsets.capacity());
    wide.extend(offsets.iter().map(|offset| W::from(*offset)));
    wide
}

/// Converts offsets to the narrowest width that fits `max`, their upper bound.
fn narrow_offsets<W: OffsetInt>(offsets: &[W], max: u64) -> Offsets {
    let offsets = offsets.iter().map(|offset| offset.to_u64());
    if u8::try_from(max).is_ok() {
        Offsets::U8(offsets.map(|o| o as u8).collect::<Vec<_>>().into())
    } else if u16::try_from(max).is_ok() {
        Offsets::U16(offsets.map(|o| o as u16).collect::<Vec<_>>().into())
    } else {
        Offsets::U32(offsets.map(|o| o as u32).collect::<Vec<_>>().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn numbers() -> impl Strategy<Value = Vec<u64>> {
        let spread = prop_oneof![Just(9u64), Just(300), Just(70_000), Just(1 << 40), Just(u64::MAX)];
        spread.prop_flat_map(|spread| proptest::collection::vec(0..=spread, 0..50))
    }

    proptest! {
        #[test]
        fn integers_round_trip_in_narrowest_width(parts in proptest::collection::vec(numbers(), 0..4), bits in 0u8..65, base in prop_oneof![Just(0u64), Just(5)]) {
            let all: Vec<u64> = parts.concat().into_iter().map(|n| n.max(base)).collect();
            let mut builder = CompactIntsBuilder::new(base, bits, all.len());
            for part in all.chunks(17) {
                builder.extend(part);
            }
            let narrow = builder.finish();
            prop_assert_eq!(narrow.iter().collect::<Vec<_>>(), all.clone());
            prop_assert_eq!(&narrow, &CompactInts::from(all.clone()));
            let mut copied = vec![7];
            narrow.copy_to(all.len() / 3..all.len(), &mut copied);
            prop_assert_eq!(&copied[1..], &all[all.len() / 3..]);
            let max = all.iter().map(|n| n - base).max().unwrap_or_default();
            let width = [8, 16, 32, 64].into_iter().find(|bits| u128::from(max) < 1 << bits).unwrap();
            prop_assert_eq!(narrow.memory_bytes(), all.len() * width / 8);
            prop_assert_eq!(narrow.bounds(), all.iter().min().zip(all.iter().max()).map(|(a, b)| (*a, *b)));
            let signed: Vec<i64> = all.iter().map(|n| n.cast_signed()).collect();
            prop_assert_eq!(narrow.signed_bounds(), signed.iter().min().zip(signed.iter().max()).map(|(a, b)| (*a, *b)));
            prop_assert_eq!(narrow.all_fit_signed(), signed.iter().all(|n| *n >= 0));
        }
    }

    #[test]
    fn negative_numbers_have_a_negative_base() {
        let signed: Vec<u64> = [-3i64, 250, -1].iter().map(|n| n.cast_unsigned()).collect();
        let mut builder = CompactIntsBuilder::new((-3i64).cast_unsigned(), 8, 3);
        builder.extend(&signed);
        let narrow = builder.finish();
        assert_eq!(narrow.memory_bytes(), 3);
        assert_eq!(narrow.iter_signed().collect::<Vec<_>>(), [-3, 250, -1]);
        assert_eq!(narrow.signed_bounds(), Some((-3, 250)));
        assert!(!narrow.all_fit_signed());
    }

    #[test]
    fn remap_uses_values_as_table_indexes() {
        let numbers = CompactInts::from(vec![2u32, 0, 9, 1]);
        for max in [7, 300, 70_000] {
            assert_eq!(numbers.remap(&[5, max, 6]), CompactInts::from(vec![6u32, 5, 0, max]));
        }
        assert_eq!(
            CompactInts::repeated(1, 2).remap(&[5, 7]),
            CompactInts::from(vec![7u32, 7])
        );
    }
}
