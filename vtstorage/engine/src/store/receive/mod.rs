//! The target's side of a transfer. Like periodic maintenance, it involves most components of the store. This file
//! checks the free space and drops an incomplete step. `install` stores the blocks that arrive, and `provenance`
//! records which rows a later transfer may keep.

mod install;
mod provenance;

use crate::store::inner::StoreInner;
use crate::store::rewrite::BlockEdit;
use crate::store::step_filter::StepFilter;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{CachePolicy, StoredBlock};
use vtstorage_format::rows::RowSet;

/// Of the space that ingestion does not need, transfers leave this fraction of the disk to merges. The trash must leave
/// more, so it is emptied before a transfer has to wait.
const DISK_BYTES_PER_MARGIN_BYTE: u64 = 100;
const MAX_MARGIN_BYTES: u64 = 512 << 20;

impl StoreInner {
    /// Measures the free bytes that transfers may fill.
    pub(crate) fn transfer_space(&self) -> u64 {
        if self.disk.is_read_only() {
            return 0;
        }
        let space = self.disk.rewrite_space();
        let margin = (space.disk.total / DISK_BYTES_PER_MARGIN_BYTE).min(MAX_MARGIN_BYTES);
        space.spare_bytes().saturating_sub(margin)
    }

    /// Drops the rows of a step from all blocks. Repeats until no block has any, because a merge may produce such a
    /// block meanwhile.
    pub(crate) fn discard_range(&self, step: &StepFilter) -> Result<(), StorageError> {
        loop {
            let blocks: Vec<_> = step.blocks(&self.heads.view()).into_iter().cloned().collect();
            let mut is_clean = true;
            for block in blocks {
                let slots = step.extent.slots_at(block.epoch());
                let removed = self
                    .rewriter
                    .rewrite_within_slots(block, slots, |block| removal(step, block))?;
                if removed.is_some() {
                    is_clean = false;
                }
            }
            if is_clean {
                return self.blocks.purge();
            }
        }
    }
}

fn removal(step: &StepFilter, block: &StoredBlock) -> Result<Option<BlockEdit>, StorageError> {
    let open = block.open()?;
    let mut reader = open.rows(CachePolicy::NoFill);
    let mut removed = RowSet::empty(block.summary.rows);
    for tenant in &block.summary.tenants {
        removed.union(&step.tenant_rows(block, *tenant, &mut reader)?);
    }
    Ok((!removed.is_empty()).then(|| BlockEdit::remove_rows(removed)))
}
