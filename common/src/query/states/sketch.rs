//! Counts of numbers in buckets so narrow that the middle of a bucket is near to each number in it.
//!
//! A bucket is a range of the leading bits of a number: its exponent and some bits of its mantissa. So the error is a
//! share of the number, whatever its size, and finding the bucket takes no logarithm.

use super::Partial;
use super::counters::Counters;
use crate::wire::packed;
use serde::{Deserialize, Serialize, Serializer};

/// Bits of the mantissa that tell buckets apart.
const BITS: u32 = 7;
const SHIFT: u32 = 52 - BITS;
/// Of all positive numbers
const BUCKETS: usize = 1 << (63 - SHIFT);
/// The middle of a bucket is at most this share of a number away from it.
pub(super) const RELATIVE_ERROR: f64 = 1.0 / (1 << (BITS + 1)) as f64;

/// Numbers, by bucket.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Sketch {
    negative: Buckets,
    zeros: u64,
    positive: Buckets,
}

/// Counts of numbers by the leading bits of their size, from the bucket `first` on.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(try_from = "ReceivedBuckets")]
struct Buckets {
    first: usize,
    #[serde(serialize_with = "packed_hits")]
    hits: Counters,
    total: u64,
}

/// Most hits are few: they are sent in as many bytes as the largest needs.
fn packed_hits<S: Serializer>(hits: &Counters, serializer: S) -> Result<S::Ok, S::Error> {
    let hits: Vec<i64> = hits.iter().map(u64::cast_signed).collect();
    packed::serialize(&hits, serializer)
}

/// Buckets from another node, to be checked: far ones would take a lot of memory when they are merged.
#[derive(Deserialize)]
struct ReceivedBuckets {
    first: usize,
    #[serde(with = "packed")]
    hits: Vec<i64>,
    total: u64,
}

impl TryFrom<ReceivedBuckets> for Buckets {
    type Error = &'static str;

    fn try_from(received: ReceivedBuckets) -> Result<Self, Self::Error> {
        let ReceivedBuckets { first, hits, total } = received;
        if first.saturating_add(hits.len()) > BUCKETS {
            return Err("invalid histogram bucket index");
        }
        let counts = || hits.iter().map(|hits| hits.cast_unsigned());
        if counts().try_fold(0, u64::checked_add) != Some(total) {
            return Err("histogram bucket counts do not match the total");
        }
        let hits = Counters::new(counts(), total);
        Ok(Self { first, hits, total })
    }
}

impl Sketch {
    /// Counts a number `times` times. It must be a number.
    pub(super) fn add(&mut self, value: f64, times: u64) {
        let bucket = bucket_of(value.abs());
        if value > 0.0 {
            self.positive.add(bucket, times);
        } else if value < 0.0 {
            self.negative.add(bucket, times);
        } else {
            self.zeros += times;
        }
    }

    /// Counts integers of which `least` and `greatest` are the ends.
    pub(super) fn add_ints(&mut self, values: &[i64], (least, greatest): (i64, i64)) {
        if least > 0 {
            self.positive.add_ints(values, (least, greatest));
        } else {
            values.iter().for_each(|value| self.add(*value as f64, 1));
        }
    }

    /// The memory that a sketch of these numbers would need, without building it.
    pub(super) fn bytes_for(numbers: impl Iterator<Item = f64>) -> usize {
        // The lowest and highest bucket of the negative numbers, and of the positive ones.
        let mut ranges = [(usize::MAX, 0); 2];
        let mut count = 0;
        for number in numbers.filter(|number| *number != 0.0) {
            let (lowest, highest) = &mut ranges[usize::from(number > 0.0)];
            let bucket = bucket_of(number.abs());
            *lowest = bucket.min(*lowest);
            *highest = bucket.max(*highest);
            count += 1;
        }
        let buckets = ranges.map(|(lowest, highest)| (highest + 1).saturating_sub(lowest));
        buckets.iter().sum::<usize>() * Counters::width_for(count)
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.negative.hits.shrink_to_fit();
        self.positive.hits.shrink_to_fit();
    }

    pub(super) fn count(&self) -> u64 {
        self.negative.total + self.zeros + self.positive.total
    }

    /// All numbers in order, up to the relative error, each with how often it was there.
    pub(super) fn in_order(&self) -> Vec<(f64, u64)> {
        let below = self.negative.used().rev().map(|(number, times)| (-number, times));
        let zeros = (self.zeros > 0).then_some((0.0, self.zeros));
        below.chain(zeros).chain(self.positive.used()).collect()
    }

    /// How many of them may differ.
    pub(super) fn buckets(&self) -> usize {
        self.negative.hits.len() + 1 + self.positive.hits.len()
    }

    /// The number with so many numbers below it, up to the relative error.
    pub(super) fn at(&self, rank: u64) -> f64 {
        if let Some(rank) = rank.checked_sub(self.negative.total) {
            return match rank.checked_sub(self.zeros) {
                Some(rank) => self.positive.at(rank),
                None => 0.0,
            };
        }
        // The greatest size is the least number.
        -self.negative.at(self.negative.total - 1 - rank)
    }
}

/// The bucket of a number that is not negative.
#[inline]
fn bucket_of(value: f64) -> usize {
    (value.to_bits() >> SHIFT) as usize
}

impl Buckets {
    /// Positive integers, whose ends make the room.
    fn add_ints(&mut self, values: &[i64], (least, greatest): (i64, i64)) {
        self.make_room(bucket_of(least as f64), bucket_of(greatest as f64), values.len() as u64);
        let first = self.first;
        let indexes = values.iter().map(|value| bucket_of(*value as f64).wrapping_sub(first));
        self.hits.add(indexes, 1);
    }

    fn add(&mut self, bucket: usize, times: u64) {
        self.make_room(bucket, bucket, times);
        self.hits.add(std::iter::once(bucket - self.first), times);
    }

    fn merge(&mut self, other: Self) {
        let Some(last) = other.hits.len().checked_sub(1) else {
            return;
        };
        self.make_room(other.first, other.first + last, other.total);
        self.hits.merge(other.first - self.first, &other.hits);
    }

    /// Prepares for `count` more numbers in the buckets `lowest..=highest`, and adds them to the total.
    #[inline]
    fn make_room(&mut self, lowest: usize, highest: usize, count: u64) {
        self.total += count;
        self.hits.widen_for(self.total);
        let len = self.hits.len();
        if len == 0 {
            self.first = lowest;
        }
        let before = self.first.saturating_sub(lowest);
        let after = (highest + 1).saturating_sub(self.first + len);
        if before > 0 || after > 0 {
            self.hits.pad(before, after);
            self.first -= before;
        }
    }

    /// The middles of buckets that have hits, with these.
    fn used(&self) -> impl DoubleEndedIterator<Item = (f64, u64)> {
        let hits = self.hits.iter().enumerate().filter(|(_, hits)| *hits > 0);
        hits.map(|(place, hits)| (middle(self.first + place), hits))
    }

    fn at(&self, rank: u64) -> f64 {
        let mut below = 0;
        for (bucket, hits) in (self.first..).zip(self.hits.iter()) {
            below += hits;
            if rank < below {
                return middle(bucket);
            }
        }
        self.first.checked_add(self.hits.len()).map_or(0.0, middle)
    }
}

/// The least number of a bucket.
fn border(bucket: usize) -> f64 {
    f64::from_bits((bucket as u64) << SHIFT)
}

fn middle(bucket: usize) -> f64 {
    let (low, high) = (border(bucket), border(bucket + 1));
    if high.is_finite() {
        low + (high - low) / 2.0
    } else {
        low
    }
}

impl Partial for Sketch {
    fn merge(&mut self, other: Self) {
        self.zeros += other.zeros;
        self.negative.merge(other.negative);
        self.positive.merge(other.positive);
    }

    fn scale(&mut self, times: u64) {
        self.zeros *= times;
        for buckets in [&mut self.negative, &mut self.positive] {
            buckets.total *= times;
            buckets.hits = Counters::new(buckets.hits.iter().map(|hits| hits * times), buckets.total);
        }
    }

    fn memory_bytes(&self) -> usize {
        self.negative.hits.memory_bytes() + self.positive.hits.memory_bytes()
    }
}
