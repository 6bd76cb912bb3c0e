//! Tracks which placement epochs still accept writes on this node, and when all writes under an epoch have finished.

use common_cluster::ClusterState;
use common_model::ids::Epoch;
use common_plan::contract::WriteError;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// Exceeds the number of epochs that can begin while a node briefly lags behind. Larger gaps come from
/// `vtctl unsafe-force-recovery`, which skips many epochs.
const MAX_TRACKED_EPOCH_GAP: u32 = 1_000;

/// Tracks epochs as this node learns of them, using its monotonic clock. Clones share the same state.
#[derive(Clone, Debug)]
pub(crate) struct EpochTracker {
    /// How long an epoch accepts writes after its successor began.
    grace: Duration,
    tracked: Arc<Mutex<TrackedEpochs>>,
    /// Signaled whenever a write finishes.
    write_finished: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct TrackedEpochs {
    newest: Option<Epoch>,
    /// This and all earlier epochs are closed on all nodes.
    sealed: Epoch,
    /// For each recent epoch, when this node first saw its successor.
    superseded_at: BTreeMap<Epoch, Instant>,
    /// Number of in-flight writes per epoch.
    in_flight: BTreeMap<Epoch, usize>,
}

/// Permission to write under an epoch. It must be held until the write is durable.
#[derive(Debug)]
pub(crate) struct EpochWriteGuard {
    epochs: EpochTracker,
    epoch: Epoch,
}

impl EpochTracker {
    pub(crate) fn new(grace: Duration) -> Self {
        Self {
            grace,
            tracked: Arc::default(),
            write_finished: watch::Sender::new(()),
        }
    }

    /// Must be called promptly with every cluster state that is applied.
    pub(crate) fn on_state_applied(&self, state: &ClusterState) {
        let mut tracked = self.tracked.lock();
        let now = Instant::now();
        // After startup it is unknown when the previous epoch ended, so assume that it ended now.
        let previous = tracked.newest.unwrap_or(Epoch(state.epoch.0.saturating_sub(1)));
        // If thousands of epochs were skipped, nothing was ever written under them.
        let first_recent = state.epoch.0.saturating_sub(MAX_TRACKED_EPOCH_GAP);
        for superseded in (previous.0..state.epoch.0).filter(|epoch| *epoch == previous.0 || *epoch >= first_recent) {
            tracked.superseded_at.insert(Epoch(superseded), now);
        }
        tracked.newest = Some(previous.max(state.epoch));
        tracked.sealed = tracked.sealed.max(state.sealed);
        let grace = self.grace;
        tracked
            .superseded_at
            .retain(|_, superseded_at| now.duration_since(*superseded_at) < grace);
    }

    /// Admits a write under `epoch`.
    ///
    /// # Errors
    /// [`WriteError::StaleEpoch`] if the epoch is closed.
    pub(crate) fn begin_write(&self, epoch: Epoch) -> Result<EpochWriteGuard, WriteError> {
        let mut tracked = self.tracked.lock();
        let superseded_at = tracked.superseded_at.get(&epoch);
        let is_open = tracked.newest == Some(epoch)
            || superseded_at.is_some_and(|superseded_at| superseded_at.elapsed() < self.grace);
        if !is_open || epoch <= tracked.sealed {
            return Err(WriteError::StaleEpoch(epoch.0));
        }
        *tracked.in_flight.entry(epoch).or_default() += 1;
        let epochs = self.clone();
        Ok(EpochWriteGuard { epochs, epoch })
    }

    /// Waits up to `max_wait` until `epoch` and all earlier ones are sealed and have no in-flight writes. Returns true
    /// if they are.
    pub(crate) async fn wait_until_drained(&self, epoch: Epoch, max_wait: Duration) -> bool {
        let is_drained = || {
            let tracked = self.tracked.lock();
            epoch <= tracked.sealed && tracked.in_flight.range(..=epoch).next().is_none()
        };
        let mut write_finished = self.write_finished.subscribe();
        let drained = write_finished.wait_for(|()| is_drained());
        matches!(timeout(max_wait, drained).await, Ok(Ok(_)))
    }
}

impl Drop for EpochWriteGuard {
    fn drop(&mut self) {
        let mut tracked = self.epochs.tracked.lock();
        if let Some(count) = tracked.in_flight.get_mut(&self.epoch) {
            *count -= 1;
            if *count == 0 {
                tracked.in_flight.remove(&self.epoch);
            }
        }
        drop(tracked);
        self.epochs.write_finished.send_replace(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vtstorage_raft::testing::state_with_members;

    const GRACE: Duration = Duration::from_secs(20);

    fn state_at_epoch(epoch: u32) -> ClusterState {
        let mut state = state_with_members(1..=1);
        state.epoch = Epoch(epoch);
        state
    }

    fn is_open(epochs: &EpochTracker, epoch: u32) -> bool {
        epochs.begin_write(Epoch(epoch)).is_ok()
    }

    #[test]
    fn epoch_stays_open_during_the_grace_period() {
        let epochs = EpochTracker::new(GRACE);
        assert!(!is_open(&epochs, 0));
        epochs.on_state_applied(&state_at_epoch(5));
        assert!(is_open(&epochs, 5) && is_open(&epochs, 4));
        assert!(matches!(epochs.begin_write(Epoch(3)), Err(WriteError::StaleEpoch(3))));
        epochs.on_state_applied(&state_at_epoch(7));
        for open in 4..=7 {
            assert!(is_open(&epochs, open), "{open}");
        }
        assert!(!is_open(&epochs, 8));
    }

    #[test]
    fn epoch_is_closed_after_the_grace_period() {
        let epochs = EpochTracker::new(GRACE);
        epochs.on_state_applied(&state_at_epoch(1));
        epochs.on_state_applied(&state_at_epoch(2));
        let Some(long_ago) = Instant::now().checked_sub(GRACE) else {
            common_testing::skip::skip_test("needs a monotonic clock that has run for longer");
            return;
        };
        epochs.tracked.lock().superseded_at.insert(Epoch(1), long_ago);
        assert!(!is_open(&epochs, 1) && is_open(&epochs, 2));
    }

    #[tokio::test]
    async fn sealed_epoch_is_closed_and_drains_when_its_writes_finish() {
        let epochs = EpochTracker::new(GRACE);
        epochs.on_state_applied(&state_at_epoch(4));
        let writing = epochs.begin_write(Epoch(3)).unwrap();
        let later = epochs.begin_write(Epoch(4)).unwrap();
        assert!(!epochs.wait_until_drained(Epoch(3), Duration::ZERO).await);
        let sealed = ClusterState {
            sealed: Epoch(3),
            ..state_at_epoch(4)
        };
        epochs.on_state_applied(&sealed);
        assert!(!is_open(&epochs, 3));
        assert!(!epochs.wait_until_drained(Epoch(3), Duration::ZERO).await);
        let (is_drained, ()) = tokio::join!(epochs.wait_until_drained(Epoch(3), Duration::from_secs(60)), async {
            drop(writing)
        });
        assert!(is_drained);
        drop(later);
    }
}
