//! The thread that runs the compactions for which no rewrite is waiting, and keeps RocksDB's own compactions of trace
//! indexes from filling the disk. It also flushes the indexes of an idle store.

use super::SpaceReclaimer;
use super::budget::SpaceConsumer;
use super::settled::SettledPartitions;
use crate::store::control::background;
use crate::store::disk::partition::Partition;
use common_model::date::Date;
use std::collections::BTreeSet;
use std::time::Duration;
use vtstorage_disk::error::StorageError;

const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// How long a shutdown waits for a compaction before it cancels it.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// The compaction of a smaller index takes too little space to be worth deferring.
const MIN_DEFERRED_INDEX_BYTES: u64 = 1 << 20;
/// A start restores a smaller memtable within a few milliseconds.
const MIN_IDLE_FLUSH_BYTES: u64 = 512 << 10;

impl SpaceReclaimer {
    /// Main loop of the compaction thread.
    pub(crate) fn run(&self) {
        background::lower_thread_priority();
        let mut deferred_indexes = BTreeSet::new();
        // The previous process may have left garbage.
        let mut has_unfinished_work = true;
        let mut previously_deleted = 0;
        let mut settled = SettledPartitions::default();
        let mut previous_write = self.context.rocks.db().latest_sequence_number();
        if self.disk.is_near_floor() || self.disk.is_read_only() {
            // The space cannot wait until the partitions have settled.
            let partitions = self.blocks.partitions();
            self.unchecked_indexes.lock().extend(partitions.keys());
        }
        while self.signal.wait(ROUND_INTERVAL) {
            let last_write = self.context.rocks.db().latest_sequence_number();
            if last_write == previous_write
                && let Err(error) = self.flush_large_indexes()
            {
                tracing::warn!(%error, "cannot flush the index of a partition; retrying");
            }
            previous_write = last_write;
            let has_settled = self.queue_settled_indexes(&mut settled);
            self.defer_index_compactions(&mut deferred_indexes);
            self.budget.publish_metrics();
            // A running pass reclaims its own steps. Doing so earlier would copy blocks that it is about to replace.
            let deleted = self.blocks.deleted_bytes();
            let has_pass_ended = deleted > 0 && deleted == previously_deleted;
            previously_deleted = deleted;
            let is_due = has_unfinished_work
                || has_pass_ended
                || has_settled
                || deleted >= self.step_bytes()
                || self.disk.has_borrowed()
                || self.budget.is_waiting(SpaceConsumer::RoutineCompaction)
                || !self.days_with_many_new_files().is_empty()
                || !self.families_to_combine().is_empty();
            let outcome = if is_due { self.reclaim() } else { Ok(()) };
            has_unfinished_work = outcome.is_err();
            match outcome {
                Ok(()) => {}
                Err(StorageError::Closed) => return,
                Err(error) => tracing::warn!(%error, "cannot compact RocksDB's files; retrying"),
            }
        }
    }

    /// Stops the thread. The store must be closed, so that no further compaction starts.
    pub(crate) fn stop(&self) {
        self.signal.stop();
        // A large index takes minutes. Canceling is the last resort, because it also fails a running flush.
        if self.compaction_lock.try_lock_for(SHUTDOWN_TIMEOUT).is_none() {
            self.context.rocks.stop_background_work();
        }
    }

    /// Has the indexes of partitions that have just settled checked for tombstones. Returns true if there are any.
    fn queue_settled_indexes(&self, settled: &mut SettledPartitions) -> bool {
        let partitions = self.blocks.partitions();
        let newest = partitions.values().map(|view| {
            let block = view.blocks.last().map(|block| block.id);
            (view.day, block.unwrap_or_default())
        });
        let days = settled.next_round(newest);
        self.unchecked_indexes.lock().extend(&days);
        !days.is_empty()
    }

    /// Flushes the index entries that a start after a crash would otherwise insert again, one by one.
    pub(crate) fn flush_large_indexes(&self) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        let days: Vec<Date> = self.blocks.partitions().keys().copied().collect();
        for day in days {
            let index = Partition::new(day).index;
            let bytes = rocks.family_memtable_size(&index);
            let fits = !rocks.is_full() && bytes <= self.disk.spare_bytes();
            if bytes >= MIN_IDLE_FLUSH_BYTES && fits && self.can_compact(day) {
                rocks.flush(&[&index])?;
            }
        }
        Ok(())
    }

    /// An automatic compaction may copy a whole index, and RocksDB does not check the free space first.
    fn defer_index_compactions(&self, deferred: &mut BTreeSet<Date>) {
        let rocks = &self.context.rocks;
        let spare_bytes = self.disk.spare_bytes();
        let days: BTreeSet<Date> = self.blocks.partitions().keys().copied().collect();
        deferred.retain(|day| days.contains(day));
        for day in days {
            let bytes = rocks.family_size(&Partition::new(day).index);
            if bytes > spare_bytes.max(MIN_DEFERRED_INDEX_BYTES) && deferred.insert(day) {
                tracing::warn!(%day, bytes, spare_bytes, "compactions of a trace index are waiting for free disk space");
                rocks.defer_index_compactions(day);
            } else if bytes + bytes / 4 <= spare_bytes && deferred.remove(&day) {
                rocks.allow_index_compactions(day);
            }
        }
    }
}
