//! Drops data that a node no longer has to store: some slots of some epochs. Heads that contain any of it are flushed
//! first, and each block with such rows is then rewritten.
//!
//! A pass visits the blocks of each partition in the order of their ids. The output of a concurrent merge gets a higher
//! id than all existing blocks, so the pass reaches it too.

use super::{BlockEdit, BlockRewriter};
use crate::store::memory::view::StoreView;
use crate::store::reclaim::Urgency;
use common_cluster::{Extent, Slot, SlotSet};
use common_model::date::Date;
use common_model::ids::TenantId;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, CachePolicy, SlotRowSelection, StoredBlock};
use vtstorage_format::rows::RowSet;

/// A step starts no further block after this time, because its caller blocks incoming transfers.
const MAX_STEP_DURATION: Duration = Duration::from_secs(2);

/// The first block that a pass has not visited. The default is the start of the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DiscardCursor {
    day: Date,
    block: BlockId,
}

impl DiscardCursor {
    pub(super) fn at_partition(day: Date) -> Self {
        Self {
            day,
            block: BlockId::default(),
        }
    }

    fn after_block(block: &StoredBlock) -> Self {
        Self {
            day: block.day,
            block: BlockId(block.id.0 + 1),
        }
    }
}

/// A request for one step of a pass.
#[derive(Clone, Debug)]
pub struct DiscardStep {
    pub extent: Extent,
    pub from: DiscardCursor,
    /// A block is rewritten only if at least this percentage of its rows is in the extent.
    pub min_garbage_percent: u8,
}

/// The result of a step.
#[derive(Clone, Debug, Default)]
pub struct DiscardProgress {
    pub dropped_spans: u64,
    /// Where the next step starts, or `None` at the end of the store.
    pub next: Option<DiscardCursor>,
    /// Set if the step skipped the rest of a partition because of this error. Other partitions may still free space.
    pub error: Option<StorageError>,
}

/// True if any block has rows of the extent. Releases each block once it is read, because rewrites wait for its space.
pub(crate) fn blocks_overlap_extent(view: StoreView, extent: &Extent) -> Result<bool, StorageError> {
    let blocks: Vec<_> = view.blocks().cloned().collect();
    let _pinned_partitions: Vec<_> = view.partitions().map(|day| day.partition.clone()).collect();
    drop(view);
    for block in blocks {
        if block_rows_in_extent(&block, extent)?.is_some_and(|rows| !rows.is_empty()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// True if heads must be flushed before the extent can be discarded.
pub(crate) fn heads_overlap_extent(view: &StoreView, extent: &Extent) -> bool {
    view.batches().any(|head| {
        let slots = extent.slots_at(head.batch.epoch);
        let mut rows = head.batch.rows.iter();
        !slots.is_empty() && rows.any(|row| slots.contains(Slot::for_hash(row.hash, extent.slots)))
    })
}

/// Returns the rows of a block that are in an extent; `None` for most blocks.
fn block_rows_in_extent(block: &StoredBlock, extent: &Extent) -> Result<Option<RowSet>, StorageError> {
    let slots: SlotSet = extent.slots_at(block.epoch());
    if slots.is_empty() {
        return Ok(None);
    }
    let rows = rows_in_slots(block, extent.slots, &slots)?;
    Ok(Some(rows).filter(|rows| !rows.is_empty()))
}

pub(super) fn rows_in_slots(block: &StoredBlock, slot_count: u16, slots: &SlotSet) -> Result<RowSet, StorageError> {
    let block = block.open()?;
    let mut rows = block.rows(CachePolicy::NoFill);
    let mut matching = RowSet::empty(block.header.rows);
    for tenant_rows in &block.header.tenants {
        match rows.rows_in_slots(TenantId(tenant_rows.tenant), slot_count, slots)? {
            SlotRowSelection::Nothing => {}
            SlotRowSelection::Some(kept) => matching.union(&kept),
            SlotRowSelection::All => {
                matching.insert_range(tenant_rows.first_row..tenant_rows.first_row + tenant_rows.rows)
            }
        }
    }
    Ok(matching)
}

/// True if `rows` are at least this percentage of their block.
pub(super) fn has_min_share(rows: &RowSet, percent: u8) -> bool {
    u64::from(rows.count()) * 100 >= u64::from(rows.row_count()) * u64::from(percent)
}

impl BlockRewriter {
    /// Rewrites blocks until their space must be reclaimed, which is left to the caller.
    pub(crate) fn discard_step(&self, step: &DiscardStep) -> Result<DiscardProgress, StorageError> {
        let started = Instant::now();
        let filter = |block: &StoredBlock| -> Result<Option<BlockEdit>, StorageError> {
            let rows = block_rows_in_extent(block, &step.extent)?;
            Ok(rows
                .filter(|rows| has_min_share(rows, step.min_garbage_percent))
                .map(BlockEdit::remove_rows))
        };
        let mut progress = DiscardProgress::default();
        let mut cursor = step.from;
        while let Some(block) = self.block_at(cursor) {
            cursor = DiscardCursor::after_block(&block);
            let slots = step.extent.slots_at(block.epoch());
            let is_step_complete = match self.replace_block(block, None, Urgency::Deferrable, Some(slots), filter) {
                Ok(None) => false,
                Ok(Some(rows)) => {
                    progress.dropped_spans += rows;
                    self.reclaimer.purge_replaced()? || self.reclaimer.is_blocked_by_readers()
                }
                Err(error @ (StorageError::Closed | StorageError::Failpoint(_))) => return Err(error),
                Err(error) => {
                    progress.error = Some(error);
                    cursor = DiscardCursor::at_partition(cursor.day.saturating_add(1));
                    true
                }
            };
            if is_step_complete || started.elapsed() >= MAX_STEP_DURATION {
                progress.next = Some(cursor);
                break;
            }
        }
        Ok(progress)
    }

    /// Returns the first block at or after a cursor.
    fn block_at(&self, cursor: DiscardCursor) -> Option<Arc<StoredBlock>> {
        let partitions = self.blocks.partitions();
        partitions.range(cursor.day..).find_map(|(day, view)| {
            let visited = view
                .blocks
                .partition_point(|block| *day == cursor.day && block.id < cursor.block);
            view.blocks.get(visited).cloned()
        })
    }
}
