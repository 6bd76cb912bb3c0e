//! The first phase of a backup: the node stops deleting delivered hints until its snapshot is created.
//!
//! Nodes create their snapshots at different moments. A hint that is delivered after its target's snapshot, and deleted
//! before its holder's, would be in neither. If all nodes are prepared before the first snapshot, a hint was either
//! delivered before all snapshots, or is still in its holder's. The restored holder delivers it again, and the target
//! stores it once.

use super::name::BackupId;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};
use vtstorage_engine::store::HintPin;

/// Hint delivery resumes after this time if the caller never requests the snapshot. It is longer than the timeout of
/// `vtctl` for a snapshot.
pub(super) const PREPARE_TIMEOUT: Duration = Duration::from_secs(180);

/// Pins the node's hints until it is dropped or expires.
pub(super) struct PreparedBackup {
    id: BackupId,
    deadline: Instant,
    /// The task that owns the pin.
    timer: JoinHandle<()>,
}

impl PreparedBackup {
    pub(super) fn new(id: BackupId, pin: HintPin) -> Self {
        let deadline = Instant::now() + PREPARE_TIMEOUT;
        let timer = tokio::spawn(async move {
            sleep_until(deadline).await;
            drop(pin);
        });
        Self { id, deadline, timer }
    }

    pub(super) fn is_expired(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// True if the hints have been pinned without a break since this backup was prepared.
    pub(super) fn covers(&self, id: &BackupId) -> bool {
        self.id == *id && !self.is_expired()
    }
}

impl Drop for PreparedBackup {
    fn drop(&mut self) {
        self.timer.abort();
    }
}
