//! Makes partitions read-only before they are downsampled. Every node does this for the spans on its own disk: see
//! [`crate::node::closing_gate`].

use super::ledger::Agreed;
use super::{LOOK, NodeKeeper};
use common::contract::WriteError;
use common::date::Date;
use tokio::time::sleep;

impl NodeKeeper {
    pub(super) async fn close_partitions(&self) {
        loop {
            sleep(LOOK).await;
            if let Err(error) = self.close_if_due().await {
                tracing::debug!(%error, "cannot make partitions read-only for downsampling yet");
            }
        }
    }

    pub(super) async fn close_if_due(&self) -> Result<(), WriteError> {
        if self.ledger.keeping().rules.is_none() {
            return Ok(());
        }
        let Some(before) = self.ledger.agreed().and_then(|now| self.closing_boundary(&now)) else {
            return Ok(());
        };
        // A follower may be behind, and the rules may have been removed meanwhile.
        if self.closing_boundary(&self.ledger.newest().await?) == Some(before) {
            self.close(before).await?;
            tracing::info!(before = %Date(before), "partitions are read-only from now on, to be downsampled");
        }
        Ok(())
    }

    /// The partitions before this day are to be closed now.
    fn closing_boundary(&self, now: &Agreed) -> Option<u32> {
        let keeping = &now.keeping;
        let today = now.facts.today?;
        let due_before = keeping.due_before(today);
        // One partition more than is downsampled: traces continue after midnight.
        let before = due_before + 1;
        if due_before == 0 || before <= keeping.closed_before() || keeping.closing_pause(today).is_some() {
            return None;
        }
        let is_due = self.closing_gate.lock().may_close(&self.engine, due_before);
        // The leader is about to reopen partitions that a wrong clock has closed.
        let is_clock_corrected = keeping.to_reopen(self.engine.now().latest.day()).is_some();
        (is_due && now.facts.holders.is_ok() && !is_clock_corrected).then_some(before)
    }
}
