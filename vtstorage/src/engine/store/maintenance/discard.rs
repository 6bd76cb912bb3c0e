//! Drops data that a node no longer has to store: some slots of some epochs. Heads that contain any of it are flushed
//! first. Each block with such rows is then atomically replaced by one without them, as in a merge. Running queries
//! continue with the blocks in their view.

use super::sources::BlockSources;
use crate::engine::block::{CachePolicy, SlotRowSelection, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSet;
use crate::engine::store::control::background;
use crate::engine::store::disk::blocks::TraceIndexEntries;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::StoreView;
use common::cluster::{Extent, Slot, SlotSet};
use common::date::Date;
use common::ids::TenantId;
use std::sync::Arc;

impl StoreInner {
    /// Durably drops the rows of an extent: none of them is in a view taken after this returns, or reappears after a
    /// restart. The extent must not be written concurrently. Returns the number of dropped rows.
    ///
    /// # Errors
    /// On a disk error, or if a block with such rows is unreadable. Rows dropped before the error stay dropped.
    pub(crate) async fn discard(self: &Arc<Self>, extent: Extent) -> Result<u64, StorageError> {
        if heads_overlap_extent(&self.heads.view(), &extent) {
            self.flush_heads().await?;
        }
        let inner = self.clone();
        background::run(move || inner.discard_from_blocks(&extent)).await
    }
}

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

fn heads_overlap_extent(view: &StoreView, extent: &Extent) -> bool {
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

/// Reads the trace index entries of a block that is about to be deleted.
fn index_entries(block: &StoredBlock) -> Result<TraceIndexEntries, StorageError> {
    let open = block.open()?;
    let mut entries = TraceIndexEntries::new();
    for tenant in open.header.tenants.iter().map(|entry| TenantId(entry.tenant)) {
        let traces = open.rows(CachePolicy::NoFill).traces(tenant)?;
        entries.extend(traces.iter().map(|(trace, _)| (tenant, trace.hash())));
    }
    // The commit deletes the stored header, but queries with older views continue to read the block.
    block.pin_header(open.header);
    Ok(entries)
}

impl StoreInner {
    /// Repeats until no block has rows of the extent, because a merge may produce such a block while others are being
    /// replaced.
    fn discard_from_blocks(&self, extent: &Extent) -> Result<u64, StorageError> {
        let mut dropped = 0;
        loop {
            let mut clean = true;
            for block in self.heads.view().blocks() {
                self.ensure_open()?;
                if let Some(rows) =
                    block_rows_in_extent(block, extent).inspect_err(|e| self.corruption.report_unreadable(block, e))?
                {
                    clean = false;
                    dropped += self.replace_without(block.clone(), &rows)?;
                }
            }
            if clean {
                self.purge()?;
                return Ok(dropped);
            }
        }
    }

    /// Like [`Self::replace_without`] for all rows. Only the trace ids are read, which are needed to remove the block
    /// from the index.
    pub(crate) fn drop_block(&self, block: Arc<StoredBlock>) -> Result<u64, StorageError> {
        let traces = index_entries(&block).inspect_err(|e| self.corruption.report_unreadable(&block, e))?;
        let day = block.day;
        let rows = u64::from(block.summary.rows);
        let is_dropped = self.replace_blocks(day, &[(block, traces)], BlockSources::default())?;
        Ok(if is_dropped { rows } else { 0 })
    }

    /// Replaces a block with one without `rows`, unless a merge has replaced it in the meantime. Returns the number of
    /// dropped rows.
    pub(crate) fn replace_without(&self, block: Arc<StoredBlock>, rows: &RowSet) -> Result<u64, StorageError> {
        let mut sources = BlockSources::default();
        let traces = sources.add_block(&block, Some(rows));
        let traces = traces.inspect_err(|e| self.corruption.report_unreadable(&block, e))?;
        let day = block.day;
        let id = block.id;
        let dropped = u64::from(rows.count());
        let replaced = self.replace_blocks(day, &[(block, traces)], sources)?;
        tracing::debug!(day = %Date(day), block = id.0, dropped, replaced, "dropped rows of a block");
        Ok(if replaced { dropped } else { 0 })
    }
}
