//! A mergeable uniform sample of strings (bottom-k sampling): each string gets a random priority, and those with the
//! lowest priorities are kept.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{MergeableState, SharedStr};
use crate::query::natural_order::OrderKey;

/// Minimum number of strings kept from a large input. At most twice as many are kept.
const SAMPLE_SIZE: usize = 4_096;

/// A sample of strings, and the size of the population it was drawn from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StringSample {
    /// Every string seen whose priority is at most `max_priority`.
    kept: Vec<(u64, SharedStr)>,
    #[serde(rename = "most")]
    max_priority: u64,
    seen: u64,
    bytes: usize,
}

impl Default for StringSample {
    fn default() -> Self {
        Self {
            kept: Vec::new(),
            max_priority: u64::MAX,
            seen: 0,
            bytes: 0,
        }
    }
}

impl StringSample {
    pub(super) fn add(&mut self, value: SharedStr) {
        // The priority is a hash of the string and its position, so that the same rows give the same sample.
        let priority = xxh3_64_with_seed(value.as_bytes(), self.seen);
        self.seen += 1;
        self.keep(priority, value);
    }

    /// Returns the number of strings seen.
    pub(super) fn count(&self) -> u64 {
        self.seen
    }

    /// Returns the string at approximately this rank in natural order.
    pub(super) fn value_at_rank(&self, rank: u64) -> SharedStr {
        let mut sorted: Vec<_> = self
            .kept
            .iter()
            .map(|(_, value)| (OrderKey::new(value), value))
            .collect();
        sorted.sort_unstable();
        let share = rank as f64 / self.seen.max(1) as f64;
        let index = ((share * sorted.len() as f64) as usize).min(sorted.len().saturating_sub(1));
        sorted
            .get(index)
            .map_or_else(SharedStr::default, |(_, value)| (*value).clone())
    }

    fn keep(&mut self, priority: u64, value: SharedStr) {
        if priority > self.max_priority {
            return;
        }
        self.bytes += value.len();
        self.kept.push((priority, value));
        if self.kept.len() >= 2 * SAMPLE_SIZE {
            let (_, (max_priority, _), _) = self
                .kept
                .select_nth_unstable_by_key(SAMPLE_SIZE, |(priority, _)| *priority);
            let max_priority = *max_priority;
            self.lower_threshold(max_priority);
        }
    }

    /// Lowers the threshold and drops the strings whose priority is above it.
    fn lower_threshold(&mut self, max_priority: u64) {
        self.max_priority = max_priority;
        self.kept.retain(|(priority, _)| *priority <= max_priority);
        self.bytes = self.kept.iter().map(|(_, value)| value.len()).sum();
    }
}

impl MergeableState for StringSample {
    fn merge(&mut self, other: Self) {
        self.seen += other.seen;
        if other.max_priority < self.max_priority {
            self.lower_threshold(other.max_priority);
        }
        other
            .kept
            .into_iter()
            .for_each(|(priority, value)| self.keep(priority, value));
    }

    /// The same strings now represent a larger population, so the sampling rate drops. Samples merged with this one are
    /// reduced to that rate.
    fn scale(&mut self, times: u64) {
        if self.seen > 0 && times > 1 {
            self.seen *= times;
            self.max_priority /= times;
            self.kept.iter_mut().for_each(|(priority, _)| *priority /= times);
        }
    }

    fn memory_bytes(&self) -> usize {
        self.kept.capacity() * (size_of::<(u64, SharedStr)>() + 16) + self.bytes
    }
}
