//! A counter for every bucket of a sketch, stored in the narrowest integer type that holds their total.
//!
//! A chart has one sketch per series and step, each with some thousand buckets. Most sketches count few values, so
//! 64-bit counters would waste three quarters of the memory. No counter exceeds the total, so increments need no
//! overflow check.

use common_model::invariant::DebugUnwrap;
use std::ops::AddAssign;

/// A list of counters.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum DenseCounters {
    U16(Vec<u16>),
    U32(Vec<u32>),
    U64(Vec<u64>),
}

/// Evaluates the expression with the list in its own integer type.
macro_rules! with_list {
    ($counters:expr, $list:ident => $body:expr) => {
        match $counters {
            DenseCounters::U16($list) => $body,
            DenseCounters::U32($list) => $body,
            DenseCounters::U64($list) => $body,
        }
    };
}

trait CounterInt: Copy + Default + AddAssign + Into<u64> + TryFrom<u64> {
    /// The count must fit: callers widen the list first.
    fn from_count(count: u64) -> Self {
        Self::try_from(count).unwrap_or_default()
    }

    fn to_count(self) -> u64 {
        self.into()
    }
}

impl CounterInt for u16 {}
impl CounterInt for u32 {}
impl CounterInt for u64 {}

impl DenseCounters {
    /// `total` is the sum of `counts`.
    pub(super) fn new(counts: impl Iterator<Item = u64>, total: u64) -> Self {
        match Self::width_for(total) {
            2 => Self::U16(counts.map(CounterInt::from_count).collect()),
            4 => Self::U32(counts.map(CounterInt::from_count).collect()),
            _ => Self::U64(counts.collect()),
        }
    }

    /// Bytes per counter in a list with this total.
    pub(super) fn width_for(total: u64) -> usize {
        if total <= u64::from(u16::MAX) {
            2
        } else if total <= u64::from(u32::MAX) {
            4
        } else {
            8
        }
    }

    fn width(&self) -> usize {
        match self {
            Self::U16(_) => 2,
            Self::U32(_) => 4,
            Self::U64(_) => 8,
        }
    }

    /// Must be called with the new total before anything is added.
    #[inline]
    pub(super) fn widen_for(&mut self, total: u64) {
        if Self::width_for(total) > self.width() {
            *self = Self::new(self.iter(), total);
        }
    }

    pub(super) fn len(&self) -> usize {
        with_list!(self, list => list.len())
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = u64> + ExactSizeIterator {
        (0..self.len()).map(move |index| with_list!(self, list => list.get(index).map_or(0, |count| count.to_count())))
    }

    /// Visits the index and value of each counter that is not 0.
    pub(super) fn for_each_non_zero(&self, visit: impl FnMut(usize, u64)) {
        with_list!(self, list => for_each_non_zero(list, visit));
    }

    /// Returns the first index at which the running total exceeds `rank`, or the length if there is none.
    pub(super) fn index_of_rank(&self, rank: u64) -> usize {
        with_list!(self, list => index_of_rank(list, rank))
    }

    /// Adds each count to the counter at its index.
    #[inline]
    pub(super) fn add_counts(&mut self, counts: impl Iterator<Item = (usize, u64)>) {
        with_list!(self, list => counts.for_each(|(index, count)| add(list, index, count)));
    }

    /// Adds the counters of `other` to those from `offset` on.
    pub(super) fn merge(&mut self, offset: usize, other: &Self) {
        with_list!(self, list => with_list!(other, other => merge(list, offset, other)));
    }

    /// Inserts zeros at both ends.
    pub(super) fn pad(&mut self, before: usize, after: usize) {
        with_list!(self, list => {
            list.resize(list.len() + before + after, 0);
            list.rotate_right(before);
        });
    }

    pub(super) fn shrink_to_fit(&mut self) {
        with_list!(self, list => list.shrink_to_fit());
    }

    pub(super) fn memory_bytes(&self) -> usize {
        with_list!(self, list => list.capacity()) * self.width()
    }
}

#[inline]
fn add<T: CounterInt>(list: &mut [T], index: usize, times: u64) {
    if let Some(count) = list.get_mut(index) {
        *count += T::from_count(times);
    }
}

fn for_each_non_zero<T: CounterInt>(list: &[T], mut visit: impl FnMut(usize, u64)) {
    // The zeros follow no pattern, so a bit mask is cheaper than a branch per counter.
    for (number, chunk) in list.chunks(64).enumerate() {
        let bits = chunk.iter().map(|count| u64::from(count.to_count() > 0));
        let mut mask = bits.enumerate().fold(0, |mask, (offset, bit)| mask | (bit << offset));
        while let Some(count) = chunk.get(mask.trailing_zeros() as usize) {
            visit(number * 64 + mask.trailing_zeros() as usize, count.to_count());
            mask &= mask - 1;
        }
    }
}

fn index_of_rank<T: CounterInt>(list: &[T], mut rank: u64) -> usize {
    // Skip 64 counters at a time first, because their sum is vectorized. Then continue one by one.
    let mut index = 0;
    for chunk_len in [64, 1] {
        for chunk in list.get(index..).debug_unwrap_or_default().chunks_exact(chunk_len) {
            let Some(rest) = rank.checked_sub(chunk.iter().map(|count| count.to_count()).sum()) else {
                break;
            };
            rank = rest;
            index += chunk_len;
        }
    }
    index
}

fn merge<T: CounterInt, U: CounterInt>(list: &mut [T], offset: usize, other: &[U]) {
    for (count, more) in list.iter_mut().skip(offset).zip(other) {
        *count += T::from_count(more.to_count());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_index_of_every_rank() {
        let counts: Vec<u64> = (0..200).map(|index| index % 3).collect();
        let indexes = counts.iter().enumerate();
        let mut expected: Vec<usize> = indexes
            .flat_map(|(index, count)| vec![index; *count as usize])
            .collect();
        let counters = DenseCounters::new(counts.iter().copied(), expected.len() as u64);
        expected.push(counts.len());
        let actual = (0..expected.len() as u64).map(|rank| counters.index_of_rank(rank));
        assert_eq!(actual.collect::<Vec<_>>(), expected);
    }
}
