//! This node's part in accepting a loss, which `common_cluster::LossAcceptance` describes: it first saves every span
//! of which a copy is left.

use super::anti_entropy::ReplicaSync;
use super::context::{POLL_INTERVAL, REPAIR_BACKOFF, TransferContext};
use super::error::TransferError;
use crate::hints::HintQueue;
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{ClusterCommand, ClusterState, Extent, plan_loss_recovery};
use std::sync::Arc;
use std::time::Duration;

pub(super) struct LossRecoveryJob {
    pub(super) context: Arc<TransferContext>,
    pub(super) hints: Box<dyn HintQueue>,
}

impl BackgroundJob for LossRecoveryJob {
    const NAME: &'static str = "loss_recovery";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = REPAIR_BACKOFF;
    type Error = TransferError;

    async fn step(&mut self) -> Result<(), TransferError> {
        let cluster = &self.context.cluster;
        let Some(state) = cluster.state().filter(|state| self.may_run(state)) else {
            return Ok(());
        };
        let Some(extent) = plan_loss_recovery(&state, cluster.id()) else {
            return Ok(());
        };
        match self.fetch_and_report(&state, &extent).await {
            Err(TransferError::StateChanged | TransferError::Paused) => Ok(()),
            outcome => outcome,
        }
    }
}

impl LossRecoveryJob {
    fn may_run(&self, state: &ClusterState) -> bool {
        let cluster = &self.context.cluster;
        let acceptance = state.transfers.loss_acceptance.as_ref();
        if state.transfers.paused || !acceptance.is_some_and(|acceptance| acceptance.awaited.contains(cluster.id())) {
            return false;
        }
        let reports = cluster.heartbeat_reports();
        // Hints with lost spans are delivered only while the loss is recorded.
        self.hints.targets().is_empty() && state.members.keys().all(|node| state.is_comparable(&reports, *node))
    }

    async fn fetch_and_report(&self, state: &ClusterState, extent: &Extent) -> Result<(), TransferError> {
        let context = &*self.context;
        let node = context.cluster.id();
        context.replicas.apply_state(state);
        // Unlike verification, this covers the trash and the partitions that await their upload: there is no later chance.
        let first_day = state.first_stored_day().max(state.tiering.moved_before);
        for source in state.members.keys().copied().filter(|source| *source != node) {
            let sync = ReplicaSync { context, state, source };
            for (day, differing) in sync.differing_partitions(extent, first_day).await? {
                // The source may be ahead of this node, and have removed spans on purpose.
                context.cluster.newest_state().await?;
                let spans = sync.fetch_missing(&differing, day.time_range()).await?;
                tracing::info!(%day, %source, spans, "fetched the copies that another node has of lost spans");
            }
        }
        // After the last report, the sources may drop their copies.
        context.replicas.sync().await?;
        let version = state.version;
        let report = ClusterCommand::ReportCopiesFetched { node, version };
        context.cluster.propose(report).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
