//! Selects the rows of one step of a transfer. The source and the target must agree on them exactly, whether they send,
//! compare or drop them.

use crate::store::memory::view::{HeadBatch, StoreView};
use common_cluster::{Extent, Slot, SlotSet};
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::{Column, SpanField};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::{BlockRows, ReceivedBlock, SlotRowSelection, StoredBlock};
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource as _};

const NANOS_PER_MINUTE: u64 = 60_000_000_000;

/// The spans of an extent that start within a time range.
#[derive(Clone, Debug)]
pub struct StepFilter {
    pub extent: Extent,
    pub starts: TimeRange,
}

impl StepFilter {
    /// Returns the blocks that may have such spans, oldest partition first.
    pub(crate) fn blocks<'a>(&self, view: &'a StoreView) -> Vec<&'a Arc<StoredBlock>> {
        let blocks = view
            .partitions_within(self.starts)
            .flat_map(|partition| &partition.blocks);
        blocks.filter(|block| self.may_match(block)).collect()
    }

    pub(crate) fn may_match(&self, block: &StoredBlock) -> bool {
        self.overlaps(block.epoch(), block.summary.min_start, block.summary.max_start)
    }

    pub(crate) fn may_match_head(&self, head: &HeadBatch) -> bool {
        self.overlaps(head.batch.epoch, head.min_start, head.max_start)
    }

    fn overlaps(&self, epoch: Epoch, min_start: u64, max_start: u64) -> bool {
        let epoch = epoch.placement_epoch();
        let mut ranges = self.extent.ranges.iter();
        self.starts.overlaps(UnixNanos(min_start), UnixNanos(max_start))
            && ranges.any(|range| (range.epochs.0..=range.epochs.1).contains(&epoch))
    }

    /// Returns the matching rows of a batch, including superseded ones.
    pub(crate) fn batch_rows(&self, batch: &SpanBatch) -> RowSet {
        let slots = self.extent.slots_at(batch.epoch);
        let mut matching = RowSet::empty(batch.rows.len() as u32);
        if slots.is_empty() {
            return matching;
        }
        for (row, span) in (0..).zip(&batch.rows) {
            if self.matches(&slots, span.hash, span.start) {
                matching.insert(row);
            }
        }
        matching
    }

    fn matches(&self, slots: &SlotSet, trace_hash: u64, start: u64) -> bool {
        self.starts.contains(UnixNanos(start)) && slots.contains(Slot::for_hash(trace_hash, self.extent.slots))
    }

    /// Unpacks a block from another node, and checks that all its spans match.
    pub(crate) fn unpack(&self, packed: &[u8]) -> Result<ReceivedBlock, StorageError> {
        let block = ReceivedBlock::unpack(packed)?;
        let slots = self.extent.slots_at(block.encoded.header.epoch);
        let mut keys = block.keys.iter().flat_map(|(_, keys)| keys);
        // Other spans would escape the verification of the step, and could duplicate spans that queries read.
        if !keys.all(|key| self.matches(&slots, key.trace_hash, key.start)) {
            return Err(StorageError::corrupt(
                "transferred block",
                "it has spans that were not requested",
            ));
        }
        Ok(block)
    }

    /// Returns the matching rows of a head batch that the view includes.
    pub(crate) fn current_head_rows(&self, view: &StoreView, head: &HeadBatch) -> RowSet {
        let mut matching = self.batch_rows(&head.batch);
        if let Some(current) = view.current_rows_of_head(head) {
            matching.intersect(&current);
        }
        matching
    }

    /// Returns the matching rows of a block that the view includes, for each tenant that has any.
    pub fn current_block_rows(
        &self,
        view: &StoreView,
        block: &StoredBlock,
        reader: &mut BlockRows<'_>,
    ) -> Result<Vec<(TenantId, RowSet)>, StorageError> {
        let current = view.current_rows_of_block(block);
        let mut by_tenant = Vec::new();
        for tenant in block
            .summary
            .tenants
            .iter()
            .filter(|tenant| view.retains(**tenant, block.day))
        {
            let mut matching = self.tenant_rows(block, *tenant, reader)?;
            if let Some(current) = &current {
                matching.intersect(current);
            }
            if !matching.is_empty() {
                by_tenant.push((*tenant, matching));
            }
        }
        Ok(by_tenant)
    }

    /// Returns a tenant's matching rows of a block, including superseded ones.
    pub(crate) fn tenant_rows(
        &self,
        block: &StoredBlock,
        tenant: TenantId,
        reader: &mut BlockRows<'_>,
    ) -> Result<RowSet, StorageError> {
        let summary = &block.summary;
        // A single late span makes a block overlap many steps. Its header rules out most of them.
        let minutes = reader.tenant_minute_counts(tenant).unwrap_or_default();
        if !minutes
            .iter()
            .any(|(minute, _)| self.overlaps_minute(block.day, *minute))
        {
            return Ok(RowSet::empty(summary.rows));
        }
        let slots = self.extent.slots_at(block.epoch());
        let in_slots = match reader.rows_in_slots(tenant, self.extent.slots, &slots)? {
            SlotRowSelection::Nothing => return Ok(RowSet::empty(summary.rows)),
            SlotRowSelection::All => RowSet::from_range(summary.rows, reader.tenant_rows(tenant)),
            SlotRowSelection::Some(rows) => rows,
        };
        if self.starts.contains(UnixNanos(summary.min_start)) && self.starts.contains(UnixNanos(summary.max_start)) {
            return Ok(in_slots);
        }
        self.filter_by_start(&in_slots, reader)
    }

    fn overlaps_minute(&self, day: Date, minute: u16) -> bool {
        let first = day.start().0.saturating_add(u64::from(minute) * NANOS_PER_MINUTE);
        self.starts
            .overlaps(UnixNanos(first), UnixNanos(first.saturating_add(NANOS_PER_MINUTE - 1)))
    }

    fn filter_by_start(&self, candidates: &RowSet, reader: &mut BlockRows<'_>) -> Result<RowSet, StorageError> {
        let missing = || StorageError::corrupt("column", "a span lacks its start time");
        let loaded = reader.load(&Column::Field(SpanField::Start), candidates)?;
        let LoadedColumn { rows, values } = loaded.ok_or_else(missing)?;
        let LoadedValues::UInt(starts) = &values else {
            return Err(missing());
        };
        let mut matching = RowSet::empty(candidates.row_count());
        for (index, row) in rows.row_numbers(values.len()).enumerate() {
            if candidates.contains(row) && self.starts.contains(UnixNanos(starts.get(index).ok_or_else(missing)?)) {
                matching.insert(row);
            }
        }
        Ok(matching)
    }
}
