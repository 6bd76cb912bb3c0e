//! Runs compactions one at a time, each after a check of the free space. RocksDB never compacts chunk files by itself.

use super::budget::{SpaceConsumer, Urgency};
use super::{FileGroupsByDay, SpaceReclaimer};
use crate::store::disk::keys;
use crate::store::disk::partition::Partition;
use crate::store::policy::compaction_plan::{
    COMBINED_CHUNK_FILES, FileGroup, GarbageSelection, MIN_GARBAGE_BYTES, groups_with_garbage, runs_to_combine,
};
use common_model::date::Date;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use vtstorage_disk::error::{SpaceShortage, StorageError};

/// Even a compaction without output writes tombstones and RocksDB's manifest. If that fails, RocksDB rejects all writes.
const MIN_FREE_BYTES_TO_COMPACT: u64 = 256 << 10;
/// Rewrites truncate RocksDB's log when they have added a step to it, but at least this much.
const MIN_LOG_BYTES_TO_TRUNCATE: u64 = 1 << 20;
/// An index can only be compacted whole. That is done when tombstones are this fraction of it, which happens about six
/// times while all blocks of its partition are rewritten.
const INDEX_BYTES_PER_TOMBSTONE_BYTE: u64 = 8;

impl SpaceReclaimer {
    /// Ends a step: runs the compactions that are due in any partition. Those that lack space are reported and retried
    /// later. They are no error, because the caller's next step may free that space.
    pub(crate) fn reclaim(&self) -> Result<(), StorageError> {
        match self.run_compactions(SpaceConsumer::RoutineCompaction, || self.compact_due()) {
            Err(StorageError::NoSpaceToRewrite(_)) => Ok(()),
            outcome => outcome,
        }
    }

    /// Removes all deleted data from the files of a partition.
    pub(crate) fn compact_partition(&self, day: Date, urgency: Urgency) -> Result<(), StorageError> {
        self.run_compactions(SpaceConsumer::RequestedCompaction, || {
            if !self.can_compact(day) {
                return Err(StorageError::CompactionSuspended);
            }
            let partition = Partition::new(day);
            self.context.rocks.flush(&[&partition.chunks, &partition.index])?;
            let groups = self.file_groups()?.remove(&day).unwrap_or_default();
            let chunks = self.remove_garbage(day, &groups, GarbageSelection::All, urgency);
            chunks.and(self.compact_whole(&partition.index, urgency))?;
            self.verify_compacted(day, &groups)
        })
    }

    /// Fails if files that overlapped before their compaction still do. RocksDB does not report a compaction that it has
    /// skipped, and an erasure must not count as complete after one.
    fn verify_compacted(&self, day: Date, before: &[FileGroup]) -> Result<(), StorageError> {
        let compacted = before.iter().filter(|group| group.may_have_garbage());
        let inputs: BTreeSet<&String> = compacted.flat_map(|group| &group.file_names).collect();
        let after = self.context.rocks.chunk_file_groups()?.remove(&day).unwrap_or_default();
        let count_inputs = |group: &FileGroup| group.file_names.iter().filter(|name| inputs.contains(name)).count();
        if after.iter().any(|group| count_inputs(group) > 1) {
            return Err(StorageError::RocksDb(format!(
                "the files of partition {day} could not be rewritten"
            )));
        }
        Ok(())
    }

    /// Removes all deleted data from a column family that belongs to no partition.
    pub(crate) fn compact_family(&self, name: &str) -> Result<(), StorageError> {
        self.run_compactions(SpaceConsumer::RequestedCompaction, || {
            self.compact_whole(name, Urgency::Required)
        })
    }

    fn run_compactions(
        &self,
        consumer: SpaceConsumer,
        compact: impl FnOnce() -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let _compaction_guard = self.compaction_lock.lock();
        self.context.ensure_open()?;
        let is_full = self.context.rocks.is_full() || self.disk.rewrite_space().disk.free < MIN_FREE_BYTES_TO_COMPACT;
        let outcome = if is_full {
            Err(StorageError::from(SpaceShortage::DiskFull))
        } else {
            compact()
        };
        *self.cached_groups.lock() = None;
        if !self.is_blocked_by_readers() {
            self.disk.clear_borrowed();
        }
        self.budget.report(consumer, &outcome);
        // A canceled compaction reports no error.
        self.context.ensure_open().and(outcome)
    }

    fn compact_due(&self) -> Result<(), StorageError> {
        self.compacting_bytes
            .store(self.blocks.deleted_bytes(), Ordering::Relaxed);
        let outcome = self.compact_partitions();
        self.compacting_bytes.store(0, Ordering::Relaxed);
        outcome
    }

    /// A failure in one partition does not block the others.
    fn compact_partitions(&self) -> Result<(), StorageError> {
        let rewritten_days = std::mem::take(&mut *self.rewritten_days.lock());
        self.unchecked_indexes.lock().extend(&rewritten_days);
        for day in self.blocks.take_days_with_deletions() {
            // Tombstones join a group only once they are in a file.
            self.context.rocks.flush(&[&Partition::new(day).chunks])?;
        }
        let mut outcome = Ok(());
        for (day, groups) in self.file_groups()? {
            let selection = if rewritten_days.contains(&day) {
                GarbageSelection::All
            } else {
                GarbageSelection::Worthwhile
            };
            if self.can_compact(day) {
                outcome = outcome.and(self.remove_garbage(day, &groups, selection, Urgency::Deferrable));
            }
        }
        self.truncate_log_if_due()?;
        outcome
            .and(self.compact_indexes())
            .and(self.combine_new_files())
            .and(self.combine_small_files())
    }

    fn remove_garbage(
        &self,
        day: Date,
        groups: &[FileGroup],
        selection: GarbageSelection,
        urgency: Urgency,
    ) -> Result<(), StorageError> {
        let mut outcome = Ok(());
        for group in groups_with_garbage(groups, selection) {
            self.context.ensure_open()?;
            match self.admit_compaction(group.needed_bytes(), self.is_in_snapshot(group), urgency) {
                Ok(_reservation) => self.context.rocks.compact_chunks(day, group)?,
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    fn compact_indexes(&self) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        let days = std::mem::take(&mut *self.unchecked_indexes.lock());
        let mut outcome = Ok(());
        for day in days.into_iter().filter(|day| self.can_compact(*day)) {
            let index = Partition::new(day).index;
            let threshold = (rocks.family_size(&index) / INDEX_BYTES_PER_TOMBSTONE_BYTE).max(MIN_GARBAGE_BYTES);
            if rocks.tombstone_bytes(&index) >= threshold
                && let Err(error) = self.compact_whole(&index, Urgency::Deferrable)
            {
                self.unchecked_indexes.lock().insert(day);
                outcome = Err(error);
            }
        }
        outcome
    }

    fn compact_whole(&self, name: &str, urgency: Urgency) -> Result<(), StorageError> {
        self.context.ensure_open()?;
        let rocks = &self.context.rocks;
        let bytes = rocks.family_size(name).saturating_sub(rocks.tombstone_bytes(name));
        let _reservation = self
            .budget
            .reserve(bytes, urgency)
            .or_else(|_| self.admit_compaction(bytes, rocks.has_hard_linked_files(name)?, urgency))?;
        rocks.compact_family(name)
    }

    /// Keeps the number of files low: each large block is first written to a file of its own.
    fn combine_new_files(&self) -> Result<(), StorageError> {
        let days = self.days_with_many_new_files();
        if days.is_empty() {
            return Ok(());
        }
        for (day, groups) in self.file_groups()?.into_iter().filter(|(day, _)| days.contains(day)) {
            for run in runs_to_combine(groups, self.step_bytes()) {
                self.context.ensure_open()?;
                let urgency = if self.is_in_snapshot(&run) {
                    Urgency::Deferrable
                } else {
                    Urgency::Required
                };
                // Skipping a run costs only file handles, so it does not count as waiting.
                if let Ok(_reservation) = self.budget.reserve(run.needed_bytes(), urgency) {
                    self.context.rocks.compact_chunks(day, &run)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn days_with_many_new_files(&self) -> BTreeSet<Date> {
        let rocks = &self.context.rocks;
        let mut days: BTreeSet<Date> = self.blocks.partitions().keys().copied().collect();
        days.retain(|day| rocks.new_file_count(&Partition::new(*day).chunks) >= COMBINED_CHUNK_FILES);
        days.retain(|day| self.can_compact(*day));
        days
    }

    fn combine_small_files(&self) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        for name in self.families_to_combine() {
            self.context.ensure_open()?;
            // The memtable is written twice: by a flush, and then by the compaction.
            let bytes = rocks.family_size(name) + 2 * rocks.family_memtable_size(name);
            if let Ok(_reservation) = self.budget.reserve(bytes, Urgency::Required) {
                rocks.combine_files(name)?;
            }
        }
        Ok(())
    }

    pub(super) fn families_to_combine(&self) -> Vec<&'static str> {
        // Like RocksDB's own compactions of these families, this is off until a start without a suspect file.
        let corruption = self.blocks.corruption();
        if corruption.was_suspect || corruption.is_suspect() || self.disk.is_read_only() {
            return Vec::new();
        }
        self.context.rocks.families_with_small_files()
    }

    pub(crate) fn truncate_log_if_due(&self) -> Result<(), StorageError> {
        if self.logged_bytes.load(Ordering::Relaxed) >= self.step_bytes().max(MIN_LOG_BYTES_TO_TRUNCATE) {
            self.truncate_log()?;
        }
        Ok(())
    }

    /// Flushes all memtables if they fit on the disk. RocksDB then deletes its log, which it otherwise lets grow to
    /// 64 MiB on a disk of any size.
    pub(super) fn truncate_log(&self) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        let needed_bytes = self.disk.memtable_flush_bytes() + MIN_FREE_BYTES_TO_COMPACT;
        if rocks.is_full() || self.disk.rewrite_space().disk.free < needed_bytes {
            return Ok(());
        }
        self.logged_bytes.store(0, Ordering::Relaxed);
        rocks.flush_all()
    }

    /// RocksDB stops permanently if a compaction reads a corrupt file.
    pub(super) fn can_compact(&self, day: Date) -> bool {
        !self.blocks.corruption().is_compaction_blocked(day) && !self.context.rocks.are_compactions_stopped(day)
    }

    /// Lists the chunk files, with the size of the blocks that remain in them. That size only guides the choice of
    /// compactions. What they delete is determined by the tombstones alone.
    pub(super) fn file_groups(&self) -> Result<FileGroupsByDay, StorageError> {
        let mut groups_by_day = self.context.rocks.chunk_file_groups()?;
        let partitions = self.blocks.partitions();
        let retired = self.blocks.retired_block_bytes();
        for (day, groups) in &mut groups_by_day {
            let Some(view) = partitions.get(day) else { continue };
            for group in groups.iter_mut().filter(|group| group.may_have_garbage()) {
                let ids = keys::chunk_block(&group.first_key).zip(keys::chunk_block(&group.last_key));
                let Some((first, last)) = ids.filter(|(first, last)| first <= last) else {
                    continue;
                };
                let current = view.chunk_bytes.range(first..=last).map(|(_, bytes)| u64::from(*bytes));
                let pinned = retired.range((*day, first)..=(*day, last)).map(|(_, bytes)| *bytes);
                group.live_bytes = current.chain(pinned).sum::<u64>().min(group.bytes);
            }
        }
        Ok(groups_by_day)
    }
}
