//! Decides which blocks of a scan keep their decoded columns in the page cache: the newest ones, as many as fit. Caching
//! more would only evict pages that other queries use, and a repeat of this query would still get no cache hits.

use common_plan::query::{Column, SpanField};
use std::sync::Arc;
use vtstorage_format::block::{CachePolicy, StoredBlock};

/// Approximate size of one value of a typical decoded column, in bytes.
const BYTES_PER_VALUE: u64 = 2;

pub(super) struct PageCacheAdmission {
    first_cached: usize,
}

impl PageCacheAdmission {
    /// Creates the policy for a query that reads `column_count` typical columns of `blocks`, which are ordered oldest
    /// first.
    pub(super) fn new(blocks: &[Arc<StoredBlock>], column_count: usize) -> Self {
        let cache = blocks.first().and_then(|block| block.chunks().page_cache());
        let row_bytes = column_count as u64 * BYTES_PER_VALUE;
        let sizes = Vec::from_iter(blocks.iter().map(|block| u64::from(block.summary.rows) * row_bytes));
        Self::for_sizes(&sizes, cache.map_or(0, |cache| cache.capacity()))
    }

    /// Creates the policy for a query that reads `columns`, and one more for its filter.
    pub(super) fn for_columns(blocks: &[Arc<StoredBlock>], columns: &[Column]) -> Self {
        let typical_columns = |column: &Column| match column {
            // Times take eight bytes, and a computed column has several inputs.
            Column::Field(SpanField::Start | SpanField::End) | Column::Computed(_) => 4,
            _ => 1,
        };
        Self::new(blocks, columns.iter().map(typical_columns).sum::<usize>() + 1)
    }

    fn for_sizes(block_bytes: &[u64], capacity: u64) -> Self {
        let mut limit = capacity / 4 * 3;
        // A repeat would decode most blocks anyway, so other queries have more use for the cache.
        if block_bytes.iter().sum::<u64>() / 2 > limit {
            limit = capacity / 4;
        }
        let mut used = 0;
        let last_uncached = block_bytes.iter().rposition(|bytes| {
            used += bytes;
            used > limit
        });
        let first_cached = last_uncached.map_or(0, |last| last + 1);
        Self { first_cached }
    }

    /// Returns the cache policy for the block with this index.
    pub(super) fn policy_for(&self, block_index: usize) -> CachePolicy {
        if block_index < self.first_cached {
            CachePolicy::NoFill
        } else {
            CachePolicy::Fill
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_far_larger_than_the_cache_leaves_most_of_it_to_others() {
        let cached_blocks =
            |blocks: usize| PageCacheAdmission::for_sizes(&vec![10; blocks], 1_000).first_cached..blocks;
        assert_eq!([50, 100, 400].map(cached_blocks), [0..50, 25..100, 375..400]);
    }
}
