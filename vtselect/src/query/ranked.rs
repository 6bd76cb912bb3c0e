//! Numbers that come and go, and quantiles of those that are there: what a window needs that slides over them.
//!
//! Nothing is sorted. Numbers are put into buckets by their size, whose counts tell in which bucket a rank lies; only the few numbers
//! of that bucket are compared with each other.

use std::collections::VecDeque;

/// A number, and how many times it is there.
type Counted = (f64, u64);

/// A bucket with up to this capacity is never shrunk.
const SMALL_BUCKET: usize = 256;

/// Numbers that leave in the order in which they came.
pub(super) struct RankedNumbers {
    /// The [`size`] with which the first bucket begins
    least: u64,
    /// So many of the last bits of a size do not tell buckets apart
    shift: u32,
    /// The numbers of each bucket, the oldest first
    buckets: Vec<VecDeque<Counted>>,
    /// How many times numbers of each bucket are there
    counts: Vec<u64>,
    total: u64,
}

impl RankedNumbers {
    /// Without any, where these will come.
    pub(super) fn new(coming: impl Iterator<Item = f64>) -> Self {
        let (least, greatest, count) = coming
            .map(size)
            .fold((u64::MAX, 0, 0u64), |(least, greatest, count), size| {
                (size.min(least), size.max(greatest), count + 1)
            });
        let spread = greatest.saturating_sub(least);
        // A quantile looks at the counts of all buckets and at the numbers of one: with a square root, both are few.
        let shift = (spread / (2 * count.isqrt() + 1))
            .checked_ilog2()
            .map_or(0, |bits| bits + 1);
        let buckets = (spread >> shift) as usize + 1;
        Self {
            least,
            shift,
            buckets: vec![VecDeque::new(); buckets],
            counts: vec![0; buckets],
            total: 0,
        }
    }

    #[inline]
    fn bucket(&mut self, number: f64) -> Option<(&mut VecDeque<Counted>, &mut u64)> {
        let place = (size(number).wrapping_sub(self.least) >> self.shift) as usize;
        self.buckets.get_mut(place).zip(self.counts.get_mut(place))
    }

    /// Adds numbers, each so many times.
    pub(super) fn add(&mut self, numbers: impl Iterator<Item = Counted>) {
        numbers.for_each(|(number, times)| {
            if let Some((bucket, count)) = self.bucket(number) {
                bucket.push_back((number, times));
                *count += times;
                self.total += times;
            }
        });
    }

    /// Takes away the numbers that were added before all others that are there.
    pub(super) fn remove(&mut self, oldest: impl Iterator<Item = Counted>) {
        oldest.for_each(|(number, times)| {
            if let Some((bucket, count)) = self.bucket(number) {
                bucket.pop_front();
                // Memory is reserved for one window only, and numbers may move to other buckets over time.
                if bucket.capacity() > SMALL_BUCKET && bucket.len() < bucket.capacity() / 4 {
                    bucket.shrink_to(bucket.capacity() / 2);
                }
                *count -= times;
                self.total -= times;
            }
        });
    }

    /// The number with this share of the others below it; `None` where there is none.
    pub(super) fn quantile(&self, share: f64) -> Option<f64> {
        let mut rank = ((share * self.total as f64) as u64).min(self.total.checked_sub(1)?);
        for (count, bucket) in self.counts.iter().zip(&self.buckets) {
            match rank.checked_sub(*count) {
                Some(left) => rank = left,
                None => return at_rank(Vec::from(bucket.clone()).as_mut_slice(), rank),
            }
        }
        None
    }
}

/// Grows with the logarithm of a number, as durations are spread. All up to one nanosecond have the same size.
#[inline]
fn size(number: f64) -> u64 {
    number.max(1.0).to_bits()
}

/// The number with so many below it.
fn at_rank(mut numbers: &mut [Counted], mut rank: u64) -> Option<f64> {
    while !numbers.is_empty() {
        let middle = numbers.len() / 2;
        let (less, (number, times), greater) = numbers.select_nth_unstable_by(middle, |a, b| a.0.total_cmp(&b.0));
        match rank.checked_sub(less.iter().map(|(_, times)| times).sum()) {
            None => numbers = less,
            Some(left) if left < *times => return Some(*number),
            Some(left) => (numbers, rank) = (greater, left - *times),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Some that repeat, some that are close together, and some that are far from all others.
    fn number() -> impl Strategy<Value = f64> {
        prop_oneof![(-3..40i32).prop_map(f64::from), 1e9..1.001e9f64, 0.0..1e19f64]
    }

    proptest! {
        #[test]
        fn quantiles_are_those_of_a_sorted_list(
            numbers in proptest::collection::vec((number(), 0..4u64), 1..100), width in 1..60usize, share in 0.0..1.1f64,
        ) {
            let mut ranked = RankedNumbers::new(numbers.iter().map(|(number, _)| *number));
            for last in 0..numbers.len() + width {
                ranked.add(numbers.get(last).copied().into_iter());
                ranked.remove(last.checked_sub(width).map(|gone| numbers[gone]).into_iter());
                let there = numbers.iter().take(last + 1).skip((last + 1).saturating_sub(width));
                let mut list: Vec<f64> = there.flat_map(|(number, times)| vec![*number; *times as usize]).collect();
                list.sort_by(f64::total_cmp);
                let rank = (share * list.len() as f64) as usize;
                prop_assert_eq!(ranked.quantile(share), list.get(rank).or(list.last()).copied());
            }
        }
    }
}
