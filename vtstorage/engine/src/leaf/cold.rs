//! Adds cold partitions, which are in object storage, to a query's view.

use super::filter::TokenCondition;
use super::query::{LeafQuery, TraceIndex};
use crate::store::StoreView;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::otlp::ResourceCache;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::schedule::QueryThreadPool;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;

/// The partitions before `first_local_day`, which a query reads from object storage instead of the local store.
pub struct ColdPartitions {
    pub first_local_day: Date,
    /// Sorted by id. A lookup by trace id needs only the blocks that `index` returns.
    pub blocks: Vec<Arc<StoredBlock>>,
    pub index: Arc<dyn TraceIndex>,
    /// The pool that runs the query, if not the store's own.
    pub pool: Option<Arc<QueryThreadPool>>,
}

impl ColdPartitions {
    pub(super) fn add_to(self, query: &mut LeafQuery) {
        query.view.retain_from(self.first_local_day);
        // The ids of cold blocks are unrelated to those of local ones.
        let joined = &mut Arc::make_mut(&mut query.adjacency).partitions;
        joined.retain(|day, _| *day >= self.first_local_day);
        query.index = Arc::new(TieredTraceIndex {
            first_local_day: self.first_local_day,
            local_view: query.view.clone(),
            local: query.index.clone(),
            cold: self.index,
        });
        query.view.add_earlier_days(self.blocks);
        if let Some(pool) = self.pool {
            query.pool = pool;
        }
    }
}

/// The message of the [`QueryError::Unavailable`] with which a query stops if it needs its [`UnreadPartitions`].
pub const NEEDS_UNREAD_PARTITIONS: &str =
    "some traces begin in object storage, which this query did not read: extend the time range to their start";

/// The cold partitions that a query of recent data leaves out. The methods look for signs that this changes its result.
/// They may block on the local disk, but never access object storage.
pub trait UnreadPartitions: Send + Sync {
    /// True if a span seems to last until `time`.
    fn has_span_lasting_until(&self, time: UnixNanos) -> bool;

    /// True if a trace with one of these hashes seems to have spans in the partitions.
    fn has_any_trace(&self, hashes: &[u64]) -> bool;
}

impl LeafQuery {
    /// Fails if the query leaves out cold partitions, and `is_needed` finds that this would change its result.
    pub(super) fn check_unread(&self, is_needed: impl FnOnce(&dyn UnreadPartitions) -> bool) -> Result<(), QueryError> {
        match &self.distant_search.unread {
            Some(unread) if is_needed(&**unread) => Err(QueryError::Unavailable(NEEDS_UNREAD_PARTITIONS.to_owned())),
            _ => Ok(()),
        }
    }
}

/// Combines the local trace index with the index of the cold partitions.
struct TieredTraceIndex {
    first_local_day: Date,
    local_view: StoreView,
    local: Arc<dyn TraceIndex>,
    cold: Arc<dyn TraceIndex>,
}

impl TraceIndex for TieredTraceIndex {
    fn blocks_of_traces(
        &self,
        view: &StoreView,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        let mut found = self.local.blocks_of_traces(&self.local_view, tenant, hashes)?;
        for (blocks, cold) in found.iter_mut().zip(self.cold.blocks_of_traces(view, tenant, hashes)?) {
            blocks.extend(cold);
        }
        Ok(found)
    }

    fn blocks_of_traces_within(
        &self,
        view: &StoreView,
        tenant: TenantId,
        hashes: &[u64],
        window: TimeRange,
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        let mut found = self
            .local
            .blocks_of_traces_within(&self.local_view, tenant, hashes, window)?;
        if window.start.day() < self.first_local_day {
            let cold = self.cold.blocks_of_traces_within(view, tenant, hashes, window)?;
            for (blocks, cold) in found.iter_mut().zip(cold) {
                blocks.extend(cold);
            }
        }
        Ok(found)
    }

    fn lookups_per_block_scan(&self) -> usize {
        self.local
            .lookups_per_block_scan()
            .max(self.cold.lookups_per_block_scan())
    }

    fn lookups_per_block_scan_on(&self, day: Date) -> usize {
        let index = if day < self.first_local_day {
            &self.cold
        } else {
            &self.local
        };
        index.lookups_per_block_scan()
    }

    fn resources(&self) -> Arc<ResourceCache> {
        self.local.resources()
    }

    fn cold_block_may_match(&self, block: &StoredBlock, condition: &Arc<TokenCondition>) -> bool {
        self.cold.cold_block_may_match(block, condition)
    }

    fn report_unreadable(&self, block: &StoredBlock, error: &StorageError) {
        if block.day >= self.first_local_day {
            self.local.report_unreadable(block, error);
        }
    }
}
