//! Storage for hints: writes that other nodes missed, kept until they are delivered. A hint is on disk before it is
//! acknowledged. Hints have their own column families: `hints` for the writes, and `hint_index` for the metadata that
//! is loaded at startup. Who may store a hint, and where it is delivered, is decided elsewhere.
//!
//! A hint reserves its size in the in-memory index before it is written, and releases it if the write fails, so hints
//! never exceed their size limit. The index lock is not held during disk writes.

mod erase;
mod index;
mod record;
#[cfg(test)]
mod tests;

pub(crate) use index::HintIndex;

use crate::store::control::background::blocking;
use crate::store::control::context::StoreContext;
use crate::store::disk::{families, keys};
use crate::store::span_codec::SpanCodec;
use crate::store::wal_sync::WalSyncer;
use crate::store::write::WriteAdmission;
use common_cluster::{HintCount, NodeId, ReplicaWrite};
use common_model::time::UnixNanos;
use common_plan::contract::WriteError;
use index::HintIndexEntry;
use parking_lot::Mutex;
use rocksdb::WriteBatch;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use vtstorage_disk::error::StorageError;

/// Retry delay for a writer that was rejected because hint storage is full. Hints are delivered as soon as their
/// targets are back.
const RETRY_AFTER_WHEN_FULL: Duration = Duration::from_secs(5);

/// Disk space is reclaimed once this many bytes of hints have been deleted, provided that they exceed the bytes that
/// remain.
const RECLAIM_THRESHOLD_BYTES: u64 = 64 << 20;

/// A stored hint.
#[derive(Clone, PartialEq, Debug)]
pub struct Hint {
    /// Identifies the hint among the hints for its target. Ascending in order of arrival.
    pub number: u64,
    pub write: ReplicaWrite,
}

/// A guard that blocks the deletion of hints delivered after it was created.
#[derive(Debug)]
pub struct HintPin {
    _pin: watch::Receiver<()>,
}

/// Handle to an engine's hints. Cheap to clone.
#[derive(Clone, Debug)]
pub struct HintStore {
    log: Arc<HintLog>,
    max_bytes: u64,
}

impl HintStore {
    pub(crate) fn new(log: Arc<HintLog>, max_bytes: u64) -> Self {
        Self { log, max_bytes }
    }

    /// Stores a write for `target`. After `Ok`, it is as durable as an acknowledged write. The operation completes even
    /// if the caller is canceled.
    ///
    /// # Errors
    /// [`WriteError::ReadOnly`] if the disk is nearly full, or if the payloads of all hints would exceed the size
    /// limit.
    pub async fn put(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        self.log.admission.ensure_writable()?;
        let bytes = u32::try_from(write.payload.len()).unwrap_or(u32::MAX);
        let reserved = self.log.index.lock().reserve(target, bytes, self.max_bytes);
        let Some(number) = reserved else {
            self.log.context.counters.refused_hints.increment();
            return Err(WriteError::ReadOnly {
                reason: "hints for unreachable nodes exceed --cluster.maxHintBytes".into(),
                retry_after: RETRY_AFTER_WHEN_FULL,
            });
        };
        // Spawned, so that a canceled caller cannot leak the reservation.
        let stored = tokio::spawn(self.clone().store(target, number, bytes, write));
        stored.await.map_err(|e| WriteError::Storage(e.to_string()))?
    }

    async fn store(self, target: NodeId, number: u64, bytes: u32, write: ReplicaWrite) -> Result<(), WriteError> {
        let received = self.log.context.now();
        let entry = HintIndexEntry { bytes, received };
        let log = self.log.clone();
        let written = blocking(move || log.put_hint(target, number, entry, &write)).await;
        let ticket = match written {
            Ok(ticket) => ticket,
            Err(e) => {
                self.log.index.lock().release(target, bytes);
                return Err(e.into());
            }
        };
        // From here on the hint may survive a crash, so it is counted even if the sync fails.
        self.log.index.lock().add(target, number, entry);
        self.log.context.counters.stored_hints.increment();
        self.log.stored.send_modify(|stored| *stored += 1);
        // Always sync, regardless of the flags: no other node could detect a lost hint, and its target would be
        // considered in sync.
        Ok(self.log.syncer.wait_for_sync(ticket).await?)
    }

    /// Returns the number and size of the hints for a node. A hint counts from the moment [`Self::put`] is called.
    pub fn count(&self, target: NodeId) -> HintCount {
        self.log.index.lock().count(target)
    }

    /// True if the hints use less than half of their size limit, and little of the disk space that spans need.
    pub fn has_spare_capacity(&self) -> bool {
        let pending = self.log.index.lock().total_bytes();
        let on_disk = pending.saturating_add(self.log.deleted_bytes.load(Ordering::Relaxed));
        pending < self.max_bytes / 2 && on_disk < self.log.admission.writable_bytes() / 4
    }

    /// True if the hints for this node alone have used up the spare capacity, and writes are still accepted.
    pub fn is_filled_by(&self, target: NodeId) -> bool {
        let writable_bytes = self.log.admission.writable_bytes();
        writable_bytes > 0 && self.count(target).bytes > (self.max_bytes / 2).min(writable_bytes / 4)
    }

    /// Returns the nodes that have pending hints.
    pub fn targets(&self) -> Vec<NodeId> {
        let targets = self.log.targets();
        targets.into_iter().map(|(node, _, _)| node).collect()
    }

    /// Returns a receiver that is notified whenever a hint is stored.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.log.stored.subscribe()
    }

    /// Returns the oldest hints for a node with numbers above `after` (0 for all): up to `max_bytes` of payload, but at
    /// least one hint. Unreadable hints are skipped but not deleted, so that the target is not considered in sync.
    pub async fn read_oldest(&self, target: NodeId, after: u64, max_bytes: u64) -> Result<Vec<Hint>, StorageError> {
        let log = self.log.clone();
        blocking(move || log.read_hints(target, after, max_bytes)).await
    }

    /// Deletes hints that were delivered to their target. Waits while a [`HintPin`] exists.
    pub async fn remove(&self, target: NodeId, numbers: Vec<u64>) -> Result<(), StorageError> {
        // A pin created right after this is harmless: these hints were delivered before it.
        self.log.pins.closed().await;
        let log = self.log.clone();
        blocking(move || log.delete_hints(target, &numbers)).await
    }
}

/// The hints of a store, on disk and in the in-memory index.
#[derive(Debug)]
pub(crate) struct HintLog {
    context: Arc<StoreContext>,
    admission: Arc<WriteAdmission>,
    codec: Arc<SpanCodec>,
    syncer: Arc<WalSyncer>,
    index: Mutex<HintIndex>,
    /// Counts the hints that were stored.
    stored: watch::Sender<u64>,
    /// Hints are not deleted while any receiver exists.
    pins: watch::Sender<()>,
    /// Size of deleted hints that may still occupy disk space.
    deleted_bytes: AtomicU64,
    /// Held while hints are deleted, and while one is rewritten.
    rewrite_lock: Mutex<()>,
    /// The numbers of hints that could not be read.
    unreadable: Mutex<BTreeSet<u64>>,
    /// The target nodes for which gauges are currently exported. Acquired before `index`.
    metric_nodes: Mutex<Vec<NodeId>>,
}

impl HintLog {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        admission: Arc<WriteAdmission>,
        codec: Arc<SpanCodec>,
        syncer: Arc<WalSyncer>,
        index: HintIndex,
    ) -> Self {
        Self {
            index: Mutex::new(index),
            stored: watch::Sender::new(0),
            pins: watch::Sender::new(()),
            deleted_bytes: AtomicU64::default(),
            rewrite_lock: Mutex::default(),
            unreadable: Mutex::default(),
            metric_nodes: Mutex::default(),
            context,
            admission,
            codec,
            syncer,
        }
    }

    /// Returns each node that has hints, with their count and the arrival time of the oldest.
    pub(crate) fn targets(&self) -> Vec<(NodeId, HintCount, UnixNanos)> {
        self.index.lock().targets().collect()
    }

    pub(crate) fn pin(&self) -> HintPin {
        HintPin {
            _pin: self.pins.subscribe(),
        }
    }

    /// Writes a hint and its index entry. Returns a ticket with which to wait for the sync.
    fn put_hint(
        &self,
        target: NodeId,
        number: u64,
        entry: HintIndexEntry,
        write: &ReplicaWrite,
    ) -> Result<u64, StorageError> {
        self.context.ensure_open()?;
        // Held until the hint is written: see `ErasureControl::tombstones`.
        let tombstones = self.admission.erasures().lock_tombstones();
        let filtered = self.codec.filter_erased_write(write, &tombstones)?;
        let key = keys::hint(target, number);
        let record = record::to_bytes(filtered.as_ref().unwrap_or(write))?;
        let mut batch = WriteBatch::with_capacity_bytes(record.len() + 128);
        batch.put_cf(&self.context.rocks.family(families::HINTS)?, key, record);
        let index = keys::hint_entry(entry.bytes, entry.received);
        batch.put_cf(&self.context.rocks.family(families::HINT_INDEX)?, key, index);
        self.context.rocks.write(batch)?;
        Ok(self.syncer.record_write())
    }

    fn read_hints(&self, target: NodeId, after: u64, max_bytes: u64) -> Result<Vec<Hint>, StorageError> {
        let mut after = after;
        loop {
            let numbers = self.index.lock().oldest(target, after, max_bytes);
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
        let rocks = &self.context.rocks;
        let hints = rocks.family(families::HINTS)?;
        let found = rocks.db().get_pinned_cf(&hints, keys::hint(target, number));
        let result = found.map_err(StorageError::from).and_then(|record| {
            let record = record.ok_or_else(|| StorageError::corrupt("hint", "not found"))?;
            record::from_bytes(&record)
        });
        match result {
            Ok(write) => Ok(Some(Hint { number, write })),
            Err(_) if !self.index.lock().contains(target, number) => Ok(None),
            Err(e) if e.is_unreadable_data() => {
                if self.unreadable.lock().insert(number) {
                    // The counter raises an alert until the next start, and other errors may pass.
                    self.context.counters.unreadable_hints.add(e.is_corruption().into());
                    tracing::error!(error = %e, %target, number, "cannot read a hint; its target node is out of sync until a retry succeeds");
                }
                Ok(None)
            }
            Err(e) => Err(e),
        }
    }

    fn delete_hints(&self, target: NodeId, numbers: &[u64]) -> Result<(), StorageError> {
        let hints = self.context.rocks.family(families::HINTS)?;
        let index = self.context.rocks.family(families::HINT_INDEX)?;
        let mut batch = WriteBatch::default();
        for number in numbers {
            let key = keys::hint(target, *number);
            batch.delete_cf(&hints, key);
            batch.delete_cf(&index, key);
        }
        let replacing = self.rewrite_lock.lock();
        self.context.rocks.write(batch)?;
        drop(replacing);
        self.context.counters.delivered_hints.add(numbers.len() as u64);
        let removed = self.index.lock().remove(target, numbers);
        let deleted_bytes = self.deleted_bytes.fetch_add(removed, Ordering::Relaxed) + removed;
        if deleted_bytes >= RECLAIM_THRESHOLD_BYTES && self.index.lock().total_bytes() < deleted_bytes {
            self.deleted_bytes.store(0, Ordering::Relaxed);
            self.context.rocks.reclaim(families::HINTS)?;
        }
        Ok(())
    }

    /// Sets the hint gauges of the nodes that have hints, and resets those of nodes that no longer do.
    pub(crate) fn publish_metrics(&self) {
        let now = self.context.now();
        let mut published = self.metric_nodes.lock();
        let targets = self.targets();
        let previous = std::mem::take(&mut *published).into_iter();
        for node in previous.filter(|node| targets.iter().all(|(target, _, _)| target != node)) {
            set_hint_gauges(node, HintCount::default(), 0.0);
        }
        for (node, count, oldest) in targets {
            let age = Duration::from_nanos(now.0.saturating_sub(oldest.0));
            set_hint_gauges(node, count, age.as_secs_f64());
            published.push(node);
        }
    }
}

fn set_hint_gauges(node: NodeId, count: HintCount, age: f64) {
    let gauge = |name: &'static str, value: f64| metrics::gauge!(name, "node" => node.to_string()).set(value);
    gauge("vt_hints", count.hints as f64);
    gauge("vt_hint_bytes", count.bytes as f64);
    gauge("vt_hint_age_seconds", age);
}
