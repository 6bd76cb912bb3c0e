//! The thread that syncs the WAL and writes sync markers to it.

use crate::engine::error::StorageError;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::setup::config::WalSync;
use std::time::{Duration, Instant};

/// Time between two syncs while no writer is waiting.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

impl StoreInner {
    /// Main loop of the sync thread: syncs the WAL when a writer waits for it, and otherwise every second.
    pub(crate) fn run_syncs(&self) {
        let mut last_marker = Instant::now();
        let mut writes = 0;
        while self.syncer.signal.wait(SYNC_INTERVAL) {
            let is_marker_due =
                last_marker.elapsed() >= SYNC_INTERVAL && self.syncer.write_count() > writes && !self.rocks.is_full();
            if is_marker_due {
                (last_marker, writes) = (Instant::now(), self.syncer.write_count());
            }
            if let Err(e) = self.sync_wal(is_marker_due) {
                tracing::error!(error = %e, "cannot sync the WAL to disk: a power failure may lose acknowledged spans");
                self.counters.sync_failures.increment();
            }
        }
        self.syncer.end();
    }

    /// Writes a sync marker if one is due, and syncs the WAL if the flags or a waiting writer require it.
    fn sync_wal(&self, is_marker_due: bool) -> Result<(), StorageError> {
        let marker = if is_marker_due {
            Some(self.sync_markers.write_marker(&self.rocks, (self.environment.now)())?)
        } else {
            None
        };
        if self.config.storage_wal_sync == WalSync::Off && !self.syncer.has_waiters() {
            return Ok(());
        }
        self.syncer.sync(&self.rocks)?;
        marker.map_or(Ok(()), |marker| self.sync_markers.record_synced(marker))
    }
}
