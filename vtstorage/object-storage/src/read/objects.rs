//! The objects that one query sees, and their blocks.

use super::caches::{OpenObject, OpenRun};
use super::prefetch::BlockRank;
use crate::format::ManifestBlockEntry;
use common_model::ids::TenantId;
use common_plan::query::{QueryPlan, QueryShape, TraceOrder};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockId;

pub(super) struct QueryObjects {
    pub(super) tenant: TenantId,
    /// The objects that have blocks of the tenant, sorted by id.
    all: Vec<Arc<OpenObject>>,
    /// The order in which the engine scans blocks, unless it is that of the view.
    scan_order: Option<TraceOrder>,
}

#[derive(Clone, Copy)]
pub(super) struct BlockInObject<'o> {
    pub(super) object: &'o OpenObject,
    pub(super) entry: &'o ManifestBlockEntry,
    pub(super) id: BlockId,
    pub(super) rank: BlockRank,
}

impl QueryObjects {
    pub(super) fn new(runs: &[Arc<OpenRun>], plan: &QueryPlan) -> Self {
        let has_tenant =
            |object: &&Arc<OpenObject>| object.entry.blocks.iter().any(|block| block.has_tenant(plan.tenant));
        let objects = runs.iter().flat_map(|run| &run.objects);
        let mut all: Vec<_> = objects.filter(has_tenant).cloned().collect();
        all.sort_unstable_by_key(|object| object.first_block_id);
        Self {
            tenant: plan.tenant,
            all,
            scan_order: match &plan.shape {
                QueryShape::Search { order, .. } | QueryShape::Ranking { order, .. } => Some(*order),
                QueryShape::Summaries(query) => Some(query.order),
                QueryShape::Rows(_) => Some(TraceOrder::Newest),
                _ => None,
            },
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &OpenObject> {
        self.all.iter().map(|object| &**object)
    }

    /// Returns the tenant's blocks, sorted by id.
    pub(super) fn blocks(&self) -> impl Iterator<Item = BlockInObject<'_>> {
        self.iter().flat_map(move |object| {
            let numbers = 0..object.entry.blocks.len();
            numbers.filter_map(move |number| self.block(object, number))
        })
    }

    /// Returns the object's block at position `number`, if it has spans of the tenant.
    pub(super) fn block<'o>(&self, object: &'o OpenObject, number: usize) -> Option<BlockInObject<'o>> {
        let entry = object
            .entry
            .blocks
            .get(number)
            .filter(|entry| entry.has_tenant(self.tenant))?;
        let id = BlockId(object.first_block_id.0 + number as u64);
        let rank = match self.scan_order {
            Some(TraceOrder::Newest) => (entry.max_start, id),
            Some(TraceOrder::Slowest) => (entry.max_duration, id),
            None => (object.day.0.into(), id),
        };
        Some(BlockInObject {
            object,
            entry,
            id,
            rank,
        })
    }

    pub(super) fn find(&self, id: BlockId) -> Result<BlockInObject<'_>, StorageError> {
        let found = || {
            let after = self.all.partition_point(|object| object.first_block_id <= id);
            let object = self.all.get(after.checked_sub(1)?)?;
            self.block(object, usize::try_from(id.0 - object.first_block_id.0).ok()?)
        };
        found().ok_or_else(|| StorageError::corrupt("manifest", "a block is missing"))
    }
}
