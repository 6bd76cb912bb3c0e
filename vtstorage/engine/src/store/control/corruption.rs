//! Tracks the corrupt parts of the store, and the blocks that must be checked because a read failed.

use super::signal::WorkerSignal;
use crate::store::disk::corruption_record::{CorruptPart, CorruptionRecord, DELETED_FOR_REPAIR};
use common_cluster::Extent;
use common_model::date::Date;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::scalar::format_rfc3339;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};

/// The persistent corruption record, and the blocks that are queued for a check.
#[derive(Debug)]
pub(crate) struct CorruptionTracker {
    path: PathBuf,
    state: Mutex<CorruptionState>,
    /// Blocks for which a read failed.
    suspects: Mutex<BTreeSet<(Date, BlockId)>>,
    /// True if the whole store was suspect when RocksDB was opened. Compactions are then disabled for all partitions
    /// that existed at that time.
    pub(crate) was_suspect: bool,
    /// Wakes the scrubber.
    pub(crate) signal: WorkerSignal,
    /// Stops the thread that reads hidden parts again.
    pub(crate) retry_signal: WorkerSignal,
    /// Held while a hidden part is read again and put back. It comes before all other locks.
    pub(crate) retry_lock: Mutex<()>,
}

#[derive(Debug, Default)]
struct CorruptionState {
    record: CorruptionRecord,
    /// Incremented whenever the set of missing data changes.
    generation: u64,
    /// Quarantined blocks that older views may still reference.
    quarantined: BTreeMap<(Date, u64), Arc<StoredBlock>>,
}

impl CorruptionTracker {
    pub(crate) fn open(path: PathBuf) -> Result<Self, StorageError> {
        let record = CorruptionRecord::read(&path)?;
        for part in record.all() {
            tracing::warn!(
                day = %part.day,
                block = part.block,
                why = part.reason,
                "damaged data is excluded from queries until it is readable again, or repaired from replicas"
            );
        }
        let was_suspect = record.suspect;
        let state = CorruptionState {
            record,
            ..CorruptionState::default()
        };
        Ok(Self {
            path,
            state: Mutex::new(state),
            suspects: Mutex::default(),
            was_suspect,
            signal: WorkerSignal::default(),
            retry_signal: WorkerSignal::default(),
            retry_lock: Mutex::default(),
        })
    }

    /// Returns all parts whose data is missing.
    pub(crate) fn parts(&self) -> Vec<CorruptPart> {
        self.state.lock().record.all().collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.state.lock().record.all().count()
    }

    /// Returns the parts that may become readable again. The index of a partition comes before its blocks.
    pub(crate) fn parts_to_retry(&self) -> BTreeSet<CorruptPart> {
        let state = self.state.lock();
        let parts = state.record.hidden();
        parts.filter(|part| part.can_be_retried()).cloned().collect()
    }

    /// True if the part has been neither repaired nor put back.
    pub(crate) fn contains(&self, part: &CorruptPart) -> bool {
        let record = &self.state.lock().record;
        record.parts.contains(part) || record.accepted.contains(part)
    }

    pub(crate) fn contains_block(&self, day: Date, block: BlockId) -> bool {
        let state = self.state.lock();
        let mut parts = state.record.hidden();
        parts.any(|part| part.day == day && part.block == Some(block.0))
    }

    pub(crate) fn has_hidden_parts(&self, day: Date) -> bool {
        self.state.lock().record.hidden().any(|part| part.day == day)
    }

    /// True if the partition's index is damaged, and that has not been accepted.
    pub(crate) fn has_damaged_index(&self, day: Date) -> bool {
        let state = self.state.lock();
        state.record.parts.iter().any(|part| part.day == day && part.is_index())
    }

    /// Returns a block that this process has hidden.
    pub(crate) fn quarantined_block(&self, day: Date, block: BlockId) -> Option<Arc<StoredBlock>> {
        self.state.lock().quarantined.get(&(day, block.0)).cloned()
    }

    /// Ends [`Self::block_compaction`], unless parts of the partition are hidden.
    pub(crate) fn allow_compaction(&self, day: Date) {
        self.update(|state| {
            if state.record.hidden().all(|part| part.day != day) {
                state.record.days.remove(&day);
            }
        });
    }

    /// Excludes the partition from compaction: its files are corrupt in a region that holds no live data.
    pub(crate) fn block_compaction(&self, day: Date) {
        self.update(|state| state.record.days.insert(day));
    }

    /// True if the partition's files must not be compacted.
    pub(crate) fn is_compaction_blocked(&self, day: Date) -> bool {
        let state = self.state.lock();
        state.record.suspect || state.record.days.contains(&day)
    }

    /// Returns a counter that increases whenever the set of missing data changes.
    pub(crate) fn generation(&self) -> u64 {
        self.state.lock().generation
    }

    /// True if spans in the time range and extent may be missing.
    pub(crate) fn affects(&self, range: TimeRange, extent: Option<&Extent>) -> bool {
        let state = self.state.lock();
        let mut parts = state.record.parts.iter();
        let lost = || state.record.lost.map(CorruptPart::wal_loss);
        parts.any(|part| part.affects(range, extent)) || lost().is_some_and(|lost| lost.affects(range, extent))
    }

    /// Records that spans received between these times may be missing.
    ///
    /// # Errors
    /// If the record cannot be persisted, in which case the next start would not know about the loss.
    pub(crate) fn record_wal_loss(&self, since: UnixNanos, until: UnixNanos) -> Result<(), StorageError> {
        self.update(|state| {
            let (since, until) = (since.0, until.0.max(since.0));
            let before = state.record.lost.unwrap_or((since, until));
            state.record.lost = Some((before.0.min(since), before.1.max(until)));
        });
        self.state.lock().record.write(&self.path)
    }

    /// Accepts the WAL loss as permanent: logs it and stops reporting the data as missing.
    pub(crate) fn accept_wal_loss(&self) {
        if let Some((since, until)) = self.update(|state| state.record.lost.take()) {
            // A time, because alerts cannot see the increase of a counter before the first scrape.
            metrics::gauge!("vt_last_wal_loss_timestamp_seconds").set((UnixNanos::now().0 / 1_000_000_000) as f64);
            let [since, until] = [since, until].map(|time| format_rfc3339(time.cast_signed()));
            tracing::error!(
                since,
                until,
                "spans received in this interval may be lost: there is no other replica"
            );
        }
    }

    /// Records a corrupt part. Returns false if it was already recorded.
    pub(crate) fn add(&self, part: CorruptPart, block: Option<Arc<StoredBlock>>) -> bool {
        let held = block.map(|block| ((block.day, block.id.0), block));
        self.update(|state| {
            let is_new = state.record.add(part);
            state.quarantined.extend(held.filter(|_| is_new));
            is_new
        })
    }

    /// Stops reporting these parts as missing. They stay hidden until they are readable.
    pub(crate) fn accept(&self, parts: &[CorruptPart]) -> Result<(), StorageError> {
        self.update_durably(|record| {
            for part in parts {
                record.accepted.extend(record.parts.take(part));
            }
        })
    }

    /// Reports the index of a partition as missing again.
    pub(crate) fn revoke_accepted_index(&self, day: Date) {
        self.update(|state| {
            let record = &mut state.record;
            let is_index = |part: &CorruptPart| part.day == day && part.is_index();
            record
                .parts
                .extend(record.accepted.iter().filter(|part| is_index(part)).cloned());
            record.accepted.retain(|part| !is_index(part));
        });
    }

    /// Must be called before a partition is deleted in order to be fetched again.
    pub(crate) fn mark_deleted_for_repair(&self, day: Date) -> Result<(), StorageError> {
        self.update_durably(|record| record.mark_index_deleted(day, DELETED_FOR_REPAIR))
    }

    /// Removes a part that is served again. `found` are blocks that were hidden by it, and remain so.
    pub(crate) fn reinstate(&self, part: &CorruptPart, found: Vec<CorruptPart>) -> Result<(), StorageError> {
        self.update_durably(|record| {
            record.retain(|known| known != part);
            for block in found {
                record.add(block);
            }
        })?;
        if let Some(id) = part.block {
            self.state.lock().quarantined.remove(&(part.day, id));
        }
        Ok(())
    }

    /// Removes parts that are no longer missing. Returns their blocks, which older views may still reference.
    pub(crate) fn remove(&self, parts: &[CorruptPart]) -> Vec<Arc<StoredBlock>> {
        self.update(|state| {
            let mut held = Vec::new();
            for part in parts {
                if part.received_between.is_some() && part.received_between == state.record.lost {
                    state.record.lost = None;
                }
                state.record.parts.remove(part);
                state.record.accepted.remove(part);
                held.extend(part.block.and_then(|id| state.quarantined.remove(&(part.day, id))));
            }
            held
        })
    }

    /// Removes the parts of a partition that is no longer retained.
    pub(crate) fn forget_day(&self, day: Date) {
        self.update(|state| {
            state.record.retain(|part| part.day != day);
            state.quarantined.retain(|(block_day, _), _| *block_day != day);
        });
    }

    /// Removes the parts of all partitions before `first_day`, which are no longer retained.
    pub(crate) fn forget_before(&self, first_day: Date) {
        self.update(|state| {
            state.record.retain(|part| part.day >= first_day);
            state.quarantined.retain(|(day, _), _| *day >= first_day);
        });
    }

    /// Records that the files of a partition have been deleted.
    pub(crate) fn forget_files(&self, day: Date) {
        self.update(|state| state.record.days.remove(&day));
    }

    /// Sets whether RocksDB has stopped on a corrupt file in an unknown partition.
    pub(crate) fn set_suspect(&self, suspect: bool) {
        self.update(|state| state.record.suspect = suspect);
    }

    /// True if writes were lost from the WAL, and that has not been repaired.
    pub(crate) fn has_wal_loss(&self) -> bool {
        self.parts().iter().any(|part| part.received_between.is_some())
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.state.lock().record.suspect
    }

    /// Like [`Self::update`], but changes nothing unless the record can be written.
    fn update_durably(&self, change: impl FnOnce(&mut CorruptionRecord)) -> Result<(), StorageError> {
        let mut state = self.state.lock();
        let mut record = state.record.clone();
        change(&mut record);
        record.write(&self.path)?;
        state.record = record;
        state.generation += 1;
        metrics::gauge!("vt_damaged_blocks").set(state.record.all().count() as f64);
        Ok(())
    }

    fn update<T>(&self, change: impl FnOnce(&mut CorruptionState) -> T) -> T {
        let mut state = self.state.lock();
        let before = state.record.clone();
        let outcome = change(&mut state);
        if state.record == before {
            return outcome;
        }
        if (&state.record.parts, state.record.lost) != (&before.parts, before.lost) {
            state.generation += 1;
        }
        if let Err(error) = state.record.write(&self.path) {
            // The corruption stays known until the process exits, and is detected again after a restart.
            tracing::error!(%error, "cannot write the damage record");
        }
        metrics::gauge!("vt_damaged_blocks").set(state.record.all().count() as f64);
        outcome
    }

    /// Reports a failed read of a block. If the error may be permanent, the scrubber checks the block soon.
    pub(crate) fn report_unreadable(&self, block: &StoredBlock, error: &StorageError) {
        if error.is_unreadable_data() && self.suspects.lock().insert((block.day, block.id)) {
            self.signal.raise();
        }
    }

    pub(crate) fn take_suspects(&self) -> BTreeSet<(Date, BlockId)> {
        std::mem::take(&mut *self.suspects.lock())
    }
}
