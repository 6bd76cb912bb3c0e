//! Decides whether blocks may be replaced now. On a disk that is short of space, a rewrite starts only if the space of
//! the old block can be reclaimed afterward. Otherwise it would fill the disk that it is meant to free.

use super::budget::{SpaceConsumer, SpaceReservation, Urgency};
use super::{FileGroupsByDay, SpaceReclaimer, replacement_bytes};
use crate::store::disk::keys;
use crate::store::policy::compaction_plan::FileGroup;
use std::sync::Arc;
use vtstorage_disk::error::{SpaceShortage, StorageError};
use vtstorage_format::block::StoredBlock;

impl SpaceReclaimer {
    /// Reserves the space for a merge. A merge frees little, so it gets only spare space.
    pub(crate) fn admit_merge(&self, bytes: u64) -> Result<SpaceReservation<'_>, StorageError> {
        let outcome = self.budget.reserve(bytes, Urgency::Required);
        self.budget.report(SpaceConsumer::Merge, &outcome);
        outcome
    }

    /// Reserves the space to rewrite a block without some of its rows.
    pub(crate) fn admit_rewrite(
        &self,
        block: &StoredBlock,
        urgency: Urgency,
    ) -> Result<SpaceReservation<'_>, StorageError> {
        let mut outcome = self.reserve_for_rewrite(block, urgency);
        if matches!(outcome, Err(StorageError::NoSpaceToRewrite(_))) {
            if self.disk.spare_bytes() < replacement_bytes(block) + self.step_bytes() {
                // A node that rejects writes would never truncate the log by itself.
                self.truncate_log()?;
            }
            self.blocks.purge()?;
            self.reclaim()?;
            outcome = self.reserve_for_rewrite(block, urgency);
        }
        // One release may not suffice, because memtables can claim more than is free.
        while let Err(StorageError::NoSpaceToRewrite(SpaceShortage::StepTooLarge { needed, available })) = outcome
            && self.release_reserve(needed.saturating_sub(available))
        {
            outcome = self.reserve_for_rewrite(block, urgency);
        }
        self.budget.report(SpaceConsumer::Rewrite, &outcome);
        outcome
    }

    /// True if a rewrite that drops spans is waiting for free disk space.
    pub(crate) fn is_rewrite_waiting(&self) -> bool {
        self.budget.is_waiting(SpaceConsumer::Rewrite)
    }

    /// The last resort on a disk that has filled up beyond the floor. While the store accepts writes, they would take the
    /// released space, and while RocksDB rejects them, no rewrite could use it.
    fn release_reserve(&self, bytes: u64) -> bool {
        let rocks = &self.context.rocks;
        self.disk.is_read_only() && !rocks.is_full() && rocks.directory().reserve.release(bytes)
    }

    fn reserve_for_rewrite(&self, block: &StoredBlock, urgency: Urgency) -> Result<SpaceReservation<'_>, StorageError> {
        let bytes = replacement_bytes(block);
        if let Ok(reservation) = self.budget.reserve(bytes, urgency) {
            return Ok(reservation);
        }
        if !self.can_compact(block.day) {
            return Err(SpaceShortage::DamagedPartition(block.day).into());
        }
        if self.disk.has_borrowed() {
            // The previous step has not given its space back yet.
            self.wait_for_readers()?;
        }
        let groups = self.cached_file_groups()?;
        // The other blocks in its files have to be copied before these can be deleted.
        let mut copied_bytes = 0;
        for group in groups_with_block(&groups, block) {
            if self.is_in_snapshot(group) {
                return Err(SpaceShortage::HeldBySnapshot.into());
            }
            copied_bytes += group.needed_bytes();
        }
        self.budget
            .borrow(bytes + copied_bytes.saturating_sub(block.summary.bytes))
    }

    fn cached_file_groups(&self) -> Result<Arc<FileGroupsByDay>, StorageError> {
        let cached = self.cached_groups.lock().clone();
        if let Some(groups) = cached {
            return Ok(groups);
        }
        let groups = Arc::new(self.file_groups()?);
        *self.cached_groups.lock() = Some(groups.clone());
        Ok(groups)
    }

    /// Reserves the space for the output of a compaction.
    pub(super) fn admit_compaction(
        &self,
        bytes: u64,
        is_in_snapshot: bool,
        urgency: Urgency,
    ) -> Result<SpaceReservation<'_>, StorageError> {
        if is_in_snapshot {
            self.budget
                .reserve(bytes, urgency)
                .map_err(|_| SpaceShortage::HeldBySnapshot.into())
        } else {
            self.budget.borrow(bytes)
        }
    }

    pub(super) fn is_in_snapshot(&self, group: &FileGroup) -> bool {
        let rocks = &self.context.rocks;
        group.file_names.iter().any(|name| rocks.is_hard_linked(name))
    }
}

fn groups_with_block<'a>(groups: &'a FileGroupsByDay, block: &StoredBlock) -> Vec<&'a FileGroup> {
    let (first_key, last_key) = keys::chunk_range(block.id);
    let has_block = |group: &&FileGroup| group.first_key <= last_key && first_key <= group.last_key;
    groups.get(&block.day).into_iter().flatten().filter(has_block).collect()
}
