//! Drops data that a node no longer has to store: some slots of some epochs. Heads that contain any of it are flushed
//! first, and each block with such rows is then rewritten.

use super::{BlockEdit, BlockRewriter};
use crate::store::memory::view::StoreView;
use common_cluster::{Extent, Slot, SlotSet};
use common_model::ids::TenantId;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{CachePolicy, SlotRowSelection, StoredBlock};
use vtstorage_format::rows::RowSet;

/// Counts the rows of a view that are in an extent.
///
/// # Errors
/// If a block is unreadable.
pub(crate) fn rows_within(view: &StoreView, extent: &Extent) -> Result<u64, StorageError> {
    let mut rows = 0;
    for block in view.blocks() {
        rows += block_rows_in_extent(block, extent)?.map_or(0, |within| u64::from(within.count()));
    }
    for head in view.batches() {
        let slots = extent.slots_at(head.batch.epoch);
        let all = head.batch.rows.iter();
        let within = all.filter(|row| slots.contains(Slot::for_hash(row.hash, extent.slots)));
        rows += within.count() as u64;
    }
    Ok(rows)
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
    let block = block.open()?;
    let mut rows = block.rows(CachePolicy::NoFill);
    let mut matching = RowSet::empty(block.header.rows);
    for tenant_rows in &block.header.tenants {
        match rows.rows_in_slots(TenantId(tenant_rows.tenant), extent.slots, &slots)? {
            SlotRowSelection::Nothing => {}
            SlotRowSelection::Some(kept) => matching.union(&kept),
            SlotRowSelection::All => {
                matching.insert_range(tenant_rows.first_row..tenant_rows.first_row + tenant_rows.rows)
            }
        }
    }
    Ok(Some(matching).filter(|matching| !matching.is_empty()))
}

impl BlockRewriter {
    /// Drops the rows of an extent from all blocks, and returns their number. Repeats until no block has any, because a
    /// merge may produce such a block while others are being replaced.
    pub(crate) fn discard(&self, extent: &Extent) -> Result<u64, StorageError> {
        let mut dropped = 0;
        loop {
            let mut is_clean = true;
            for block in self.heads.view().blocks() {
                let filter = |block: &StoredBlock| Ok(block_rows_in_extent(block, extent)?.map(BlockEdit::remove_rows));
                if let Some(rows) = self.rewrite(block.clone(), None, filter)? {
                    is_clean = false;
                    dropped += rows;
                }
            }
            if is_clean {
                self.blocks.purge()?;
                return Ok(dropped);
            }
        }
    }
}
