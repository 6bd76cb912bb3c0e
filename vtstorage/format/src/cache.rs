//! A cache that is limited by the total size of its values.

use quick_cache::Weighter;
use quick_cache::sync::Cache;
use std::hash::Hash;

/// Approximate memory overhead per cache entry, in bytes.
const ENTRY_OVERHEAD: u64 = 128;

#[derive(Clone)]
struct StoredSizeWeighter;

impl<K, V> Weighter<K, (V, u64)> for StoredSizeWeighter {
    fn weight(&self, _: &K, (_, bytes): &(V, u64)) -> u64 {
        bytes + ENTRY_OVERHEAD
    }
}

/// A cache whose values are inserted together with their size.
pub struct SizeLimitedCache<K, V>(Cache<K, (V, u64), StoredSizeWeighter>);

impl<K: Eq + Hash, V: Clone> SizeLimitedCache<K, V> {
    /// `typical_value_bytes` determines the number of shards. A cache for large values needs few, because a value that
    /// is larger than a shard is not kept.
    pub fn new(bytes: u64, typical_value_bytes: u64) -> Self {
        let values = usize::try_from(bytes / typical_value_bytes)
            .unwrap_or(usize::MAX)
            .max(16);
        Self(Cache::with_weighter(values, bytes, StoredSizeWeighter))
    }

    pub fn get(&self, key: &K) -> Option<V> {
        self.0.get(key).map(|(value, _)| value)
    }

    pub fn contains(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    pub fn insert(&self, key: K, value: V, bytes: usize) {
        self.0.insert(key, (value, bytes as u64));
    }

    pub fn set_capacity(&self, bytes: u64) {
        self.0.set_capacity(bytes);
    }

    /// Returns the total size of all entries.
    pub fn bytes(&self) -> u64 {
        self.0.weight()
    }
}
