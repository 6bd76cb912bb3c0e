//! The objects that one query sees, and their blocks.

use super::ahead::Rank;
use super::caches::{OpenObject, OpenRun};
use crate::bucket::format::BlockEntry;
use crate::engine::block::BlockId;
use crate::engine::error::StorageError;
use common::ids::TenantId;
use common::query::{Plan, Shape};
use std::sync::Arc;

pub(super) struct Objects {
    pub(super) tenant: TenantId,
    /// Those with blocks of the tenant, ascending by id
    all: Vec<Arc<OpenObject>>,
    /// Whether `leaf` goes through blocks by their time, and not as the view has them
    goes_by_time: bool,
}

#[derive(Clone, Copy)]
pub(super) struct BlockInObject<'o> {
    pub(super) object: &'o OpenObject,
    pub(super) entry: &'o BlockEntry,
    pub(super) id: BlockId,
    pub(super) rank: Rank,
}

impl Objects {
    pub(super) fn new(runs: &[Arc<OpenRun>], plan: &Plan) -> Self {
        let has_tenant = |object: &&Arc<OpenObject>| object.entry.blocks.iter().any(|block| block.has(plan.tenant));
        let objects = runs.iter().flat_map(|run| &run.objects);
        let mut all: Vec<_> = objects.filter(has_tenant).cloned().collect();
        all.sort_unstable_by_key(|object| object.first);
        Self {
            tenant: plan.tenant,
            all,
            goes_by_time: matches!(
                plan.shape,
                Shape::Search { .. } | Shape::Ranking { .. } | Shape::Rows(_) | Shape::Summaries(_)
            ),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &OpenObject> {
        self.all.iter().map(|object| &**object)
    }

    /// Those of the tenant, ascending by id.
    pub(super) fn blocks(&self) -> impl Iterator<Item = BlockInObject<'_>> {
        self.iter().flat_map(move |object| {
            let numbers = 0..object.entry.blocks.len();
            numbers.filter_map(move |number| self.block(object, number))
        })
    }

    /// The block of an object with this number, if it has spans of the tenant.
    pub(super) fn block<'o>(&self, object: &'o OpenObject, number: usize) -> Option<BlockInObject<'o>> {
        let entry = object.entry.blocks.get(number).filter(|entry| entry.has(self.tenant))?;
        let id = BlockId(object.first.0 + number as u64);
        let rank = match self.goes_by_time {
            true => (entry.max_start, id),
            false => (object.day.into(), id),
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
            let after = self.all.partition_point(|object| object.first <= id);
            let object = self.all.get(after.checked_sub(1)?)?;
            self.block(object, usize::try_from(id.0 - object.first.0).ok()?)
        };
        found().ok_or_else(|| StorageError::corrupt("manifest", "a block is missing"))
    }
}
