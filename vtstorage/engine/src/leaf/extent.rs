//! Restricts a cluster query to an extent: some slots of some epochs. Each head batch and block has a single epoch, so
//! its rows only need to be filtered by slot.

use common_cluster::{Extent, Slot, SlotSet};
use common_model::ids::{Epoch, TenantId};
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::{BlockRows, SlotRowSelection};
use vtstorage_format::rows::RowSet;

#[cfg(test)]
mod tests;

/// Applies an [`Extent`] to the rows of heads and blocks.
#[derive(Clone, Debug)]
pub(super) struct ExtentFilter(Extent);

impl ExtentFilter {
    pub(super) fn new(extent: Extent) -> Self {
        Self(extent)
    }

    /// Returns the number of slots in the cluster.
    pub(super) fn slot_count(&self) -> u16 {
        self.0.slots
    }

    pub(super) fn within(&self, slots: &SlotSet) -> Self {
        Self(self.0.within(slots))
    }

    pub(super) fn with_all_epochs(&self) -> Self {
        Self(Extent::for_slots(self.0.slots, self.0.slot_set()))
    }

    /// Returns the slots of an epoch that are in the extent.
    pub(super) fn slots_at(&self, epoch: Epoch) -> SlotSet {
        self.0.slots_at(epoch)
    }

    /// True if one of the extent's ranges covers the epoch.
    pub(super) fn has_epoch(&self, epoch: Epoch) -> bool {
        self.ranges(epoch).next().is_some()
    }

    /// True if the extent includes spans with this trace id hash that were written under `epoch`.
    pub(super) fn contains(&self, epoch: Epoch, hash: u64) -> bool {
        let slot = Slot::for_hash(hash, self.0.slots);
        self.ranges(epoch).any(|slots| slots.contains(slot))
    }

    /// Returns the rows of a block that are in the extent.
    pub(super) fn select_block_rows(
        &self,
        epoch: Epoch,
        tenant: TenantId,
        rows: &mut BlockRows<'_>,
    ) -> Result<SlotRowSelection, StorageError> {
        let slots = self.0.slots_at(epoch);
        if slots.is_empty() {
            return Ok(SlotRowSelection::Nothing);
        }
        if slots.len() == usize::from(self.0.slots) {
            return Ok(SlotRowSelection::All);
        }
        rows.rows_in_slots(tenant, self.0.slots, &slots)
    }

    /// Counts a block's spans in the extent by the minute of the day in which they start. Returns `None` if that
    /// requires reading the spans.
    pub(super) fn block_minute_counts(
        &self,
        epoch: Epoch,
        tenant: TenantId,
        rows: &mut BlockRows<'_>,
    ) -> Result<Option<Vec<(u16, u32)>>, StorageError> {
        let slots = self.0.slots_at(epoch);
        if slots.is_empty() {
            Ok(Some(Vec::new()))
        } else {
            rows.slot_minute_counts(tenant, self.0.slots, &slots)
        }
    }

    /// Returns the rows of a head batch that are in the extent.
    pub(super) fn select_batch_rows(&self, batch: &SpanBatch) -> SlotRowSelection {
        let slots = self.0.slots_at(batch.epoch);
        if slots.is_empty() {
            return SlotRowSelection::Nothing;
        }
        if slots.len() == usize::from(self.0.slots) {
            return SlotRowSelection::All;
        }
        let mut kept = RowSet::empty(batch.rows.len() as u32);
        for (row, span) in (0..).zip(&batch.rows) {
            if slots.contains(Slot::for_hash(span.hash, self.0.slots)) {
                kept.insert(row);
            }
        }
        match kept.count() as usize {
            0 => SlotRowSelection::Nothing,
            all if all == batch.rows.len() => SlotRowSelection::All,
            _ => SlotRowSelection::Some(kept),
        }
    }

    fn ranges(&self, epoch: Epoch) -> impl Iterator<Item = &SlotSet> {
        let ranges = self.0.ranges.iter();
        let epoch = epoch.placement_epoch();
        let covering = ranges.filter(move |range| range.epochs.0 <= epoch && epoch <= range.epochs.1);
        covering.map(|range| &range.slots)
    }
}
