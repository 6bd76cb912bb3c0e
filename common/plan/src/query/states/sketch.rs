//! A log-linear histogram whose buckets are narrow enough that the midpoint approximates every number in the bucket.
//!
//! A number's bucket is given by its leading bits: the exponent and part of the mantissa. The error is therefore
//! relative at any magnitude, and finding the bucket needs no logarithm.

use super::MergeableState;
use super::counters::BucketCounters;
use super::dense_counters::DenseCounters;
use crate::wire::packed;
use serde::{Deserialize, Serialize, Serializer};

/// Number of mantissa bits in a bucket index.
const MANTISSA_BITS: u32 = 7;
const BUCKET_SHIFT: u32 = 52 - MANTISSA_BITS;
/// Number of buckets that cover all positive numbers.
const BUCKET_COUNT: usize = 1 << (63 - BUCKET_SHIFT);
/// Maximum relative distance between a number and the midpoint of its bucket.
pub(super) const RELATIVE_ERROR: f64 = 1.0 / (1 << (MANTISSA_BITS + 1)) as f64;

/// A histogram of numbers with a bounded relative error.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct QuantileSketch {
    negative: SketchBuckets,
    zeros: u64,
    positive: SketchBuckets,
}

/// Counts of numbers by the leading bits of their magnitude, starting at bucket `first`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(try_from = "ReceivedBuckets")]
struct SketchBuckets {
    first: usize,
    #[serde(serialize_with = "packed_hits")]
    hits: BucketCounters,
    total: u64,
}

/// Most counts are small, so they are serialized with only as many bytes as the largest one needs.
fn packed_hits<S: Serializer>(hits: &BucketCounters, serializer: S) -> Result<S::Ok, S::Error> {
    let hits: Vec<i64> = hits.to_dense().iter().map(u64::cast_signed).collect();
    packed::serialize(&hits, serializer)
}

/// Buckets from another node, before validation. Out-of-range buckets would use a lot of memory when merged.
#[derive(Deserialize)]
struct ReceivedBuckets {
    first: usize,
    #[serde(with = "packed")]
    hits: Vec<i64>,
    total: u64,
}

/// The reason why received buckets are rejected.
#[derive(Debug, thiserror::Error)]
enum InvalidBuckets {
    #[error("invalid histogram bucket index")]
    IndexOutOfRange,
    #[error("histogram bucket counts do not match the total")]
    WrongTotal,
}

impl TryFrom<ReceivedBuckets> for SketchBuckets {
    type Error = InvalidBuckets;

    fn try_from(received: ReceivedBuckets) -> Result<Self, Self::Error> {
        let ReceivedBuckets { first, hits, total } = received;
        if first.saturating_add(hits.len()) > BUCKET_COUNT {
            return Err(InvalidBuckets::IndexOutOfRange);
        }
        let counts = || hits.iter().map(|hits| hits.cast_unsigned());
        if counts().try_fold(0, u64::checked_add) != Some(total) {
            return Err(InvalidBuckets::WrongTotal);
        }
        let hits = BucketCounters::new(counts(), total);
        Ok(Self { first, hits, total })
    }
}

impl QuantileSketch {
    /// Adds a number `times` times. It must not be NaN.
    pub(super) fn add(&mut self, value: f64, times: u64) {
        let bucket = bucket_index(value.abs());
        if value > 0.0 {
            self.positive.add(bucket, times);
        } else if value < 0.0 {
            self.negative.add(bucket, times);
        } else {
            self.zeros += times;
        }
    }

    /// Adds integers whose minimum and maximum are `least` and `greatest`.
    pub(super) fn add_ints(&mut self, values: &[i64], (least, greatest): (i64, i64)) {
        if least > 0 {
            self.positive.add_ints(values, (least, greatest));
        } else {
            values.iter().for_each(|value| self.add(*value as f64, 1));
        }
    }

    /// Adds each integer the given number of times. All must be in `least..=greatest`, and `total` must be their count.
    pub(super) fn add_counted(
        &mut self,
        values: impl Iterator<Item = (i64, u64)>,
        total: u64,
        (least, greatest): (i64, i64),
    ) {
        if least <= 0 {
            return values.for_each(|(value, times)| self.add(value as f64, times));
        }
        let buckets = &mut self.positive;
        buckets.reserve_range(bucket_index(least as f64), bucket_index(greatest as f64), total);
        let first = buckets.first;
        let at_index = move |(value, times): (i64, u64)| (bucket_index(value as f64).wrapping_sub(first), times);
        buckets.hits.add_counts(values.map(at_index));
    }

    /// The memory that a dense sketch of these numbers would need, without building it. Ignoring the sparse form keeps
    /// the quantiles of small groups exact.
    pub(super) fn bytes_for(numbers: impl Iterator<Item = f64>) -> usize {
        // The lowest and highest bucket of the negative numbers, and of the positive ones.
        let mut ranges = [(usize::MAX, 0); 2];
        let mut count = 0;
        for number in numbers.filter(|number| *number != 0.0) {
            let (lowest, highest) = &mut ranges[usize::from(number > 0.0)];
            let bucket = bucket_index(number.abs());
            *lowest = bucket.min(*lowest);
            *highest = bucket.max(*highest);
            count += 1;
        }
        let buckets = ranges.map(|(lowest, highest)| (highest + 1).saturating_sub(lowest));
        buckets.iter().sum::<usize>() * DenseCounters::width_for(count)
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.negative.hits.shrink_to_fit();
        self.positive.hits.shrink_to_fit();
    }

    pub(super) fn count(&self) -> u64 {
        self.negative.total + self.zeros + self.positive.total
    }

    /// Returns all numbers in ascending order with their counts, within the relative error.
    pub(super) fn sorted_counts(&self) -> Vec<(f64, u64)> {
        let mut counts = Vec::with_capacity(self.bucket_count());
        self.negative
            .for_each_non_empty(|number, times| counts.push((-number, times)));
        counts.reverse();
        counts.extend((self.zeros > 0).then_some((0.0, self.zeros)));
        self.positive
            .for_each_non_empty(|number, times| counts.push((number, times)));
        counts
    }

    /// Returns an upper bound on the number of distinct values in the sketch.
    pub(super) fn bucket_count(&self) -> usize {
        self.negative.hits.len() + 1 + self.positive.hits.len()
    }

    /// Returns the number at this rank, within the relative error.
    pub(super) fn value_at_rank(&self, rank: u64) -> f64 {
        if let Some(rank) = rank.checked_sub(self.negative.total) {
            return match rank.checked_sub(self.zeros) {
                Some(rank) => self.positive.value_at_rank(rank),
                None => 0.0,
            };
        }
        // Among negative numbers, the largest magnitude is the smallest value.
        -self.negative.value_at_rank(self.negative.total - 1 - rank)
    }
}

/// Returns the bucket index of a non-negative number.
#[inline]
fn bucket_index(value: f64) -> usize {
    (value.to_bits() >> BUCKET_SHIFT) as usize
}

impl SketchBuckets {
    /// Adds positive integers. Their minimum and maximum determine the buckets to allocate.
    fn add_ints(&mut self, values: &[i64], (least, greatest): (i64, i64)) {
        self.reserve_range(
            bucket_index(least as f64),
            bucket_index(greatest as f64),
            values.len() as u64,
        );
        let first = self.first;
        let indexes = values
            .iter()
            .map(|value| bucket_index(*value as f64).wrapping_sub(first));
        self.hits.add_counts(indexes.map(|index| (index, 1)));
    }

    fn add(&mut self, bucket: usize, times: u64) {
        self.reserve_range(bucket, bucket, times);
        self.hits.add_counts(std::iter::once((bucket - self.first, times)));
    }

    fn merge(&mut self, other: Self) {
        let Some(last) = other.hits.len().checked_sub(1) else {
            return;
        };
        self.reserve_range(other.first, other.first + last, other.total);
        self.hits.merge(other.first - self.first, &other.hits);
    }

    /// Prepares for `count` more numbers in the buckets `lowest..=highest`, and adds them to the total.
    #[inline]
    fn reserve_range(&mut self, lowest: usize, highest: usize, count: u64) {
        self.total += count;
        let len = self.hits.len();
        if len == 0 {
            self.first = lowest;
        }
        let before = self.first.saturating_sub(lowest);
        let after = (highest + 1).saturating_sub(self.first + len);
        self.hits.reserve(before, after, self.total);
        self.first -= before;
    }

    /// Visits the midpoint and count of each non-empty bucket.
    fn for_each_non_empty(&self, mut visit: impl FnMut(f64, u64)) {
        self.hits
            .to_dense()
            .for_each_non_zero(|offset, hits| visit(midpoint(self.first + offset), hits));
    }

    fn value_at_rank(&self, rank: u64) -> f64 {
        midpoint(self.first + self.hits.index_of_rank(rank))
    }
}

/// Returns the lower bound of a bucket.
fn lower_bound(bucket: usize) -> f64 {
    f64::from_bits((bucket as u64) << BUCKET_SHIFT)
}

fn midpoint(bucket: usize) -> f64 {
    let low = lower_bound(bucket);
    let high = lower_bound(bucket + 1);
    if high.is_finite() {
        low + (high - low) / 2.0
    } else {
        low
    }
}

impl MergeableState for QuantileSketch {
    fn merge(&mut self, other: Self) {
        self.zeros += other.zeros;
        self.negative.merge(other.negative);
        self.positive.merge(other.positive);
    }

    fn scale(&mut self, times: u64) {
        self.zeros *= times;
        for buckets in [&mut self.negative, &mut self.positive] {
            buckets.total *= times;
            let unscaled = std::mem::take(&mut buckets.hits);
            buckets.hits = BucketCounters::new(unscaled.to_dense().iter().map(|hits| hits * times), buckets.total);
        }
    }

    fn memory_bytes(&self) -> usize {
        self.negative.hits.memory_bytes() + self.positive.hits.memory_bytes()
    }
}
