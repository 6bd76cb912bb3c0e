//! Numbers traces in the order of their hashes, which is the order of the rows in a block.
//!
//! A search for fragments identifies traces by their 64-bit hash alone, as the trace index does. Parents are matched by
//! span id, so two traces with the same hash do not produce calls between each other.

use common_model::invariant::DebugUnwrap;
use std::ops::Range;

/// Hashes in ascending order, with an index by their leading bits. Looking up the traces of a block reads
/// memory in ascending order, which a hash map would not.
pub(in crate::leaf) struct TraceHashes {
    hashes: Vec<u64>,
    /// The position of the first hash of each bucket, followed by the number of hashes.
    bucket_starts: Vec<u32>,
    shift: u32,
}

impl TraceHashes {
    /// `hashes` may contain duplicates, and should consist of sorted runs.
    pub(super) fn new(mut hashes: Vec<u64>) -> Self {
        // The stable sort merges the runs.
        hashes.sort();
        hashes.dedup();
        hashes.shrink_to_fit();
        Self::from_sorted(hashes)
    }

    /// `hashes` must be in ascending order. If the caller tells apart traces with equal hashes, it needs [`Self::numbers`].
    pub(in crate::leaf) fn from_sorted(hashes: Vec<u64>) -> Self {
        let buckets = hashes.len().max(2).next_power_of_two();
        let shift = u64::BITS - buckets.ilog2();
        let mut bucket_starts = vec![0; buckets + 1];
        for hash in &hashes {
            if let Some(count) = bucket_starts.get_mut((hash >> shift) as usize + 1) {
                *count += 1;
            }
        }
        let mut total = 0;
        for start in &mut bucket_starts {
            total += *start;
            *start = total;
        }
        Self {
            hashes,
            bucket_starts,
            shift,
        }
    }

    pub(in crate::leaf) fn len(&self) -> usize {
        self.hashes.len()
    }

    pub(in crate::leaf) fn hash(&self, trace: u32) -> u64 {
        self.hashes.get(trace as usize).copied().debug_unwrap_or_default()
    }

    pub(super) fn prefix(hash: u64) -> u32 {
        (hash >> u32::BITS) as u32
    }

    /// True if any trace has one of these [prefixes](Self::prefix), which are in ascending order.
    pub(super) fn has_any_prefix(&self, prefixes: &[u32]) -> bool {
        let Some(last) = self.hashes.last().copied().map(Self::prefix) else {
            return false;
        };
        // A sample has only the lowest hashes.
        let mut prefixes = prefixes.iter().take_while(|prefix| **prefix <= last);
        prefixes.any(|prefix| {
            let candidates = self.bucket(u64::from(*prefix) << u32::BITS).1;
            candidates.iter().any(|hash| Self::prefix(*hash) == *prefix)
        })
    }

    /// Returns the hashes that share the leading bits of `hash`, and the number of the first.
    #[inline]
    fn bucket(&self, hash: u64) -> (u32, &[u64]) {
        let bucket = (hash >> self.shift) as usize;
        match self.bucket_starts.get(bucket..bucket + 2) {
            Some(&[start, end]) => (
                start,
                self.hashes.get(start as usize..end as usize).debug_unwrap_or_default(),
            ),
            _ => (0, &[]),
        }
    }

    /// Returns the numbers of all traces with this hash.
    #[inline]
    pub(in crate::leaf) fn numbers(&self, hash: u64) -> Range<u32> {
        let (first, candidates) = self.bucket(hash);
        // Nearly all buckets have no more than one hash, unless the traces are a sample.
        let start = match candidates {
            [] | [_] => 0,
            _ => candidates.partition_point(|other| *other < hash),
        };
        let equal = candidates.iter().skip(start).take_while(|other| **other == hash);
        first + start as u32..first + (start + equal.count()) as u32
    }

    /// Returns the number of the trace with this hash.
    #[inline]
    pub(in crate::leaf) fn number(&self, hash: u64) -> Option<u32> {
        let (first, candidates) = self.bucket(hash);
        Some(first + candidates.binary_search(&hash).ok()? as u32)
    }
}
