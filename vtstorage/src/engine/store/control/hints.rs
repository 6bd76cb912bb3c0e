//! In-memory state of the store's hints, without their payloads.

use super::hint_index::{HintIndex, HintIndexEntry};
use crate::engine::error::StorageError;
use crate::engine::store::disk::rocks::RocksStore;
use crate::engine::store::disk::{families, keys};
use common::cluster::{HintCount, NodeId};
use common::time::UnixNanos;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use tokio::sync::watch;

/// The state of the hints of a store.
#[derive(Debug)]
pub(crate) struct HintControl {
    pub(crate) index: Mutex<HintIndex>,
    /// Counts the hints that were stored.
    pub(crate) stored: watch::Sender<u64>,
    /// Hints are not deleted while any receiver exists.
    pub(crate) pins: watch::Sender<()>,
    /// Size of deleted hints that may still occupy disk space.
    pub(crate) deleted_bytes: AtomicU64,
    /// Held while hints are deleted, and while one is rewritten.
    pub(crate) rewrite_lock: Mutex<()>,
    /// The numbers of hints that could not be read
    pub(crate) unreadable: Mutex<BTreeSet<u64>>,
}

impl HintControl {
    /// Loads the hint index from RocksDB.
    pub(crate) fn load(rocks: &RocksStore) -> Result<Self, StorageError> {
        let mut index = HintIndex::default();
        rocks.scan(families::HINT_INDEX, &[], |key, value| {
            let (target, number) = keys::parse_hint(key).ok_or_else(|| StorageError::corrupt("hint", "index key"))?;
            let (bytes, received) = keys::parse_hint_entry(value)?;
            index.restore(target, number, HintIndexEntry { bytes, received });
            Ok(())
        })?;
        Ok(Self {
            index: Mutex::new(index),
            stored: watch::Sender::new(0),
            pins: watch::Sender::new(()),
            deleted_bytes: AtomicU64::default(),
            rewrite_lock: Mutex::default(),
            unreadable: Mutex::default(),
        })
    }

    /// Returns each node that has hints, with their count and the arrival time of the oldest.
    pub(crate) fn targets(&self) -> Vec<(NodeId, HintCount, UnixNanos)> {
        self.index.lock().targets().collect()
    }
}
