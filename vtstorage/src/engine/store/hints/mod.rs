//! Hints: writes that other nodes missed, kept until these take them. They are on the disk before they are
//! acknowledged, and have column families of their own: `hints` for the writes, `hint_index` for what must be known of
//! each at the start. Who may leave a hint and where hints go is decided elsewhere.
//!
//! A hint takes its room in the ledger before it is written, and gives it back if that fails: together, hints never take
//! more than they may. The ledger's lock is not held while the disk is written.

mod erase;
mod record;
#[cfg(test)]
mod tests;

use crate::engine::error::StorageError;
use crate::engine::store::control::background::blocking;
use crate::engine::store::control::hint_ledger::Entry;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::cluster::{HintCount, NodeId, ReplicaWrite};
use common::contract::WriteError;
use rocksdb::WriteBatch;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;

/// When a refused writer may try again: hints go as soon as their nodes are back.
const RETRY_FULL: Duration = Duration::from_secs(5);

/// Space is worth reclaiming from so many bytes on, where more is deleted than is left.
const RECLAIM: u64 = 64 << 20;

/// A stored hint.
#[derive(Clone, PartialEq, Debug)]
pub struct Hint {
    /// Names it among those for its target; ascending in the order in which they came
    pub number: u64,
    pub write: ReplicaWrite,
}

/// While one exists, no hint is deleted that was delivered after it was taken.
#[derive(Debug)]
pub struct HintPin {
    _pin: watch::Receiver<()>,
}

/// The hints of an engine. Cheap to clone.
#[derive(Clone, Debug)]
pub struct HintStore {
    inner: Arc<StoreInner>,
    max_bytes: u64,
}

impl HintStore {
    pub(crate) fn new(inner: Arc<StoreInner>, max_bytes: u64) -> Self {
        Self { inner, max_bytes }
    }

    /// Keeps a write for `target`. After `Ok` it survives like a write that is acknowledged. Goes on when the caller goes
    /// away.
    ///
    /// # Errors
    /// [`WriteError::ReadOnly`] while the disk is nearly full, or the payloads of all hints take more than they may.
    pub async fn put(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        self.inner.accepting()?;
        let bytes = u32::try_from(write.payload.len()).unwrap_or(u32::MAX);
        let reserved = self.inner.hints.ledger.lock().reserve(target, bytes, self.max_bytes);
        let Some(number) = reserved else {
            self.inner.counters.refused_hints.increment();
            return Err(WriteError::ReadOnly {
                reason: "hints for unreachable nodes exceed --cluster.maxHintBytes".into(),
                retry_after: RETRY_FULL,
            });
        };
        // A task of its own: a caller that goes away must not leave room behind that is taken for nothing.
        let stored = tokio::spawn(self.clone().store(target, number, bytes, write));
        stored.await.map_err(|e| WriteError::Storage(e.to_string()))?
    }

    async fn store(self, target: NodeId, number: u64, bytes: u32, write: ReplicaWrite) -> Result<(), WriteError> {
        let received = (self.inner.environment.now)();
        let entry = Entry { bytes, received };
        let inner = self.inner.clone();
        let written = blocking(move || inner.put_hint(target, number, entry, &write)).await;
        let ticket = match written {
            Ok(ticket) => ticket,
            Err(e) => {
                self.inner.hints.ledger.lock().release(target, bytes);
                return Err(e.into());
            }
        };
        // From here on it may be there after a stop, so that it counts even if the sync fails.
        self.inner.hints.ledger.lock().add(target, number, entry);
        self.inner.counters.stored_hints.increment();
        self.inner.hints.stored.send_modify(|stored| *stored += 1);
        // Whatever the flags say: nobody else can tell that a hint is missing, and its node would pass for complete.
        Ok(self.inner.syncer.synced(ticket).await?)
    }

    /// How much is kept for a node; what is being stored counts from when [`Self::put`] was called.
    pub fn count(&self, target: NodeId) -> HintCount {
        self.inner.hints.ledger.lock().count(target)
    }

    /// The nodes that there are hints for.
    pub fn targets(&self) -> Vec<NodeId> {
        let targets = self.inner.hints.targets();
        targets.into_iter().map(|(node, _, _)| node).collect()
    }

    /// Changes when a hint was stored.
    pub fn stored(&self) -> watch::Receiver<u64> {
        self.inner.hints.stored.subscribe()
    }

    /// The oldest hints for a node after the one with a number (0: all), with payloads of up to `max_bytes`, but at least
    /// one. What cannot be read is left out and stays: nobody may believe that the node has it.
    pub async fn oldest(&self, target: NodeId, after: u64, max_bytes: u64) -> Result<Vec<Hint>, StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.read_hints(target, after, max_bytes)).await
    }

    /// Deletes hints that their target has. Waits while there is a [`HintPin`].
    pub async fn remove(&self, target: NodeId, numbers: Vec<u64>) -> Result<(), StorageError> {
        // A pin that is taken right after this does no harm: these hints were delivered before it.
        self.inner.hints.pins.closed().await;
        let inner = self.inner.clone();
        blocking(move || inner.delete_hints(target, &numbers)).await
    }
}

impl StoreInner {
    pub(crate) fn pin_hints(&self) -> HintPin {
        HintPin {
            _pin: self.hints.pins.subscribe(),
        }
    }

    /// Gives a ticket to wait for the sync.
    fn put_hint(&self, target: NodeId, number: u64, entry: Entry, write: &ReplicaWrite) -> Result<u64, StorageError> {
        self.ensure_open()?;
        // Held until it is written: see `Erasures::doors`.
        let doors = self.erasures.doors.read();
        let rest = self.sift_write(write, &doors)?;
        let (key, record) = (
            keys::hint(target, number),
            record::to_bytes(rest.as_ref().unwrap_or(write))?,
        );
        let mut batch = WriteBatch::with_capacity_bytes(record.len() + 128);
        batch.put_cf(&self.rocks.family(families::HINTS)?, key, record);
        let index = keys::hint_entry(entry.bytes, entry.received);
        batch.put_cf(&self.rocks.family(families::HINT_INDEX)?, key, index);
        self.rocks.write(batch)?;
        Ok(self.syncer.written())
    }

    fn read_hints(&self, target: NodeId, after: u64, max_bytes: u64) -> Result<Vec<Hint>, StorageError> {
        let mut after = after;
        loop {
            let numbers = self.hints.ledger.lock().oldest(target, after, max_bytes);
            let Some(last) = numbers.last() else {
                return Ok(Vec::new());
            };
            after = *last;
            let read = |number: &u64| self.read_hint(target, *number).transpose();
            let hints = numbers.iter().filter_map(read).collect::<Result<Vec<_>, _>>()?;
            if !hints.is_empty() {
                return Ok(hints);
            }
        }
    }

    fn read_hint(&self, target: NodeId, number: u64) -> Result<Option<Hint>, StorageError> {
        let hints = self.rocks.family(families::HINTS)?;
        let found = self.rocks.db().get_pinned_cf(&hints, keys::hint(target, number));
        let read = found.map_err(StorageError::from).and_then(|record| {
            let record = record.ok_or_else(|| StorageError::corrupt("hint", "not found"))?;
            record::from_bytes(&record)
        });
        match read {
            Ok(write) => Ok(Some(Hint { number, write })),
            Err(_) if !self.hints.ledger.lock().has(target, number) => Ok(None),
            Err(e) if e.is_damage() => {
                if self.hints.unreadable.lock().insert(number) {
                    self.counters.unreadable_hints.increment();
                    tracing::error!(error = %e, %target, number, "cannot read a hint; its target node stays out of sync");
                }
                Ok(None)
            }
            Err(e) => Err(e),
        }
    }

    fn delete_hints(&self, target: NodeId, numbers: &[u64]) -> Result<(), StorageError> {
        let (hints, index) = (
            self.rocks.family(families::HINTS)?,
            self.rocks.family(families::HINT_INDEX)?,
        );
        let mut batch = WriteBatch::default();
        for number in numbers {
            let key = keys::hint(target, *number);
            batch.delete_cf(&hints, key);
            batch.delete_cf(&index, key);
        }
        let replacing = self.hints.replacing.lock();
        self.rocks.write(batch)?;
        drop(replacing);
        self.counters.delivered_hints.add(numbers.len() as u64);
        let removed = self.hints.ledger.lock().remove(target, numbers);
        let dead = self.hints.dead.fetch_add(removed, Ordering::Relaxed) + removed;
        if dead >= RECLAIM && self.hints.ledger.lock().held() < dead {
            self.hints.dead.store(0, Ordering::Relaxed);
            self.rocks.reclaim(families::HINTS)?;
        }
        Ok(())
    }
}
