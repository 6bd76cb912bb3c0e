//! The progress of the transfers to this node, for metrics.

use metrics::gauge;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The progress of one transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct RunningTransfer {
    /// The source's estimate. `None` until the first step is done.
    pub(super) bytes_left: Option<u64>,
    pub(super) waits_for_space: bool,
}

/// The running transfers to this node, by id.
#[derive(Debug, Default)]
pub(super) struct TransferProgress(Mutex<BTreeMap<u64, RunningTransfer>>);

impl TransferProgress {
    pub(super) fn report(&self, id: u64, progress: RunningTransfer) {
        self.0.lock().insert(id, progress);
        self.publish_metrics();
    }

    pub(super) fn remove(&self, id: u64) {
        self.0.lock().remove(&id);
        self.publish_metrics();
    }

    pub(super) fn publish_metrics(&self) {
        let transfers = self.0.lock();
        let bytes_left = transfers.values().filter_map(|transfer| transfer.bytes_left);
        gauge!("vt_transfer_remaining_bytes").set(bytes_left.fold(0, u64::saturating_add) as f64);
        let waiting = transfers.values().filter(|transfer| transfer.waits_for_space);
        gauge!("vt_transfers_waiting_for_space").set(waiting.count() as f64);
    }
}
