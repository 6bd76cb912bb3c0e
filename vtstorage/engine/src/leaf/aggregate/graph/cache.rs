//! Builds the keys under which results are cached with a block. Blocks are immutable and their ids are never reused, so
//! a key that covers all other inputs needs no invalidation: a stale entry is never looked up again.

use crate::leaf::query::LeafQuery;
use crate::leaf::weights::RowWeight;
use common_plan::query::AggregateGroups;
use common_plan::query::graph::ServiceGraphQuery;
use std::hash::Hash;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::RowSet;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

/// Larger results are not cached, because they would evict data that other queries read.
const MAX_CACHED_BYTES: usize = 256 << 10;

/// The kinds of values that are cached with a block.
#[derive(Hash)]
pub(super) enum CachedValueKind {
    Calls,
    RootlessTraces,
}

/// Returns the cache key of a value that depends on `inputs` and on the query's tenant.
pub(super) fn key(query: &LeafQuery, kind: CachedValueKind, inputs: impl Hash) -> u128 {
    digest((kind, query.tenant().0, inputs))
}

/// Identifies the rows of a block that a query sees. The fingerprint of a set of blocks is the wrapping sum of theirs.
pub(super) fn fingerprint(query: &LeafQuery, block: &StoredBlock) -> u64 {
    // The set of superseded rows only grows, so the row count identifies it.
    let current_rows = query.view.current_rows_of_block(block).map(|rows| rows.count());
    digest((block.day, block.id, current_rows, query.slots_at(block.epoch()))) as u64
}

fn digest(value: impl Hash) -> u128 {
    let mut hasher = Xxh3Default::new();
    value.hash(&mut hasher);
    hasher.digest128()
}

/// Builds the cache keys for the calls of one query.
pub(super) struct CallCacheKeys {
    /// A hash of the filter, the functions and the sampling settings, in their wire format. Unlike their debug
    /// output, the wire format distinguishes all conditions.
    plan_hash: u128,
}

impl CallCacheKeys {
    pub(super) fn new(query: &LeafQuery, graph_query: &ServiceGraphQuery) -> Result<Self, StorageError> {
        let sampling = query
            .context
            .sampling_rules()
            .map(|rules| (rules.settings(), rules.confirmed_weights()));
        let encoded = postcard::to_stdvec(&(&query.plan.filter, graph_query, sampling))
            .map_err(|error| StorageError::corrupt("question", error.to_string()))?;
        Ok(Self {
            plan_hash: xxh3_128(&encoded),
        })
    }

    /// Returns the key of a block's calls. `sources` is the fingerprint of the blocks of each of its traces.
    pub(super) fn key_for_block(
        &self,
        query: &LeafQuery,
        block: &StoredBlock,
        sources: u64,
        hidden_rows: Option<&RowSet>,
    ) -> u128 {
        let first = query.plan.range.start.0.max(block.summary.min_start);
        let last = query.plan.range.end.0.min(block.summary.max_start);
        let inputs = (self.plan_hash, first, last, sources, hidden_rows.map(RowSet::words));
        key(query, CachedValueKind::Calls, inputs)
    }
}

/// The calls of a block.
pub(super) struct CachedCalls {
    pub(super) groups: AggregateGroups,
    /// Lets a cache hit flag the result as an estimate.
    pub(super) max_weight: RowWeight,
}

pub(super) fn store_calls(block: &StoredBlock, key: u128, groups: &AggregateGroups, max_weight: RowWeight) {
    let bytes = groups.memory_bytes();
    if bytes <= MAX_CACHED_BYTES {
        let groups = groups.clone();
        block.cache(key, Arc::new(CachedCalls { groups, max_weight }), bytes);
    }
}
