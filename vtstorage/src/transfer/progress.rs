//! The progress of the transfers to this node, for metrics.

use metrics::gauge;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The progress of one transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct RunningTransfer {
    /// The source's estimate. `None` until the first step is done.
    pub(super) bytes_left: Option<u64>,
    pub(super) waits_for_space: bool,
}

/// A repair that has not asked for space again for this long is no longer waiting. It exceeds their backoff.
const REPAIR_WAIT_EXPIRY: Duration = Duration::from_secs(180);

/// The running and waiting transfers to this node.
#[derive(Debug, Default)]
pub(super) struct TransferProgress {
    running: Mutex<BTreeMap<u64, RunningTransfer>>,
    is_share_too_large: AtomicBool,
    repair_denied_at: Mutex<Option<Instant>>,
}

impl TransferProgress {
    pub(super) fn report(&self, id: u64, progress: RunningTransfer) {
        self.running.lock().insert(id, progress);
        self.publish_metrics();
    }

    pub(super) fn remove(&self, id: u64) {
        self.running.lock().remove(&id);
        self.publish_metrics();
    }

    pub(super) fn set_share_too_large(&self, is_too_large: bool) {
        self.is_share_too_large.store(is_too_large, Ordering::Relaxed);
        self.publish_metrics();
    }

    pub(super) fn set_repair_waiting(&self, is_waiting: bool) {
        *self.repair_denied_at.lock() = is_waiting.then(Instant::now);
    }

    pub(super) fn is_repair_waiting(&self) -> bool {
        self.repair_denied_at
            .lock()
            .is_some_and(|denied_at| denied_at.elapsed() < REPAIR_WAIT_EXPIRY)
    }

    pub(super) fn publish_metrics(&self) {
        let transfers = self.running.lock();
        let bytes_left = transfers.values().filter_map(|transfer| transfer.bytes_left);
        gauge!("vt_transfer_remaining_bytes").set(bytes_left.fold(0, u64::saturating_add) as f64);
        let waiting = transfers.values().filter(|transfer| transfer.waits_for_space);
        let not_started = self.is_share_too_large.load(Ordering::Relaxed) || self.is_repair_waiting();
        gauge!("vt_transfers_waiting_for_space").set((waiting.count() + usize::from(not_started)) as f64);
    }
}
