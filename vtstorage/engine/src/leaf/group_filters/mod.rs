//! Rules out blocks through their group filters. A group is looked up when the query reaches its first block, so a
//! search that ends at the newest blocks pays for no other group.

#[cfg(test)]
mod tests;

use super::filter::{RowFilter, TokenCondition};
use super::query::TraceIndex;
use crate::store::{GroupFilterStore, PartitionFilters};
use common_model::date::Date;
use common_plan::query::text_filter::TextFilter;
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;
use std::sync::Arc;
use vtstorage_format::block::group_filter::{BlockMask, Token};
use vtstorage_format::block::{BlockLocation, BlockRows, StoredBlock};

/// The group filters as one query uses them.
pub(super) struct GroupFilterProbe {
    store: Arc<GroupFilterStore>,
    condition: Option<Arc<TokenCondition>>,
    /// See [`TokenCondition::for_fixed_field_searches`].
    searches: Vec<(Arc<TextFilter>, TokenCondition)>,
    /// Held during a lookup, because the other threads of the query usually need the same result next.
    state: Mutex<ProbeState>,
}

#[derive(Default)]
struct ProbeState {
    partitions: HashMap<Date, Arc<PartitionFilters>>,
    /// By filter id, and by the position of a search or `None` for the whole condition: the blocks that may match.
    results: HashMap<(u64, Option<usize>), BlockMask>,
    /// The tokens that were looked up in any filter.
    seen_tokens: HashSet<Token>,
    /// By partition, shard count and token: the results of [`GroupFilterStore::lookup_all`].
    scans: HashMap<(Date, u32, Token), HashMap<u64, BlockMask>>,
}

impl GroupFilterProbe {
    /// Returns `None` if group filters can rule out nothing for this filter.
    pub(super) fn new(store: Arc<GroupFilterStore>, filter: &RowFilter) -> Option<Self> {
        let condition = TokenCondition::new(filter).map(Arc::new);
        let searches = TokenCondition::for_fixed_field_searches(filter);
        (condition.is_some() || !searches.is_empty()).then(|| Self {
            store,
            condition,
            searches,
            state: Mutex::default(),
        })
    }

    /// Returns false only if no row of the block matches.
    pub(super) fn may_match(&self, block: &StoredBlock, index: &dyn TraceIndex) -> bool {
        let Some(condition) = &self.condition else {
            return true;
        };
        if matches!(block.location, BlockLocation::Local(_)) {
            self.may_satisfy(block, condition, None)
        } else {
            index.cold_block_may_match(block, condition)
        }
    }

    /// Tells the `rows` of a block which searches need to read only its ids, times and built-in numbers.
    pub(super) fn rule_out_texts(&self, block: &StoredBlock, rows: &mut BlockRows<'_>) {
        for (position, (text, condition)) in self.searches.iter().enumerate() {
            if !self.may_satisfy(block, condition, Some(position)) {
                rows.rule_out_text(text.clone());
            }
        }
    }

    /// Returns false only if the block is local and lacks the tokens. `search` identifies the condition.
    fn may_satisfy(&self, block: &StoredBlock, condition: &TokenCondition, search: Option<usize>) -> bool {
        let BlockLocation::Local(id) = block.location else {
            return true;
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
        let matching = state.results.entry((stored.id, search));
        *matching.or_insert_with(|| condition.matching_blocks(&stored.filter, lookup)) & bit != 0
    }
}
