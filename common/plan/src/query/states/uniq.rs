//! The state of distinct counts.

use super::MergeableState;
use super::key_set::DistinctHashes;
use crate::query::scalar::parse_canonical_int;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Counts distinct tuples of values, up to `limit` unless that is 0. Tuples are identified by 64-bit hashes: with ten
/// million tuples, the probability of a collision is about 1 in 300,000.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uniq {
    limit: u64,
    keys: DistinctHashes,
}

impl Uniq {
    /// Creates an empty state.
    pub fn new(limit: u64) -> Self {
        let keys = DistinctHashes::default();
        Self { limit, keys }
    }

    /// Adds an integer. It counts as the same value as its string form.
    pub fn update_i64(&mut self, value: i64) {
        self.insert(xxh3_64_with_seed(&value.to_le_bytes(), INTEGER_SEED));
    }

    /// Adds a value, or a tuple of values encoded by `encode_tuple`.
    pub fn update_text(&mut self, value: &str) {
        match parse_canonical_int(value) {
            Some(int) => self.update_i64(int),
            None => self.insert(Self::key_of_text(value.as_bytes())),
        }
    }

    /// Returns the key of a string that is not an integer, for [`Self::insert`].
    pub fn key_of_text(text: &[u8]) -> u64 {
        xxh3_64(text)
    }

    /// Adds a tuple of more than one value; `buffer` saves allocations.
    pub fn update_tuple<'v>(&mut self, values: impl IntoIterator<Item = &'v str>, buffer: &mut String) {
        buffer.clear();
        encode_tuple(values, buffer);
        self.update_text(buffer);
    }

    /// The number of distinct tuples.
    pub fn count(&self) -> u64 {
        let count = self.keys.count();
        if self.limit > 0 { count.min(self.limit) } else { count }
    }

    /// True if the limit is reached, so that more values would not change the result.
    pub fn is_full(&self) -> bool {
        self.limit > 0 && self.keys.count() >= self.limit
    }

    /// Keeps only the count. No state that is merged with this one may have any of its values.
    pub(crate) fn discard_values(&mut self) {
        self.keys.discard_all();
    }

    /// Adds a value by its key.
    #[inline]
    pub fn insert(&mut self, key: u64) {
        if !self.is_full() {
            self.keys.insert(key);
        }
    }
}

/// Hash seed that distinguishes integers from eight-byte strings.
const INTEGER_SEED: u64 = 1;

/// Encodes values as one string, so that different tuples of the same length give different strings.
fn encode_tuple<'v>(values: impl IntoIterator<Item = &'v str>, out: &mut String) {
    for value in values {
        // The length prefix delimits the value. The letter prevents the string from parsing as an integer.
        let _ = std::fmt::Write::write_fmt(out, format_args!("{}s{value}", value.len()));
    }
}

impl MergeableState for Uniq {
    fn scale(&mut self, _: u64) {}

    fn merge(&mut self, other: Self) {
        if !self.is_full() {
            self.keys.merge(other.keys);
        }
    }

    fn memory_bytes(&self) -> usize {
        self.keys.memory_bytes()
    }
}
