//! Shared state of the flush thread: its progress, and notifications for callers that wait for it.

use super::signal::WorkerSignal;
use tokio::sync::{Notify, watch};
use vtstorage_disk::error::StorageError;

/// Progress of the flush thread.
#[derive(Clone, Debug, Default)]
pub(crate) struct FlushStatus {
    /// The last WAL sequence number whose spans are in blocks.
    pub(crate) flushed: u64,
    pub(crate) failures: u64,
    pub(crate) error: Option<StorageError>,
    /// True once the flush thread has exited.
    pub(crate) ended: bool,
}

/// Wakes the flush thread and publishes its progress.
#[derive(Debug)]
pub(crate) struct FlushControl {
    pub(crate) signal: WorkerSignal,
    pub(crate) status: watch::Sender<FlushStatus>,
    /// Notified when a flush has freed head memory.
    pub(crate) memory_freed: Notify,
}

impl FlushControl {
    pub(crate) fn new(flushed: u64) -> Self {
        let status = FlushStatus {
            flushed,
            ..FlushStatus::default()
        };
        Self {
            signal: WorkerSignal::default(),
            status: watch::Sender::new(status),
            memory_freed: Notify::new(),
        }
    }

    /// Reports a failed flush to all waiters.
    pub(crate) fn fail(&self, error: StorageError) {
        self.status.send_modify(|status| {
            status.failures += 1;
            status.error = Some(error);
        });
    }

    /// Notifies current and future waiters that there will be no more flushes.
    pub(crate) fn end(&self) {
        self.status.send_modify(|status| status.ended = true);
    }

    /// Waits until everything up to WAL sequence number `upto` is in blocks, or a flush fails.
    pub(crate) async fn wait_for_flush(&self, upto: u64) -> Result<(), StorageError> {
        let mut status = self.status.subscribe();
        let failures = status.borrow_and_update().failures;
        self.signal.raise();
        let done = status
            .wait_for(|status| status.flushed >= upto || status.failures > failures || status.ended)
            .await;
        match done {
            Ok(status) if status.flushed >= upto => Ok(()),
            Ok(status) => Err(status.error.clone().unwrap_or(StorageError::Closed)),
            Err(_) => Err(StorageError::Closed),
        }
    }
}
