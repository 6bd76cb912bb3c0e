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

/// Transfers leave this fraction of the disk to merges and new spans, or of the disk usage limit if that is less.
const DISK_BYTES_PER_MARGIN_BYTE: u64 = 100;
const MAX_MARGIN_BYTES: u64 = 512 << 20;

impl StoreInner {
    /// Measures the free bytes that transfers may fill.
    pub(crate) fn transfer_space(&self) -> u64 {
        let limit_bytes = match self.limits.lock().effective.max_bytes {
            0 => u64::MAX,
            max_bytes => max_bytes,
        };
        let margin = self.disk.space().total.min(limit_bytes) / DISK_BYTES_PER_MARGIN_BYTE;
        self.disk.growth_bytes().saturating_sub(margin.min(MAX_MARGIN_BYTES))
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
    for tenant in block.summary.tenants.iter() {
        removed.union(&step.tenant_rows(block, *tenant, &mut reader)?);
    }
    Ok((!removed.is_empty()).then(|| BlockEdit::remove_rows(removed)))
}
