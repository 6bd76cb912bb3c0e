//! Group fsync of the WAL: one sync covers all batches written since the previous one. It runs as soon as a writer asks
//! for it, and otherwise every second.

use crate::store::control::context::StoreContext;
use crate::store::control::signal::WorkerSignal;
use crate::store::setup::config::WalSync;
use crate::store::wal::sync_markers::SyncMarkerWriter;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use vtstorage_disk::error::StorageError;

/// Time between two syncs while no writer is waiting.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// How long a write waits for the sync of a later one before it asks for its own.
const MAX_SHARING_DELAY: Duration = Duration::from_millis(25);

#[derive(Clone, Debug, Default)]
struct WalSyncProgress {
    /// All writes with tickets up to this one are durable.
    synced: u64,
    /// The last ticket that a failed sync would have covered.
    failed: u64,
    error: Option<StorageError>,
}

/// Syncs the WAL, writes sync markers to it, and notifies the writers that wait for a sync.
#[derive(Debug)]
pub(crate) struct WalSyncer {
    context: Arc<StoreContext>,
    markers: SyncMarkerWriter,
    /// Number of tickets issued.
    last_ticket: AtomicU64,
    /// The highest ticket that a writer is waiting for.
    awaited: AtomicU64,
    progress: watch::Sender<WalSyncProgress>,
    signal: WorkerSignal,
}

impl WalSyncer {
    pub(crate) fn new(context: Arc<StoreContext>, markers: SyncMarkerWriter) -> Self {
        Self {
            context,
            markers,
            last_ticket: AtomicU64::default(),
            awaited: AtomicU64::default(),
            progress: watch::Sender::new(WalSyncProgress::default()),
            signal: WorkerSignal::default(),
        }
    }

    pub(crate) fn markers(&self) -> &SyncMarkerWriter {
        &self.markers
    }

    pub(crate) fn stop(&self) {
        self.signal.stop();
    }

    /// Records a completed write and returns a ticket that can be waited for.
    pub(crate) fn record_write(&self) -> u64 {
        self.last_ticket.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Returns the number of writes so far.
    fn write_count(&self) -> u64 {
        self.last_ticket.load(Ordering::SeqCst)
    }

    /// True if a writer is waiting for a sync.
    fn has_waiters(&self) -> bool {
        let progress = self.progress.borrow();
        self.awaited.load(Ordering::SeqCst) > progress.synced.max(progress.failed)
    }

    /// Waits until the write with this ticket is durable.
    pub(crate) async fn wait_for_sync(&self, ticket: u64) -> Result<(), StorageError> {
        if self.progress.borrow().synced >= ticket {
            return Ok(());
        }
        self.awaited.fetch_max(ticket, Ordering::SeqCst);
        self.signal.raise();
        self.sync_outcome(ticket).await
    }

    /// Like [`Self::wait_for_sync`], for a write that others are about to follow. Each sync costs CPU time, so it tries
    /// to share theirs.
    pub(crate) async fn wait_for_shared_sync(&self, ticket: u64) -> Result<(), StorageError> {
        match tokio::time::timeout(MAX_SHARING_DELAY, self.sync_outcome(ticket)).await {
            Ok(outcome) => outcome,
            Err(_) => self.wait_for_sync(ticket).await,
        }
    }

    /// Waits for the result of the first sync that covers this ticket, without asking for one.
    async fn sync_outcome(&self, ticket: u64) -> Result<(), StorageError> {
        let mut progress = self.progress.subscribe();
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
    fn end(&self) {
        let end = |p: &mut WalSyncProgress| (p.failed, p.error) = (u64::MAX, Some(StorageError::Closed));
        self.progress.send_modify(end);
    }

    /// Syncs the WAL, and notifies the writers that the sync covers.
    fn sync(&self) -> Result<(), StorageError> {
        let upto = self.write_count();
        let result = self.context.rocks.sync();
        self.progress.send_modify(|progress| match &result {
            Ok(()) => progress.synced = upto,
            Err(e) => (progress.failed, progress.error) = (upto, Some(e.clone())),
        });
        result
    }

    /// Main loop of the sync thread: syncs the WAL when a writer waits for it, and otherwise every second.
    pub(crate) fn run(&self) {
        let mut last_marker = Instant::now();
        let mut writes = 0;
        while self.signal.wait(SYNC_INTERVAL) {
            let is_marker_due =
                last_marker.elapsed() >= SYNC_INTERVAL && self.write_count() > writes && !self.context.rocks.is_full();
            if is_marker_due {
                last_marker = Instant::now();
                writes = self.write_count();
            }
            if let Err(e) = self.sync_wal(is_marker_due) {
                tracing::error!(error = %e, "cannot sync the WAL to disk");
                self.context.counters.sync_failures.increment();
            }
        }
        self.end();
    }

    /// Writes a sync marker if one is due, and syncs the WAL if the flags or a waiting writer require it.
    fn sync_wal(&self, is_marker_due: bool) -> Result<(), StorageError> {
        let marker = is_marker_due.then(|| self.markers.write_marker(&self.context.rocks, self.context.now()));
        // A marker has no ticket. Recording it as synced without a sync would report a loss after a power failure.
        let has_unsynced_writes = is_marker_due || self.write_count() > self.progress.borrow().synced;
        let is_wanted = self.context.config.storage_wal_sync != WalSync::Off || self.has_waiters();
        if !(has_unsynced_writes && is_wanted) {
            return marker.transpose().map(drop);
        }
        // Waiting writers get their result even if the marker could not be written.
        self.sync()?;
        marker.map_or(Ok(()), |marker| self.markers.record_synced(marker?))
    }
}
