//! The bucket counters of a sketch. A chart by operation has tens of thousands of sketches, most of which count fewer
//! values than they have buckets. Those list the bucket of each value instead.

use super::dense_counters::DenseCounters;
use std::borrow::Cow;

/// Finding a rank in a longer list would be much slower than in dense counters.
const MAX_SPARSE_VALUES: u64 = 512;

/// A list of counters.
#[derive(Debug, Clone)]
pub(super) enum BucketCounters {
    /// Has each index as often as it was counted, in any order.
    Sparse {
        len: u16,
        indexes: Vec<u16>,
    },
    Dense(DenseCounters),
}

impl Default for BucketCounters {
    fn default() -> Self {
        let indexes = Vec::new();
        Self::Sparse { len: 0, indexes }
    }
}

impl PartialEq for BucketCounters {
    fn eq(&self, other: &Self) -> bool {
        self.to_dense() == other.to_dense()
    }
}

/// True if `len` counters with this total take less memory in the sparse form, and fit into it.
fn suits_sparse(len: usize, total: u64) -> bool {
    u16::try_from(len).is_ok_and(|len| total <= MAX_SPARSE_VALUES.min(len.into()))
}

impl BucketCounters {
    /// `total` is the sum of `counts`.
    pub(super) fn new(counts: impl ExactSizeIterator<Item = u64>, total: u64) -> Self {
        if !suits_sparse(counts.len(), total) {
            return Self::Dense(DenseCounters::new(counts, total));
        }
        let mut counters = Self::default();
        counters.reserve(0, counts.len(), total);
        counters.add_counts(counts.enumerate().filter(|(_, count)| *count > 0));
        counters
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Sparse { len, .. } => usize::from(*len),
            Self::Dense(dense) => dense.len(),
        }
    }

    pub(super) fn to_dense(&self) -> Cow<'_, DenseCounters> {
        match self {
            Self::Sparse { len, indexes } => {
                let mut dense = DenseCounters::new(std::iter::repeat_n(0, usize::from(*len)), indexes.len() as u64);
                dense.add_counts(indexes.iter().map(|index| (usize::from(*index), 1)));
                Cow::Owned(dense)
            }
            Self::Dense(dense) => Cow::Borrowed(dense),
        }
    }

    /// Inserts zeros at both ends. Must be called with the new total before anything is added.
    #[inline]
    pub(super) fn reserve(&mut self, before: usize, after: usize, total: u64) {
        if matches!(self, Self::Sparse { .. }) && !suits_sparse(before + self.len() + after, total) {
            *self = Self::Dense(self.to_dense().into_owned());
        }
        match self {
            Self::Sparse { len, indexes } => {
                *len += (before + after) as u16;
                if before > 0 {
                    indexes.iter_mut().for_each(|index| *index += before as u16);
                }
                indexes.reserve((total as usize).saturating_sub(indexes.len()));
            }
            Self::Dense(dense) => {
                dense.widen_for(total);
                if before > 0 || after > 0 {
                    dense.pad(before, after);
                }
            }
        }
    }

    /// Adds each count to the counter at its index.
    #[inline]
    pub(super) fn add_counts(&mut self, counts: impl Iterator<Item = (usize, u64)>) {
        match self {
            Self::Sparse { len, indexes } => counts.for_each(|(index, count)| {
                // A damaged histogram may have any index and count.
                if index < usize::from(*len) {
                    (0..count.min(MAX_SPARSE_VALUES)).for_each(|_| indexes.push(index as u16));
                }
            }),
            Self::Dense(dense) => dense.add_counts(counts),
        }
    }

    /// Adds the counters of `other` to those from `offset` on.
    pub(super) fn merge(&mut self, offset: usize, other: &Self) {
        match (self, other) {
            (own, Self::Sparse { indexes, .. }) => {
                own.add_counts(indexes.iter().map(|index| (offset + usize::from(*index), 1)));
            }
            (Self::Dense(own), Self::Dense(other)) => own.merge(offset, other),
            (own, Self::Dense(other)) => own.add_counts((offset..).zip(other.iter())),
        }
    }

    /// Returns the first index at which the running total exceeds `rank`, or the length if there is none.
    pub(super) fn index_of_rank(&self, rank: u64) -> usize {
        match self {
            Self::Sparse { indexes, .. } if rank >= indexes.len() as u64 => self.len(),
            Self::Sparse { indexes, .. } => usize::from(*indexes.clone().select_nth_unstable(rank as usize).1),
            Self::Dense(dense) => dense.index_of_rank(rank),
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        match self {
            Self::Sparse { indexes, .. } => indexes.shrink_to_fit(),
            Self::Dense(dense) => dense.shrink_to_fit(),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Sparse { indexes, .. } => indexes.capacity() * size_of::<u16>(),
            Self::Dense(dense) => dense.memory_bytes(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(counts: &[u64]) -> BucketCounters {
        BucketCounters::new(counts.iter().copied(), counts.iter().sum())
    }

    #[test]
    fn merged_counters_have_the_same_ranks_in_any_form() {
        let spread = |len: u64, every: u64| Vec::from_iter((0..len).map(|index| 2 * u64::from(index % every == 0)));
        let lists = [
            Vec::new(),
            vec![3, 0, 4],
            spread(900, 6),
            spread(2_000, 3),
            spread(65_535, 9_000),
        ];
        for (first, second) in lists
            .iter()
            .flat_map(|first| lists.iter().map(move |second| (first, second)))
        {
            let mut expected = [&[0; 5], first.as_slice(), &vec![0; second.len()]].concat();
            expected[2..]
                .iter_mut()
                .zip(second)
                .for_each(|(sum, count)| *sum += count);

            let mut merged = counters(first);
            merged.reserve(5, second.len(), expected.iter().sum());
            merged.merge(2, &counters(second));

            assert!(merged.to_dense().iter().eq(expected.iter().copied()));
            let indexes = (0..expected.len()).flat_map(|index| vec![index; expected[index] as usize]);
            for (rank, index) in (0..).zip(indexes.chain([expected.len()])) {
                assert_eq!(merged.index_of_rank(rank), index);
            }
        }
    }

    #[test]
    fn few_values_take_two_bytes_each_however_far_apart() {
        let counts = Vec::from_iter((0..3_000).map(|index| u64::from(index % 20 == 0)));
        assert_eq!(counters(&counts).memory_bytes(), 2 * 150);
    }
}
