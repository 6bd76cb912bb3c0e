//! Makes partitions read-only before they are downsampled. Every node does this for the spans on its own disk: see
//! [`crate::lifecycle::closing_gate`].

use super::metadata::DownsamplingSnapshot;
use super::{DownsamplingService, POLL_INTERVAL};
use common_cluster::UnsettledReplicas;
use common_model::date::Date;
use common_plan::contract::WriteError;
use tokio::time::sleep;

impl DownsamplingService {
    pub(super) async fn run_closing(&self) {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Err(error) = self.close_if_due().await {
                tracing::debug!(%error, "cannot make partitions read-only for downsampling yet");
            }
        }
    }

    pub(super) async fn close_if_due(&self) -> Result<(), WriteError> {
        if self.metadata.downsampling_state().rules.is_none() {
            return Ok(());
        }
        let Some(before) = self
            .metadata
            .try_snapshot()
            .and_then(|snapshot| self.closing_boundary(&snapshot))
        else {
            return Ok(());
        };
        // A follower may be behind, and the rules may have been removed meanwhile.
        if self.closing_boundary(&self.metadata.latest_snapshot().await?) == Some(before) {
            self.close(before).await?;
            tracing::info!(%before, "partitions are read-only from now on, to be downsampled");
        }
        Ok(())
    }

    /// Returns the day before which partitions should be made read-only now, if any.
    fn closing_boundary(&self, snapshot: &DownsamplingSnapshot) -> Option<Date> {
        let downsampling = &snapshot.downsampling;
        let today = snapshot.context.today?;
        let due_before = downsampling.due_before(today);
        // Close one partition more than is downsampled, because traces continue after midnight.
        let before = due_before + 1;
        if due_before == Date::MIN
            || before <= downsampling.closed_before()
            || downsampling.closing_pause(today).is_some()
        {
            return None;
        }
        let is_due = self.closing_gate.lock().may_close(&self.engine, due_before);
        // The leader is about to reopen partitions that were closed because of a wrong clock.
        let is_clock_corrected = downsampling.to_reopen(self.engine.now().latest.day()).is_some();
        let is_blocked = snapshot
            .context
            .holders
            .as_ref()
            .is_err_and(UnsettledReplicas::blocks_closing);
        (is_due && !is_blocked && !is_clock_corrected).then_some(before)
    }
}
