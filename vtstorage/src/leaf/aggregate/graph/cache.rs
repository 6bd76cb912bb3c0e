//! The keys under which results are cached with a block. Blocks are immutable and their ids are never reused, so a key that covers all
//! other inputs needs no invalidation: a stale entry is not looked up again.

use super::partners::Partners;
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::leaf::query::Query;
use common::query::Groups;
use common::query::graph::GraphQuery;
use std::hash::Hash;
use std::sync::Arc;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

/// Larger results are not cached: they would evict what other queries read.
const MAX_CACHED_BYTES: usize = 256 << 10;

/// The kinds of values that are cached with a block.
#[derive(Hash)]
pub(super) enum CachedValue {
    Directory,
    Neighbors,
    Calls,
}

/// The key of a value of the query's tenant that depends on `inputs`.
pub(super) fn key(query: &Query, value: CachedValue, inputs: impl Hash) -> u128 {
    digest((value, query.tenant().0, inputs))
}

/// Identifies the rows of a block that a query sees. The fingerprint of a set of blocks is the wrapping sum of theirs.
pub(super) fn fingerprint(query: &Query, block: &StoredBlock) -> u128 {
    // Superseded rows are only ever added, so their number identifies them.
    let current_rows = query.view.current_rows_of_block(block).map(|rows| rows.count());
    digest((block.day, block.id, current_rows, query.slots_at(block.epoch())))
}

fn digest(value: impl Hash) -> u128 {
    let mut hasher = Xxh3Default::new();
    value.hash(&mut hasher);
    hasher.digest128()
}

/// Makes the keys of the calls that one query finds.
pub(super) struct CacheKeys {
    /// A hash of the filter and the functions in their wire form, which distinguishes all conditions. Their debug output does not.
    plan: u128,
}

impl CacheKeys {
    pub(super) fn new(query: &Query, what: &GraphQuery) -> Result<Self, StorageError> {
        let encoded = postcard::to_stdvec(&(&query.plan.filter, what))
            .map_err(|error| StorageError::corrupt("question", error.to_string()))?;
        Ok(Self {
            plan: xxh3_128(&encoded),
        })
    }

    /// The key of a block's calls. `None` if they depend on the heads, which change with every request.
    pub(super) fn calls(&self, query: &Query, block: &StoredBlock, partners: &Partners) -> Option<u128> {
        let mut sources = fingerprint(query, block);
        for partner in partners
            .id_of(block)
            .map_or(&[][..], |source| partners.of_source(source))
        {
            sources = sources.wrapping_add(fingerprint(query, partners.block(*partner)?));
        }
        let first = query.plan.range.start.0.max(block.summary.min_start);
        let last = query.plan.range.end.0.min(block.summary.max_start);
        Some(key(query, CachedValue::Calls, (self.plan, first, last, sources)))
    }
}

pub(super) fn store_calls(block: &StoredBlock, key: u128, groups: &Groups) {
    let bytes = groups.memory_bytes();
    if bytes <= MAX_CACHED_BYTES {
        block.cache(key, Arc::new(groups.clone()), bytes);
    }
}
