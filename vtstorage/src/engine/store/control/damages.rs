//! What of the store cannot be read, and what is to be looked at because somebody could not read it.

use super::signal::Signal;
use crate::engine::block::{BlockId, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::store::disk::damage_record::{DamageRecord, Damaged};
use common::cluster::Extent;
use common::date::Date;
use common::query::scalar::format_rfc3339;
use common::time::{TimeRange, UnixNanos};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// The record of damage, and what is to be looked at.
#[derive(Debug)]
pub(crate) struct Damages {
    path: PathBuf,
    state: Mutex<KnownDamage>,
    /// Blocks that somebody could not read
    suspects: Mutex<BTreeSet<(u32, BlockId)>>,
    /// All was suspect when RocksDB was opened: it compacts none of the days that there were then
    pub(crate) was_suspect: bool,
    /// Wakes the scrub
    pub(crate) signal: Signal,
}

#[derive(Debug, Default)]
struct KnownDamage {
    record: DamageRecord,
    /// Counts the changes of what is missing
    generation: u64,
    /// Blocks that older views may still have
    held: BTreeMap<(u32, u64), Arc<StoredBlock>>,
}

impl Damages {
    pub(crate) fn open(path: PathBuf) -> Result<Self, StorageError> {
        let record = DamageRecord::read(&path)?;
        for part in record.all() {
            tracing::warn!(
                day = %Date(part.day),
                block = part.block,
                why = part.why,
                "damaged data is excluded from queries; it will be repaired from replicas if there are any"
            );
        }
        let was_suspect = record.suspect;
        let state = KnownDamage {
            record,
            ..KnownDamage::default()
        };
        Ok(Self {
            path,
            state: Mutex::new(state),
            suspects: Mutex::default(),
            was_suspect,
            signal: Signal::default(),
        })
    }

    /// All that is missing.
    pub(crate) fn parts(&self) -> Vec<Damaged> {
        self.state.lock().record.all().collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.state.lock().record.all().count()
    }

    pub(crate) fn has(&self, day: u32, block: BlockId) -> bool {
        let state = self.state.lock();
        let mut parts = state.record.parts.iter();
        parts.any(|part| part.day == day && part.block == Some(block.0))
    }

    /// The day's files are not to be compacted: they are damaged where nothing is stored any more.
    pub(crate) fn spare(&self, day: u32) {
        self.change(|state| state.record.days.insert(day));
    }

    /// Whether something of the day's files is not to be compacted.
    pub(crate) fn spares(&self, day: u32) -> bool {
        let state = self.state.lock();
        state.record.suspect || state.record.days.contains(&day)
    }

    /// Grows with each change of what is missing.
    pub(crate) fn generation(&self) -> u64 {
        self.state.lock().generation
    }

    /// Whether spans within a range and an extent are missing.
    pub(crate) fn concern(&self, range: TimeRange, extent: Option<&Extent>) -> bool {
        let state = self.state.lock();
        let mut parts = state.record.parts.iter();
        let lost = || state.record.lost.map(Damaged::lost);
        parts.any(|part| part.concerns(range, extent)) || lost().is_some_and(|lost| lost.concerns(range, extent))
    }

    /// Records that spans may be missing that came between these times.
    ///
    /// # Errors
    /// When it cannot be written down: the next start would not know of it.
    pub(crate) fn add_lost(&self, since: UnixNanos, until: UnixNanos) -> Result<(), StorageError> {
        self.change(|state| {
            let (since, until) = (since.0, until.0.max(since.0));
            let before = state.record.lost.unwrap_or((since, until));
            state.record.lost = Some((before.0.min(since), before.1.max(until)));
        });
        self.state.lock().record.write(&self.path)
    }

    /// Misses no longer what the log has lost, and says so.
    pub(crate) fn give_up_lost(&self) {
        if let Some((since, until)) = self.change(|state| state.record.lost.take()) {
            let [since, until] = [since, until].map(|at| format_rfc3339(at.cast_signed()));
            tracing::error!(
                since,
                until,
                "spans received in this interval may be lost: there is no other replica"
            );
        }
    }

    /// Records that something is missing from now on. False if it was known.
    pub(crate) fn add(&self, part: Damaged, block: Option<Arc<StoredBlock>>) -> bool {
        let key = (part.day, part.block);
        self.change(|state| {
            let known = state.record.parts.iter().any(|known| (known.day, known.block) == key);
            if !known {
                state.record.days.insert(part.day);
                state.record.parts.insert(part);
                let held = key.1.zip(block).map(|(id, block)| ((key.0, id), block));
                state.held.extend(held);
            }
            !known
        })
    }

    /// Forgets what is missing no more. Gives the blocks that older views may have.
    pub(crate) fn remove(&self, parts: &[Damaged]) -> Vec<Arc<StoredBlock>> {
        self.change(|state| {
            let mut held = Vec::new();
            for part in parts {
                if part.came.is_some() && part.came == state.record.lost {
                    state.record.lost = None;
                }
                state.record.parts.remove(part);
                held.extend(part.block.and_then(|id| state.held.remove(&(part.day, id))));
            }
            held
        })
    }

    /// A day is no longer kept.
    pub(crate) fn forget_day(&self, day: u32) {
        self.change(|state| {
            state.record.parts.retain(|part| part.day != day);
            state.held.retain(|(of, _), _| *of != day);
        });
    }

    /// Days before this one are no longer kept.
    pub(crate) fn forget_before(&self, first: u32) {
        self.change(|state| {
            state.record.parts.retain(|part| part.day >= first);
            state.held.retain(|(day, _), _| *day >= first);
        });
    }

    /// The files of a day are gone.
    pub(crate) fn forget_files(&self, day: u32) {
        self.change(|state| state.record.days.remove(&day));
    }

    /// Whether RocksDB has stopped at a damaged file, of a day that is not known.
    pub(crate) fn set_suspect(&self, suspect: bool) {
        self.change(|state| state.record.suspect = suspect);
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.state.lock().record.suspect
    }

    fn change<T>(&self, change: impl FnOnce(&mut KnownDamage) -> T) -> T {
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
            // It is known until the end of the process, and found again after.
            tracing::error!(%error, "cannot write the damage record");
        }
        metrics::gauge!("vt_damaged_blocks").set(state.record.all().count() as f64);
        outcome
    }

    /// A block could not be read. If that may be for ever, the scrub looks at it soon.
    pub(crate) fn unreadable(&self, block: &StoredBlock, why: &StorageError) {
        if why.is_damage() && self.suspects.lock().insert((block.day, block.id)) {
            self.signal.raise();
        }
    }

    pub(crate) fn take_suspects(&self) -> BTreeSet<(u32, BlockId)> {
        std::mem::take(&mut *self.suspects.lock())
    }
}
