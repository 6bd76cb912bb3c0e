//! The buckets of duration histograms.
//!
//! A count of the durations below a threshold is exact only if the threshold is a bucket boundary. So the logarithmic
//! grid includes the rows of the web UI's heatmap, and each threshold that histograms and SLOs commonly use is a bucket
//! of its own, which serves both `<` and `<=`. Empty buckets are not stored, so these cost nothing.

use super::ByteList;
use common_model::invariant::DebugUnwrap;
use prost::encoding::encode_varint;
use std::sync::LazyLock;
use xxhash_rust::xxh3::Xxh3Default;

/// The heatmap has 18 buckets per power of ten. Eleven times as many keep the error of a quantile below 1 %, including
/// the error of the sketch that the buckets are added to.
const BUCKETS_PER_DECADE: u32 = 18 * 11;

/// Maximum relative distance between a duration and the [midpoint](midpoints) of its bucket, for durations above a microsecond.
pub const RELATIVE_ERROR: f64 = 0.006;

/// These numbers, multiplied by any power of ten, are buckets of their own.
const ROUND_NUMBERS: [u64; 13] = [10, 14, 15, 20, 25, 30, 40, 50, 60, 70, 75, 80, 90];

/// These durations in nanoseconds, multiplied by any power of two, are buckets of their own. They are the bucket bounds
/// of power-of-two histograms, of span metrics and of service graph metrics.
const DOUBLING_BASES: [u64; 3] = [1, 1_000_000, 100_000_000];

/// Number of low bits of a duration as `f64` that [`BucketTable::first_candidates`] ignores. It keeps the exponent and
/// seven bits of the mantissa.
const IGNORED_BITS: u32 = 52 - 7;

static TABLE: LazyLock<BucketTable> = LazyLock::new(BucketTable::new);

struct BucketTable {
    /// The smallest duration of each bucket, in ascending order. Bucket 0 holds only the duration 0.
    starts: Vec<u64>,
    midpoints: Vec<u64>,
    /// For each value of [`leading_bits`], a bucket that is not after the bucket of any such duration, and close to it.
    first_candidates: Vec<u16>,
}

fn leading_bits(nanos: u64) -> usize {
    ((nanos.max(1) as f64).to_bits() - 1f64.to_bits()) as usize >> IGNORED_BITS
}

impl BucketTable {
    fn new() -> Self {
        let grid = (0..=19 * BUCKETS_PER_DECADE).map(|step| f64::from(step) / f64::from(BUCKETS_PER_DECADE));
        let mut starts: Vec<u64> = grid.map(|exponent| 10f64.powf(exponent).ceil() as u64).collect();
        let multiples = |first: u64, factor: u64| std::iter::successors(Some(first), move |n| n.checked_mul(factor));
        let round = ROUND_NUMBERS.into_iter().flat_map(|number| multiples(number, 10));
        let doubled = DOUBLING_BASES.into_iter().flat_map(|base| multiples(base, 2));
        starts.extend(round.chain(doubled).flat_map(|threshold| [threshold, threshold + 1]));
        starts.push(0);
        starts.sort_unstable();
        starts.dedup();
        let first_candidate = |bits: usize| {
            starts
                .partition_point(|start| leading_bits(*start) < bits)
                .saturating_sub(1)
        };
        let first_candidates = (0..=leading_bits(u64::MAX)).map(|bits| first_candidate(bits) as u16);
        let ends = starts.iter().skip(1).map(|next| next - 1).chain([u64::MAX]);
        Self {
            midpoints: starts
                .iter()
                .zip(ends)
                .map(|(start, end)| start.midpoint(end))
                .collect(),
            first_candidates: first_candidates.collect(),
            starts,
        }
    }
}

/// Returns the number of buckets.
pub fn count() -> u16 {
    TABLE.starts.len() as u16
}

/// Returns the bucket of a duration in nanoseconds.
#[inline]
pub fn bucket_of(nanos: u64) -> u16 {
    let table = &*TABLE;
    let mut bucket = table
        .first_candidates
        .get(leading_bits(nanos))
        .copied()
        .debug_unwrap_or_default();
    while (table.starts.get(usize::from(bucket) + 1)).is_some_and(|next| *next <= nanos) {
        bucket += 1;
    }
    bucket
}

/// Returns the smallest duration in a bucket.
pub fn start(bucket: u16) -> u64 {
    TABLE.starts.get(usize::from(bucket)).copied().unwrap_or(u64::MAX)
}

/// Returns, for each bucket, the duration that stands for all durations in it.
pub fn midpoints() -> &'static [u64] {
    &TABLE.midpoints
}

/// A hash of all boundaries. It is part of the format version, because `powf` may round differently on other platforms.
pub(super) fn fingerprint() -> u64 {
    let mut hasher = Xxh3Default::new();
    TABLE
        .starts
        .iter()
        .for_each(|start| hasher.update(&start.to_le_bytes()));
    hasher.digest()
}

/// In a histogram, each non-empty bucket takes one byte: four bits for its distance from the previous one, and four for
/// its count. This value means that the number follows as a varint.
const ESCAPE: u64 = 15;

/// Sums up a histogram. It is reused for many cells.
pub(super) struct BucketCounts {
    counts: Vec<u64>,
    /// A bit for each non-empty bucket, because most cells have few rows that lie far apart.
    used: Vec<u64>,
    /// The lowest and the highest non-empty bucket.
    lowest: usize,
    highest: usize,
}

impl BucketCounts {
    pub(super) fn new() -> Self {
        let buckets = usize::from(count());
        Self {
            counts: vec![0; buckets],
            used: vec![0; buckets.div_ceil(64)],
            lowest: usize::MAX,
            highest: 0,
        }
    }

    /// Adds a number of rows to each of some buckets.
    #[inline]
    pub(super) fn add(&mut self, buckets: impl Iterator<Item = (u16, u64)>) {
        // Local variables stay in registers.
        let (counts, used) = (self.counts.as_mut_slice(), self.used.as_mut_slice());
        let (mut lowest, mut highest) = (self.lowest, self.highest);
        for (bucket, rows) in buckets {
            let bucket = usize::from(bucket);
            if let (Some(count), Some(word)) = (counts.get_mut(bucket), used.get_mut(bucket / 64)) {
                *count += rows;
                *word |= 1 << (bucket % 64);
                lowest = lowest.min(bucket);
                highest = highest.max(bucket);
            }
        }
        (self.lowest, self.highest) = (lowest, highest);
    }

    /// Appends the encoded histogram to `out`, and empties it.
    pub(super) fn drain_into(&mut self, out: &mut ByteList) {
        let mut previous = 0;
        for index in self.lowest / 64..=self.highest / 64 {
            let mut word = std::mem::take(&mut self.used[index]);
            while word != 0 {
                let bucket = index * 64 + word.trailing_zeros() as usize;
                word &= word - 1;
                let distance = (bucket - previous) as u64;
                let count = std::mem::take(&mut self.counts[bucket]);
                out.bytes.push(((distance.min(ESCAPE) << 4) | count.min(ESCAPE)) as u8);
                for number in [distance, count] {
                    if number >= ESCAPE {
                        encode_varint(number, &mut out.bytes);
                    }
                }
                previous = bucket;
            }
        }
        self.lowest = usize::MAX;
        self.highest = 0;
        out.ends.push(out.bytes.len() as u32);
    }
}

/// Returns `nibble` or the varint that it announces, and the remaining bytes.
#[inline]
fn unescape(nibble: u64, bytes: &[u8]) -> Option<(u64, &[u8])> {
    if nibble != ESCAPE {
        return Some((nibble, bytes));
    }
    match bytes.split_first()? {
        (&byte, rest) if byte < 0x80 => Some((byte.into(), rest)),
        _ => read_long_varint(bytes),
    }
}

#[cold]
fn read_long_varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    postcard::take_from_bytes(bytes).ok()
}

/// Returns the non-empty buckets of a histogram in ascending order, with their counts.
#[inline]
pub fn decode_histogram(mut bytes: &[u8]) -> impl Iterator<Item = (u16, u64)> {
    let mut bucket: u16 = 0;
    std::iter::from_fn(move || {
        let byte = u64::from(*bytes.split_off_first()?);
        let (distance, rest) = unescape(byte >> 4, bytes)?;
        let (count, rest) = unescape(byte & ESCAPE, rest)?;
        bytes = rest;
        bucket = bucket.wrapping_add(distance as u16);
        Some((bucket, count))
    })
}
