//! Rules out blocks through their group filters. A group is looked up when the query reaches its first block, so a
//! search that ends at the newest blocks pays for no other group.

#[cfg(test)]
mod tests;

use super::filter::{RowFilter, TokenCondition};
use super::query::TraceIndex;
use crate::store::{GroupFilterStore, PartitionFilters};
use common_model::date::Date;
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;
use std::sync::Arc;
use vtstorage_format::block::group_filter::{BlockMask, Token};
use vtstorage_format::block::{BlockLocation, StoredBlock};

/// The group filters as one query uses them.
pub(super) struct GroupFilterProbe {
    store: Arc<GroupFilterStore>,
    condition: Arc<TokenCondition>,
    /// Held during a lookup, because the other threads of the query usually need the same result next.
    state: Mutex<ProbeState>,
}

#[derive(Default)]
struct ProbeState {
    partitions: HashMap<Date, Arc<PartitionFilters>>,
    /// By filter id: the blocks that may match.
    results: HashMap<u64, BlockMask>,
    /// The tokens that were looked up in any filter.
    seen_tokens: HashSet<Token>,
    /// By partition, shard count and token: the results of [`GroupFilterStore::lookup_all`].
    scans: HashMap<(Date, u32, Token), HashMap<u64, BlockMask>>,
}

impl GroupFilterProbe {
    /// Returns `None` if group filters can rule out no block for this filter.
    pub(super) fn new(store: Arc<GroupFilterStore>, filter: &RowFilter) -> Option<Self> {
        Some(Self {
            store,
            condition: TokenCondition::new(filter)?.into(),
            state: Mutex::default(),
        })
    }

    /// Returns false only if no row of the block matches.
    pub(super) fn may_match(&self, block: &StoredBlock, index: &dyn TraceIndex) -> bool {
        let BlockLocation::Local(id) = block.location else {
            return index.cold_block_may_match(block, &self.condition);
        };
        let state = &mut *self.state.lock();
        // If the index is unreadable, opening the block reports that.
        let load = || self.store.partition(block.day).unwrap_or_default();
        let partition = &**state.partitions.entry(block.day).or_insert_with(load);
        let Some((stored, bit)) = partition.find(id) else {
            return true;
        };
        let lookup = |token: Token| {
            // A query that needs a token in a second group usually needs it in all of them.
            if stored.filter.shard_of(token).is_none() || state.seen_tokens.insert(token) {
                return self.store.lookup(stored, token);
            }
            let scan = state.scans.entry((block.day, stored.filter.shard_count(), token));
            let scan = scan.or_insert_with(|| self.store.lookup_all(partition, stored, token));
            let found = scan.get(&stored.id).copied();
            found.unwrap_or_else(|| self.store.lookup(stored, token))
        };
        let matching = state.results.entry(stored.id);
        *matching.or_insert_with(|| self.condition.matching_blocks(&stored.filter, lookup)) & bit != 0
    }
}
