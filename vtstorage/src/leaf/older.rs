//! Days that lie elsewhere than in the store, as a part of a query's view.

use super::query::{Query, TraceIndex};
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::store::View;
use common::ids::TenantId;
use common::otlp::SharedResources;
use common::schedule::WorkPool;
use common::time::TimeRange;
use std::sync::Arc;

/// The days before those that a store is read for.
pub(crate) struct OlderDays {
    pub(crate) first_local_day: u32,
    /// Ascending by id. A look-up of traces needs none but those that the index gives
    pub(crate) blocks: Vec<Arc<StoredBlock>>,
    pub(crate) index: Arc<dyn TraceIndex>,
    /// Where the query runs, if not on the store's threads
    pub(crate) pool: Option<Arc<WorkPool>>,
}

impl OlderDays {
    pub(super) fn add_to(self, query: &mut Query) {
        query.view.keep_from(self.first_local_day);
        query.index = Arc::new(BothIndexes {
            first_local_day: self.first_local_day,
            local_view: query.view.clone(),
            local: query.index.clone(),
            older: self.index,
        });
        query.view.add_earlier_days(self.blocks);
        if let Some(pool) = self.pool {
            query.pool = pool;
        }
    }
}

struct BothIndexes {
    first_local_day: u32,
    local_view: View,
    local: Arc<dyn TraceIndex>,
    older: Arc<dyn TraceIndex>,
}

impl TraceIndex for BothIndexes {
    fn blocks_of_traces(
        &self,
        view: &View,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        let mut found = self.local.blocks_of_traces(&self.local_view, tenant, hashes)?;
        for (blocks, older) in found.iter_mut().zip(self.older.blocks_of_traces(view, tenant, hashes)?) {
            blocks.extend(older);
        }
        Ok(found)
    }

    fn blocks_of_traces_within(
        &self,
        view: &View,
        tenant: TenantId,
        hashes: &[u64],
        window: TimeRange,
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        let mut found = self
            .local
            .blocks_of_traces_within(&self.local_view, tenant, hashes, window)?;
        if window.start.day() < self.first_local_day {
            let older = self.older.blocks_of_traces_within(view, tenant, hashes, window)?;
            for (blocks, older) in found.iter_mut().zip(older) {
                blocks.extend(older);
            }
        }
        Ok(found)
    }

    fn traces_per_block(&self) -> usize {
        self.local.traces_per_block().max(self.older.traces_per_block())
    }

    fn resources(&self) -> Arc<SharedResources> {
        self.local.resources()
    }

    fn unreadable(&self, block: &StoredBlock, why: &StorageError) {
        if block.day >= self.first_local_day {
            self.local.unreadable(block, why);
        }
    }
}
