//! The hints of the store, as far as they are known without reading them.

use super::hint_ledger::{Entry, HintLedger};
use crate::engine::error::StorageError;
use crate::engine::store::disk::rocks::Rocks;
use crate::engine::store::disk::{families, keys};
use common::cluster::{HintCount, NodeId};
use common::time::UnixNanos;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use tokio::sync::watch;

/// The state of the hints of a store.
#[derive(Debug)]
pub(crate) struct Hints {
    pub(crate) ledger: Mutex<HintLedger>,
    /// Counts the hints that came
    pub(crate) stored: watch::Sender<u64>,
    /// Each receiver keeps hints from being deleted
    pub(crate) pins: watch::Sender<()>,
    /// Bytes of deleted hints that may still take space
    pub(crate) dead: AtomicU64,
    /// Held while hints are deleted, and while one is written anew
    pub(crate) replacing: Mutex<()>,
    /// The numbers of hints that could not be read
    pub(crate) unreadable: Mutex<BTreeSet<u64>>,
}

impl Hints {
    /// Finds the hints that a store has.
    pub(crate) fn load(rocks: &Rocks) -> Result<Self, StorageError> {
        let mut ledger = HintLedger::default();
        rocks.scan(families::HINT_INDEX, &[], |key, value| {
            let (target, number) = keys::hint_of(key).ok_or_else(|| StorageError::corrupt("hint", "index key"))?;
            let (bytes, received) = keys::hint_entry_of(value)?;
            ledger.restore(target, number, Entry { bytes, received });
            Ok(())
        })?;
        Ok(Self {
            ledger: Mutex::new(ledger),
            stored: watch::Sender::new(0),
            pins: watch::Sender::new(()),
            dead: AtomicU64::default(),
            replacing: Mutex::default(),
            unreadable: Mutex::default(),
        })
    }

    /// For each node that there are hints for: how many, and when the oldest came.
    pub(crate) fn targets(&self) -> Vec<(NodeId, HintCount, UnixNanos)> {
        self.ledger.lock().targets().collect()
    }
}
