//! The progress of the transfers to this node, for status reports and metrics.

use metrics::gauge;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The progress of one transfer. Sizes are the source's estimates of the stored size.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RunningTransfer {
    pub copied_bytes: u64,
    /// `None` until the first step is done.
    pub bytes_left: Option<u64>,
    pub waits_for_space: bool,
}

/// The running transfers to this node, by id.
#[derive(Clone, Debug, Default)]
pub struct TransferProgress(Arc<Mutex<BTreeMap<u64, RunningTransfer>>>);

impl TransferProgress {
    pub fn snapshot(&self) -> BTreeMap<u64, RunningTransfer> {
        self.0.lock().clone()
    }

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
