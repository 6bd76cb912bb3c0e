//! Tells without reading anything that a span is new, as nearly all are. It remembers a hash of each span that came lately, and of
//! all earlier ones in which seconds they start. A span that it cannot clear is a *suspect*, which the store looks for.

use crate::engine::batch::{SpanBatch, SpanRow};
use common::ids::{SpanId, TenantId};
use common::time::NANOS_PER_DAY;
use hashbrown::{HashMap, HashSet};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The hash of a trace id, and a span id.
pub(crate) type SpanKey = (u64, SpanId);

/// With which starts other records of a span id are looked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Starts {
    known: BTreeSet<u64>,
    /// One of the records has no start
    is_any: bool,
}

impl Starts {
    /// Any start, for what is known to have happened at about this time.
    pub(crate) fn around(time: u64) -> Self {
        Self {
            known: [time].into(),
            is_any: true,
        }
    }

    pub(crate) fn insert(&mut self, start: u64) {
        self.known.insert(start);
    }

    pub(crate) fn contains(&self, start: u64) -> bool {
        self.is_any || self.known.contains(&start)
    }

    /// When the other records may start. No span is taken to be sent in parts that lie more than a day apart.
    pub(crate) fn range(&self) -> RangeInclusive<u64> {
        let reach = if self.is_any { NANOS_PER_DAY } else { 0 };
        let first = self.known.first().map_or(0, |start| start.saturating_sub(reach));
        first..=self.known.last().map_or(0, |start| start.saturating_add(reach))
    }
}

/// The spans of a batch of which there may be other records.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    pub(crate) spans: BTreeMap<SpanKey, Starts>,
    /// Whether any came lately. If none did, the other records can only be in blocks
    pub(crate) are_recent: bool,
}

impl Suspects {
    fn add(&mut self, row: &SpanRow) -> &mut Starts {
        let starts = self.spans.entry((row.hash, row.span_id)).or_default();
        starts.known.insert(row.start);
        starts
    }
}

/// What is remembered of the spans that have come.
#[derive(Debug)]
pub(crate) struct RecentSpans {
    newer: Generation,
    older: Generation,
    /// When the spans start that neither generation has
    forgotten: Seconds,
    /// Spans that a generation takes
    limit: usize,
}

impl RecentSpans {
    /// Remembers the last `spans` spans at most, and half as many at least. `stored` is when the spans start that are there already.
    pub(crate) fn new(spans: usize, stored: impl Iterator<Item = RangeInclusive<u64>>) -> Self {
        let mut forgotten = Seconds::default();
        stored.for_each(|starts| forgotten.insert_range(&starts));
        let (mut newer, limit) = (Generation::default(), spans / 2);
        newer.reset(limit);
        Self {
            newer,
            older: Generation::default(),
            forgotten,
            limit,
        }
    }

    /// Makes room for the next batch. Spans in heads are never forgotten: they are the last `in_heads` that came.
    pub(crate) fn make_room(&mut self, in_heads: impl FnOnce() -> usize) {
        if self.newer.spans >= self.limit && self.newer.spans >= in_heads() {
            self.forgotten.extend(&self.older.seconds);
            self.older.reset(self.limit);
            std::mem::swap(&mut self.newer, &mut self.older);
        }
    }

    /// Remembers the spans of a batch, and gives those that may have come before.
    pub(crate) fn add(&mut self, batch: &SpanBatch) -> Suspects {
        let mut suspects = Suspects::default();
        let no_start = batch.no_start_column();
        let print = |row: &SpanRow| mix(hash_of_id(batch.tenant, row) ^ row.start);
        let prints: Vec<u64> = batch.rows.iter().map(print).collect();
        self.newer.spans += prints.len();
        self.newer.prints.fetch(&prints);
        self.older.prints.fetch(&prints);
        // Neighbours mostly start in the same second.
        let (mut second, mut is_forgotten) = (None, false);
        for (number, (row, print)) in batch.rows.iter().zip(prints).enumerate() {
            if second.replace(row.start / SECOND) != Some(row.start / SECOND) {
                self.newer.seconds.insert(row.start);
                is_forgotten = self.forgotten.contains(row.start);
            }
            let id = hash_of_id(batch.tenant, row);
            if no_start.is_some_and(|column| batch.row_cells(number).iter().any(|cell| cell.column == column)) {
                self.newer.without_start.insert(id);
            }
            let is_known = !self.newer.prints.insert(print) || self.older.prints.contains(print);
            let has_part = self.newer.without_start.contains(&id) || self.older.without_start.contains(&id);
            if is_known || has_part || is_forgotten {
                suspects.add(row).is_any |= has_part;
                suspects.are_recent |= is_known || has_part;
            }
        }
        suspects
    }
}

/// The spans that came in some time.
#[derive(Debug, Default)]
struct Generation {
    spans: usize,
    /// Of their ids with their starts
    prints: Fingerprints,
    /// Hashes of the ids of those that came without a start
    without_start: HashSet<u64>,
    seconds: Seconds,
}

impl Generation {
    /// Empties it for so many spans.
    fn reset(&mut self, spans: usize) {
        self.spans = 0;
        self.prints.reset(spans);
        self.without_start.clear();
        self.seconds.0.clear();
    }
}

fn hash_of_id(tenant: TenantId, row: &SpanRow) -> u64 {
    mix(row.hash.wrapping_add(tenant.0)) ^ mix(u64::from_le_bytes(row.span_id.0))
}

/// Makes each bit depend on all bits.
fn mix(bits: u64) -> u64 {
    let product = u128::from(bits) * 0x9e37_79b9_7f4a_7c15;
    product as u64 ^ (product >> 64) as u64
}

/// A set of hashes, of which it keeps 32 bits in a bucket that the other bits choose. A bucket is one line of the CPU's cache: waiting
/// for memory is most of what it costs to look a hash up.
#[derive(Debug, Default)]
struct Fingerprints {
    /// Filled from the front; zeros are free
    buckets: Vec<[u32; 16]>,
    /// The hashes whose bucket was full
    overflow: HashSet<u64>,
}

/// With so many hashes in a bucket on average, one in 200 overflows.
const PER_BUCKET: usize = 10;

impl Fingerprints {
    /// Empties it, and makes room for so many hashes.
    fn reset(&mut self, hashes: usize) {
        self.buckets.clear();
        self.buckets.resize(hashes / PER_BUCKET + 1, [0; 16]);
        self.overflow = HashSet::new();
    }

    /// The number of a hash's bucket, and what stands for it there.
    fn place(&self, hash: u64) -> (usize, u32) {
        let bucket = (u128::from(hash) * self.buckets.len() as u128) >> 64;
        (bucket as usize, (hash as u32).max(1))
    }

    /// Has the CPU fetch the buckets of hashes, which it does side by side where nothing depends on what they hold.
    fn fetch(&self, hashes: &[u64]) {
        let buckets = hashes.iter().filter_map(|hash| self.buckets.get(self.place(*hash).0));
        std::hint::black_box(buckets.fold(0, |any, [first, ..]| any | first));
    }

    /// Whether it is new.
    fn insert(&mut self, hash: u64) -> bool {
        let (bucket, print) = self.place(hash);
        let bucket = self.buckets.get_mut(bucket).map_or(&mut [][..], |bucket| bucket);
        if bucket.contains(&print) {
            return false;
        }
        let used = bucket.iter().filter(|print| **print != 0).count();
        match bucket.get_mut(used) {
            Some(free) => *free = print,
            None => return self.overflow.insert(hash),
        }
        true
    }

    fn contains(&self, hash: u64) -> bool {
        let (bucket, print) = self.place(hash);
        let has = |bucket: &[u32; 16]| bucket.contains(&print) || (bucket[15] != 0 && self.overflow.contains(&hash));
        self.buckets.get(bucket).is_some_and(has)
    }
}

const SECOND: u64 = 1_000_000_000;

/// A set of seconds, which are named by any of their nanoseconds. It has a bit for each, in words of 64.
#[derive(Debug, Default)]
struct Seconds(HashMap<u64, u64>);

impl Seconds {
    fn insert(&mut self, time: u64) {
        self.insert_range(&(time..=time));
    }

    fn insert_range(&mut self, times: &RangeInclusive<u64>) {
        let (first, last) = (times.start() / SECOND, times.end() / SECOND);
        for word in first / 64..=last / 64 {
            let (low, high) = (first.max(word * 64) % 64, last.min(word * 64 + 63) % 64);
            *self.0.entry(word).or_default() |= (u64::MAX << low) & (u64::MAX >> (63 - high));
        }
    }

    fn extend(&mut self, other: &Self) {
        for (word, bits) in &other.0 {
            *self.0.entry(*word).or_default() |= bits;
        }
    }

    fn contains(&self, time: u64) -> bool {
        let second = time / SECOND;
        let bits = self.0.get(&(second / 64));
        bits.is_some_and(|bits| bits >> (second % 64) & 1 == 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::batch::DecodeLimits;
    use crate::engine::store::testing::{message, noon, spans};
    use common::ids::Epoch;

    /// A thousand spans start in each second.
    fn add(recent: &mut RecentSpans, first: u64, count: u64) -> (usize, bool) {
        let otlp = message("shop", spans(first, count, 4));
        let batch = SpanBatch::decode(TenantId(0), Epoch(0), otlp, DecodeLimits { max_columns: 8 }).unwrap();
        recent.make_room(|| 0);
        let suspects = recent.add(&batch);
        (suspects.spans.len(), suspects.are_recent)
    }

    #[test]
    fn only_spans_that_came_before_are_suspects() {
        let mut recent = RecentSpans::new(100_000, std::iter::empty());
        assert_eq!(add(&mut recent, 0, 3_000), (0, false));
        assert_eq!(add(&mut recent, 2_990, 3_000), (10, true));
    }

    #[test]
    fn spans_are_suspects_where_forgotten_ones_start_in_their_second() {
        let mut recent = RecentSpans::new(1_000, std::iter::empty());
        for first in [0, 1_000, 2_000] {
            assert_eq!(add(&mut recent, first, 500), (0, false));
        }
        assert_eq!(add(&mut recent, 0, 10), (10, false));
        assert_eq!(add(&mut recent, 600, 10), (10, false));
        assert_eq!(add(&mut recent, 2_600, 10), (0, false));
    }

    #[test]
    fn what_was_stored_before_the_start_counts_as_forgotten() {
        let stored = noon().0 - 200 * SECOND..=noon().0 + SECOND;
        let mut recent = RecentSpans::new(1_000, std::iter::once(stored));
        assert_eq!(add(&mut recent, 1_990, 20), (10, false));
    }

    #[test]
    fn more_hashes_than_there_is_room_for_are_all_known() {
        let mut prints = Fingerprints::default();
        prints.reset(100);
        assert!((1..2_000).all(|number| prints.insert(mix(number))));
        assert!((1..2_000).all(|number| prints.contains(mix(number)) && !prints.insert(mix(number))));
        assert!(!(2_000..4_000).any(|number| prints.contains(mix(number))));
    }

    #[test]
    fn ranges_of_seconds() {
        for (first, last) in [(0, 0), (3, 63), (63, 64), (5, 200), (128, 191)] {
            let mut seconds = Seconds::default();
            seconds.insert_range(&(first * SECOND + 7..=last * SECOND + 9));
            assert!(
                (0..300)
                    .filter(|second| seconds.contains(second * SECOND))
                    .eq(first..=last)
            );
        }
    }
}
