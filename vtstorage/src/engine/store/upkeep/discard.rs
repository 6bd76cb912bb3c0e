//! Dropping what a node no longer has to keep: some slots of some epochs. Heads that hold any of it become blocks first;
//! each block with such rows is replaced by one without them, in one step, as a merge does. Running queries go on with
//! the blocks that they see.

use super::sources::Sources;
use crate::engine::block::{Caching, KeptRows, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSet;
use crate::engine::store::control::background;
use crate::engine::store::disk::blocks::Traces;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::View;
use common::cluster::{Extent, Slot, SlotSet};
use common::date::Date;
use common::ids::TenantId;
use std::sync::Arc;

impl StoreInner {
    /// Drops the rows of an extent, durably: none of them is in a view taken after this returns, nor comes back with a
    /// restart. Nothing of the extent may be written meanwhile. Gives the number of rows that were dropped.
    ///
    /// # Errors
    /// When the disk fails, or a block with such rows cannot be read. What was dropped until then stays so.
    pub(crate) async fn discard(self: &Arc<Self>, extent: Extent) -> Result<u64, StorageError> {
        if in_heads(&self.heads.view(), &extent) {
            self.flush_heads().await?;
        }
        let inner = self.clone();
        background::done(move || inner.discard_from_blocks(&extent)).await
    }
}

/// The number of rows of a view in an extent.
///
/// # Errors
/// When a block cannot be read.
pub(crate) fn rows_within(view: &View, extent: &Extent) -> Result<u64, StorageError> {
    let mut rows = 0;
    for block in view.blocks() {
        rows += in_extent(block, extent)?.map_or(0, |within| u64::from(within.count()));
    }
    for head in view.batches() {
        let slots = extent.slots_at(head.batch.epoch);
        let all = head.batch.rows.iter();
        let within = all.filter(|row| slots.contains(Slot::of_hash(row.hash, extent.slots)));
        rows += within.count() as u64;
    }
    Ok(rows)
}

fn in_heads(view: &View, extent: &Extent) -> bool {
    view.batches().any(|head| {
        let slots = extent.slots_at(head.batch.epoch);
        let mut rows = head.batch.rows.iter();
        !slots.is_empty() && rows.any(|row| slots.contains(Slot::of_hash(row.hash, extent.slots)))
    })
}

/// The rows of a block that lie in an extent; none for most.
fn in_extent(block: &StoredBlock, extent: &Extent) -> Result<Option<RowSet>, StorageError> {
    let slots: SlotSet = extent.slots_at(block.epoch());
    if slots.is_empty() {
        return Ok(None);
    }
    let block = block.open()?;
    let mut rows = block.rows(Caching::Skip);
    let mut all = RowSet::empty(block.header.rows);
    for of_tenant in &block.header.tenants {
        match rows.slots_kept(TenantId(of_tenant.tenant), extent.slots, &slots)? {
            KeptRows::Nothing => {}
            KeptRows::Some(kept) => all.union(&kept),
            KeptRows::All => all.insert_range(of_tenant.first_row..of_tenant.first_row + of_tenant.rows),
        }
    }
    Ok(Some(all).filter(|all| !all.is_empty()))
}

/// Of a block that is about to go.
fn index_entries(block: &StoredBlock) -> Result<Traces, StorageError> {
    let (open, mut entries) = (block.open()?, Traces::new());
    for tenant in open.header.tenants.iter().map(|of| TenantId(of.tenant)) {
        let traces = open.rows(Caching::Skip).traces(tenant)?;
        entries.extend(traces.iter().map(|(trace, _)| (tenant, trace.hash())));
    }
    // The stored header goes with the commit; queries with older views go on reading the block.
    block.hold(open.header);
    Ok(entries)
}

impl StoreInner {
    /// Until no block has rows of the extent: a merge may bring one up while others are being replaced.
    fn discard_from_blocks(&self, extent: &Extent) -> Result<u64, StorageError> {
        let mut dropped = 0;
        loop {
            let mut clean = true;
            for block in self.heads.view().blocks() {
                self.ensure_open()?;
                if let Some(rows) = in_extent(block, extent).inspect_err(|e| self.damages.unreadable(block, e))? {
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

    /// As [`Self::replace_without`] of all rows. Of its spans, only the trace ids are read: by them it is taken out of the index.
    pub(crate) fn drop_block(&self, block: Arc<StoredBlock>) -> Result<u64, StorageError> {
        let traces = index_entries(&block).inspect_err(|e| self.damages.unreadable(&block, e))?;
        let (day, rows) = (block.day, u64::from(block.summary.rows));
        let is_dropped = self.replace_blocks(day, &[(block, traces)], Sources::default())?;
        Ok(if is_dropped { rows } else { 0 })
    }

    /// Replaces a block, unless a merge has meanwhile. Gives the number of rows that are gone.
    pub(crate) fn replace_without(&self, block: Arc<StoredBlock>, rows: &RowSet) -> Result<u64, StorageError> {
        let mut sources = Sources::default();
        let traces = sources.add_block(&block, Some(rows));
        let traces = traces.inspect_err(|e| self.damages.unreadable(&block, e))?;
        let (day, id, dropped) = (block.day, block.id, u64::from(rows.count()));
        let replaced = self.replace_blocks(day, &[(block, traces)], sources)?;
        tracing::debug!(day = %Date(day), block = id.0, dropped, replaced, "dropped rows of a block");
        Ok(if replaced { dropped } else { 0 })
    }
}
