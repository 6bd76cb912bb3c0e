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

/// Transfers stop when the free space is within this fraction of the disk of the point at which writes are rejected.
/// The margin is smaller than that of the trash, so the trash is emptied before a transfer has to wait.
const DISK_BYTES_PER_MARGIN_BYTE: u64 = 50;
const MAX_MARGIN_BYTES: u64 = 1 << 30;

impl StoreInner {
    /// Returns the free bytes that transfers may fill. It measures them, because transfers can fill a small disk
    /// between two periodic checks.
    pub(crate) fn transfer_space(&self) -> Result<u64, StorageError> {
        if self.disk.is_read_only() {
            return Ok(0);
        }
        let space = (self.context.environment.disk)(&self.rocks.directory().data);
        let space = space.map_err(|error| StorageError::Directory(error.to_string()))?;
        let margin = (space.total / DISK_BYTES_PER_MARGIN_BYTE).min(MAX_MARGIN_BYTES);
        Ok(space.free.saturating_sub(self.disk.floor()).saturating_sub(margin))
    }

    /// Drops the rows of a step from all blocks. Repeats until no block has any, because a merge may produce such a
    /// block meanwhile.
    pub(crate) fn discard_range(&self, step: &StepFilter) -> Result<(), StorageError> {
        loop {
            let blocks: Vec<_> = step.blocks(&self.heads.view()).into_iter().cloned().collect();
            let mut is_clean = true;
            for block in blocks {
                if self
                    .rewriter
                    .rewrite(block, None, |block| removal(step, block))?
                    .is_some()
                {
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
    Ok(if removed.is_empty() {
        None
    } else if removed.is_full() {
        Some(BlockEdit::RemoveAll)
    } else {
        Some(BlockEdit::remove_rows(removed))
    })
}
