//! How many values are distinct.

use super::super::scalar::parse_canonical_int;
use super::Partial;
use super::key_set::KeySet;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Distinct tuples of values, at most `limit` of them unless that is 0. They are told apart by 64-bit hashes: that two of
/// ten million are taken for one happens once in some 300,000 times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uniq {
    limit: u64,
    keys: KeySet,
}

impl Uniq {
    /// No values yet.
    pub fn new(limit: u64) -> Self {
        let keys = KeySet::default();
        Self { limit, keys }
    }

    /// Adds an integer, which is the same value as its text.
    pub fn update_i64(&mut self, value: i64) {
        self.insert(xxh3_64_with_seed(&value.to_le_bytes(), INTEGER));
    }

    /// Adds a value, or a tuple of values in the form of [`encode_tuple`].
    pub fn update_text(&mut self, value: &str) {
        match parse_canonical_int(value) {
            Some(int) => self.update_i64(int),
            None => self.insert(xxh3_64(value.as_bytes())),
        }
    }

    /// Adds a tuple of more than one value; `buffer` saves allocations.
    pub fn update_tuple<'v>(&mut self, values: impl IntoIterator<Item = &'v str>, buffer: &mut String) {
        buffer.clear();
        encode_tuple(values, buffer);
        self.update_text(buffer);
    }

    /// The number of distinct tuples.
    pub fn count(&self) -> u64 {
        let count = self.keys.len() as u64;
        if self.limit > 0 { count.min(self.limit) } else { count }
    }

    /// More values would not change the result.
    pub fn is_full(&self) -> bool {
        self.limit > 0 && self.keys.len() as u64 >= self.limit
    }

    fn insert(&mut self, key: u64) {
        if !self.is_full() {
            self.keys.insert(key);
        }
    }
}

/// The seed that keeps integers apart from texts of eight bytes.
const INTEGER: u64 = 1;

/// Writes values as one text, so that different tuples of the same length give different texts.
fn encode_tuple<'v>(values: impl IntoIterator<Item = &'v str>, out: &mut String) {
    for value in values {
        // The length in front tells where the value ends; the letter keeps the text from being an integer.
        let _ = std::fmt::Write::write_fmt(out, format_args!("{}s{value}", value.len()));
    }
}

impl Partial for Uniq {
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
