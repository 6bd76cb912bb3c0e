//! Makes transfers and repairs wait for disk space, and reports those that do.

use super::context::{POLL_INTERVAL, TransferContext};
use super::error::TransferError;
use common_cluster::{RebalanceLimits, plan_rebalancing};
use std::sync::Arc;
use tokio::time::sleep;

/// Stands for all repairs among the waiting transfers, whose ids start at 1.
const REPAIR_ID: u64 = 0;

impl TransferContext {
    pub(super) async fn require_space(&self, needed: u64) -> Result<(), TransferError> {
        let available = self.replicas.transfer_space().await?;
        if available < needed {
            return Err(TransferError::NoSpace { needed, available });
        }
        Ok(())
    }

    /// Like [`Self::require_space`], and reports a failure until the repair gets its space or stops asking for it.
    pub(super) async fn require_repair_space(&self, needed: u64) -> Result<(), TransferError> {
        let outcome = self.require_space(needed).await;
        self.progress
            .set_repair_waiting(matches!(outcome, Err(TransferError::NoSpace { .. })));
        outcome
    }

    /// Reports the waiting work that is not a running transfer, forever: repairs, and the transfers that the leader does
    /// not start because this node's share would not fit.
    pub(super) async fn report_waiting_work(self: Arc<Self>, limits: RebalanceLimits) {
        let mut was_short = false;
        loop {
            sleep(POLL_INTERVAL).await;
            let Some(state) = self.cluster.state() else { continue };
            let node = self.cluster.id();
            let mut shortfall = None;
            if state.placement.slots.iter().any(|history| history.len() > 1) {
                let reports = self.cluster.heartbeat_reports();
                let plan = plan_rebalancing(&state, limits, &reports, |node| reports.contains_key(&node));
                shortfall = plan.shortfalls.get(&node).copied();
            }
            if let Some(shortfall) = shortfall.filter(|_| !was_short) {
                tracing::warn!(
                    needed_bytes = shortfall.needed_bytes,
                    available_bytes = shortfall.available_bytes,
                    "transfers to this node are waiting for disk space: its share of the spans would not fit"
                );
            }
            was_short = shortfall.is_some();
            self.progress.set_share_too_large(was_short);
            self.cluster
                .set_transfer_waiting(REPAIR_ID, self.progress.is_repair_waiting());
        }
    }
}
