//! Group fsync of the WAL: one sync covers all batches written since the previous one. It runs every second, or as soon
//! as a writer waits for it.

use super::signal::WorkerSignal;
use crate::engine::error::StorageError;
use crate::engine::store::disk::rocks::RocksStore;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

#[derive(Clone, Debug, Default)]
struct WalSyncProgress {
    /// All writes with tickets up to this one are durable.
    synced: u64,
    /// The last ticket that a failed sync would have covered.
    failed: u64,
    error: Option<StorageError>,
}

/// Syncs the WAL and notifies the writers that wait for it.
#[derive(Debug)]
pub(crate) struct WalSyncer {
    /// Number of tickets issued.
    last_ticket: AtomicU64,
    /// The highest ticket that a writer is waiting for.
    awaited: AtomicU64,
    progress: watch::Sender<WalSyncProgress>,
    pub(crate) signal: WorkerSignal,
}

impl Default for WalSyncer {
    fn default() -> Self {
        Self {
            last_ticket: AtomicU64::default(),
            awaited: AtomicU64::default(),
            progress: watch::Sender::new(WalSyncProgress::default()),
            signal: WorkerSignal::default(),
        }
    }
}

impl WalSyncer {
    /// Records a completed write and returns a ticket that can be waited for.
    pub(crate) fn record_write(&self) -> u64 {
        self.last_ticket.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Returns the number of writes so far.
    pub(crate) fn write_count(&self) -> u64 {
        self.last_ticket.load(Ordering::SeqCst)
    }

    /// True if a writer is waiting for a sync.
    pub(crate) fn has_waiters(&self) -> bool {
        let progress = self.progress.borrow();
        self.awaited.load(Ordering::SeqCst) > progress.synced.max(progress.failed)
    }

    /// Waits until the write with this ticket is durable.
    pub(crate) async fn wait_for_sync(&self, ticket: u64) -> Result<(), StorageError> {
        let mut progress = self.progress.subscribe();
        self.awaited.fetch_max(ticket, Ordering::SeqCst);
        self.signal.raise();
        let done = progress
            .wait_for(|progress| progress.synced >= ticket || progress.failed >= ticket)
            .await;
        match done {
            Ok(progress) if progress.synced >= ticket => Ok(()),
            Ok(progress) => Err(progress.error.clone().unwrap_or(StorageError::Closed)),
            Err(_) => Err(StorageError::Closed),
        }
    }

    /// Notifies current and future waiters that there will be no more syncs.
    pub(crate) fn end(&self) {
        let end = |p: &mut WalSyncProgress| (p.failed, p.error) = (u64::MAX, Some(StorageError::Closed));
        self.progress.send_modify(end);
    }

    /// Syncs the WAL if anything was written since the last sync.
    pub(crate) fn sync(&self, rocks: &RocksStore) -> Result<(), StorageError> {
        let upto = self.last_ticket.load(Ordering::SeqCst);
        if upto == self.progress.borrow().synced {
            return Ok(());
        }
        let result = rocks.sync();
        self.progress.send_modify(|progress| match &result {
            Ok(()) => progress.synced = upto,
            Err(e) => (progress.failed, progress.error) = (upto, Some(e.clone())),
        });
        result
    }
}
