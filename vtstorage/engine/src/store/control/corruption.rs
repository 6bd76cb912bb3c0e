//! Tracks the corrupt parts of the store, and the blocks that must be checked because a read failed.

use super::signal::WorkerSignal;
use crate::store::disk::corruption_record::{CorruptPart, CorruptionRecord};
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
                "damaged data is excluded from queries; it will be repaired from replicas if there are any"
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
        })
    }

    /// Returns all parts whose data is missing.
    pub(crate) fn parts(&self) -> Vec<CorruptPart> {
        self.state.lock().record.all().collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.state.lock().record.all().count()
    }

    pub(crate) fn contains_block(&self, day: Date, block: BlockId) -> bool {
        let state = self.state.lock();
        let mut parts = state.record.parts.iter();
        parts.any(|part| part.day == day && part.block == Some(block.0))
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
        let key = (part.day, part.block);
        self.update(|state| {
            let known = state.record.parts.iter().any(|known| (known.day, known.block) == key);
            if !known {
                state.record.days.insert(part.day);
                state.record.parts.insert(part);
                let held = key.1.zip(block).map(|(id, block)| ((key.0, id), block));
                state.quarantined.extend(held);
            }
            !known
        })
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
                held.extend(part.block.and_then(|id| state.quarantined.remove(&(part.day, id))));
            }
            held
        })
    }

    /// Removes the parts of a partition that is no longer retained.
    pub(crate) fn forget_day(&self, day: Date) {
        self.update(|state| {
            state.record.parts.retain(|part| part.day != day);
            state.quarantined.retain(|(block_day, _), _| *block_day != day);
        });
    }

    /// Removes the parts of all partitions before `first_day`, which are no longer retained.
    pub(crate) fn forget_before(&self, first_day: Date) {
        self.update(|state| {
            state.record.parts.retain(|part| part.day >= first_day);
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
