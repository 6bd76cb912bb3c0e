//! Corruption of a simulated store, and its side of repairs and verification.

use super::{DiskChange, SimStore, StoredSpan, TODAY, split_by_slot};
use common_cluster::{DigestKind, Extent, PullItem, TransferStep, VerificationFindings};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::Epoch;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::WriteError;
use std::collections::BTreeSet;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::leaf::{DuplicateSearch, KnownSpans};
use vtstorage_engine::replicas::RepairableStore;
use vtstorage_engine::store::CorruptPart;

/// The number of start times in a simulated block, and in a step of a comparison.
const START_TIMES_PER_BLOCK: u64 = 3;

impl StoredSpan {
    fn hash(&self) -> u64 {
        self.span.trace_id.hash() ^ u64::from_be_bytes(self.span.span_id.0).rotate_left(17)
    }
}

impl SimStore {
    /// Loses a random block: the spans of one epoch with nearby start times. Returns false if there are no spans.
    pub fn corrupt_block(&self) -> bool {
        let disk = &mut *self.disk.lock();
        if disk.live.spans.is_empty() {
            return false;
        }
        let first = disk.rng.choose(&disk.live.spans);
        let epoch = first.epoch;
        let starts = first.span.start.0..=first.span.start.0 + START_TIMES_PER_BLOCK - 1;
        disk.loss_generation += 1;
        disk.live
            .spans
            .retain(|stored| stored.epoch != epoch || !starts.contains(&stored.span.start.0));
        disk.live.corrupt = Some(CorruptPart {
            block: Some(disk.loss_generation),
            epoch: Some(epoch.0),
            starts: Some(starts.into_inner()),
            ..CorruptPart::index(TODAY, &StorageError::corrupt("block", "simulated"))
        });
        // Only flushed spans can be in a block.
        disk.journal_offset += disk.journal.len();
        disk.journal.clear();
        disk.durable = disk.live.clone();
        true
    }

    pub fn is_corrupt(&self) -> bool {
        self.disk.lock().durable.corrupt.is_some()
    }

    pub(super) fn check_readable(&self, extent: &Extent, starts: TimeRange) -> Result<(), StorageError> {
        match &self.disk.lock().live.corrupt {
            Some(part) if part.affects(starts, Some(extent)) => Err(StorageError::corrupt("block", "simulated")),
            _ => Ok(()),
        }
    }
}

#[boxed_async]
impl RepairableStore for SimStore {
    async fn comparison_digests(
        &self,
        kind: DigestKind,
        extent: Extent,
        starts: TimeRange,
    ) -> Result<TransferStep, StorageError> {
        self.check_readable(&extent, starts)?;
        let first_start = {
            let disk = self.disk.lock();
            let spans = disk
                .live
                .spans
                .iter()
                .filter(|stored| stored.is_in_step(&extent, starts));
            spans.map(|stored| stored.span.start).min()
        };
        let end = match (kind, first_start) {
            (DigestKind::Partition, Some(first)) => first.day().end(),
            (DigestKind::Step, Some(first)) => starts.end.min(UnixNanos(first.0 + START_TIMES_PER_BLOCK)),
            _ => starts.end,
        };
        let digests = self
            .known_spans(extent, TimeRange::new(starts.start, end))
            .await?
            .digests;
        Ok(TransferStep {
            end,
            digests,
            ..TransferStep::default()
        })
    }

    async fn known_spans(&self, extent: Extent, starts: TimeRange) -> Result<KnownSpans, StorageError> {
        let mut known = KnownSpans::default();
        for stored in self
            .disk
            .lock()
            .live
            .spans
            .iter()
            .filter(|stored| stored.is_in_step(&extent, starts))
        {
            known.digests.entry(stored.slot).or_default().insert(stored.hash());
            known.hashes.insert(stored.hash());
        }
        Ok(known)
    }

    async fn store_missing(
        &self,
        item: PullItem,
        extent: Extent,
        _: TimeRange,
        known: &KnownSpans,
    ) -> Result<u64, WriteError> {
        let PullItem::Write(write) = item else {
            return Err(WriteError::Invalid("simulated stores send only writes".into()));
        };
        let mut added = 0;
        for mut change in split_by_slot(&write, extent.slots)? {
            if let DiskChange::StoreSpans(.., spans) = &mut change {
                spans.retain(|stored| !known.hashes.contains(&stored.hash()));
                added += spans.len() as u64;
            }
            self.store_deduplicated(change);
        }
        Ok(added)
    }

    async fn merge_duplicates(
        &self,
        extent: Extent,
        starts: TimeRange,
        search: DuplicateSearch,
    ) -> Result<VerificationFindings, WriteError> {
        let first_epoch = match search {
            DuplicateSearch::FromEpoch(epoch) => epoch,
            DuplicateSearch::Everywhere => Epoch(0),
        };
        let change = {
            let disk = self.disk.lock();
            let spans = disk.live.spans.iter();
            let searched = spans.filter(|stored| stored.epoch >= first_epoch && stored.is_in_step(&extent, starts));
            let ids: BTreeSet<_> = searched.map(|stored| stored.span.span_id).collect();
            DiskChange::Deduplicate(ids, disk.placement.1.clone())
        };
        let before = self.span_count();
        self.apply_changes([change]);
        Ok(VerificationFindings {
            merged_spans: before - self.span_count(),
            ..VerificationFindings::default()
        })
    }

    async fn forget_requests(&self) -> Result<(), StorageError> {
        self.apply_changes([DiskChange::ForgetRequests]);
        self.sync().await;
        Ok(())
    }

    fn first_day_from_epoch(&self, epoch: Epoch) -> Option<Date> {
        self.disk
            .lock()
            .live
            .spans
            .iter()
            .any(|stored| stored.epoch >= epoch)
            .then_some(TODAY)
    }

    fn has_crashed(&self) -> bool {
        self.disk.lock().has_crashed
    }

    fn corrupt_parts(&self) -> Vec<CorruptPart> {
        self.disk.lock().live.corrupt.iter().cloned().collect()
    }

    async fn mark_repaired(&self, parts: Vec<CorruptPart>) -> Result<(), StorageError> {
        if !parts.is_empty() {
            self.apply_changes([DiskChange::MarkRepaired]);
            self.sync().await;
        }
        Ok(())
    }

    async fn drop_partition_for_repair(&self, _: Date) -> Result<(), StorageError> {
        Err(StorageError::corrupt("index", "simulated stores have none"))
    }
}
