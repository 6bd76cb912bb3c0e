//! The outcome of masking a value, and the cache that avoids masking a repeated value again.

use super::rules::MaskScope;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// The outcome of masking a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MaskOutcome<T> {
    Unchanged,
    Changed(T),
    /// The value is dropped together with the attribute that contains it.
    Dropped,
}

impl<T> MaskOutcome<T> {
    pub(super) fn map<U>(self, change: impl FnOnce(T) -> U) -> MaskOutcome<U> {
        match self {
            Self::Unchanged => MaskOutcome::Unchanged,
            Self::Changed(value) => MaskOutcome::Changed(change(value)),
            Self::Dropped => MaskOutcome::Dropped,
        }
    }
}

impl<T> From<Option<T>> for MaskOutcome<T> {
    fn from(changed: Option<T>) -> Self {
        changed.map_or(Self::Unchanged, Self::Changed)
    }
}

/// Number of matches per rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MaskMatchCounts(Vec<(usize, u64)>);

impl MaskMatchCounts {
    /// Iterates over (rule index, match count) for the rules that matched. The index refers to
    /// [`super::MaskRules::list`].
    pub fn iter(&self) -> impl Iterator<Item = (usize, u64)> + '_ {
        self.0.iter().copied()
    }

    pub(super) fn add(&mut self, rule: usize, matches: u64) {
        match self.0.iter_mut().find(|(index, _)| *index == rule) {
            Some((_, count)) => *count += matches,
            None => self.0.push((rule, matches)),
        }
    }

    /// Adds the counts of `other`.
    pub fn add_all(&mut self, other: &Self) {
        other.iter().for_each(|(rule, matches)| self.add(rule, matches));
    }
}

/// An outcome, and the match counts of the rules that caused it.
pub(super) type CountedMaskOutcome = (MaskOutcome<Vec<u8>>, MaskMatchCounts);

/// The hash of a string together with its rule scope, or the hash of a resource.
type MaskCacheKey = (u128, Option<MaskScope>);

/// A cache of recent outcomes. It is keyed by hash, so no unmasked data stays in memory.
pub(super) struct MaskOutcomeCache {
    entries: Cache<MaskCacheKey, Arc<CountedMaskOutcome>, MaskCacheWeighter>,
    seed: u64,
}

/// Capacity of the cache in bytes.
const CACHE_CAPACITY_BYTES: u64 = 8 << 20;
/// Size of a cache entry in bytes, excluding its string.
const ENTRY_OVERHEAD_BYTES: u64 = 192;

#[derive(Clone)]
struct MaskCacheWeighter;

impl Weighter<MaskCacheKey, Arc<CountedMaskOutcome>> for MaskCacheWeighter {
    fn weight(&self, _: &MaskCacheKey, result: &Arc<CountedMaskOutcome>) -> u64 {
        match &result.0 {
            MaskOutcome::Changed(bytes) => ENTRY_OVERHEAD_BYTES + bytes.len() as u64,
            MaskOutcome::Unchanged | MaskOutcome::Dropped => ENTRY_OVERHEAD_BYTES,
        }
    }
}

impl Default for MaskOutcomeCache {
    fn default() -> Self {
        Self {
            entries: Cache::with_weighter(4_096, CACHE_CAPACITY_BYTES, MaskCacheWeighter),
            seed: RandomState::new().hash_one(0_u8),
        }
    }
}

impl MaskOutcomeCache {
    /// Returns the cached outcome for `bytes`, or calls `compute` and caches its result.
    pub(super) fn get_or_compute(
        &self,
        bytes: &[u8],
        scope: Option<MaskScope>,
        compute: impl FnOnce() -> CountedMaskOutcome,
    ) -> CountedMaskOutcome {
        let key = (xxh3_128_with_seed(bytes, self.seed), scope);
        if let Some(cached) = self.entries.get(&key) {
            return CountedMaskOutcome::clone(&cached);
        }
        let result = compute();
        self.entries.insert(key, Arc::new(result.clone()));
        result
    }
}
