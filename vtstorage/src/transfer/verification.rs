//! This node's part in a round of verification, which `common_cluster::VerificationState` describes. Replicas can differ
//! without any fault of a disk: a write that was never acknowledged may have reached only one of them.

use super::anti_entropy::{ReplicaSync, compared_range};
use super::context::{POLL_INTERVAL, REPAIR_BACKOFF, TransferContext};
use super::error::TransferError;
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{
    ClusterCommand, ClusterState, Extent, NodeId, VerificationChange, VerificationFindings, VerificationRound,
    plan_peer_sync,
};
use common_model::date::Date;
use common_model::time::TimeRange;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_engine::leaf::DuplicateSearch;

#[cfg(test)]
mod tests;

/// Runs the passes that await this node.
pub(super) struct VerificationJob {
    context: Arc<TransferContext>,
    /// The round and the pass that the other fields belong to. They outlive a failure, so that a retry continues.
    pass: (u64, u8),
    compared: BTreeSet<NodeId>,
    findings: VerificationFindings,
}

impl BackgroundJob for VerificationJob {
    const NAME: &'static str = "verification";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = REPAIR_BACKOFF;
    type Error = TransferError;

    async fn step(&mut self) -> Result<(), TransferError> {
        let cluster = &self.context.cluster;
        let Some(state) = cluster.state() else { return Ok(()) };
        let Some(round) = &state.verification.running else {
            return Ok(());
        };
        if !round.awaited.contains(&cluster.id())
            || round.epoch > state.sealed
            || !self.is_comparable(&state, cluster.id())
        {
            return Ok(());
        }
        match self.run_pass(&state, round).await {
            Err(TransferError::StateChanged | TransferError::Paused) => Ok(()),
            outcome => outcome,
        }
    }
}

impl VerificationJob {
    pub(super) fn new(context: Arc<TransferContext>) -> Self {
        Self {
            context,
            pass: (0, 0),
            compared: BTreeSet::new(),
            findings: VerificationFindings::default(),
        }
    }

    fn is_comparable(&self, state: &ClusterState, node: NodeId) -> bool {
        !state.transfers.paused && state.is_comparable(&self.context.cluster.heartbeat_reports(), node)
    }

    /// Does as much of the pass as is possible now, and reports once that is all.
    async fn run_pass(&mut self, state: &ClusterState, round: &VerificationRound) -> Result<(), TransferError> {
        let context = self.context.clone();
        let node = context.cluster.id();
        if self.pass != (round.number, round.pass) {
            self.pass = (round.number, round.pass);
            self.compared.clear();
            self.findings = VerificationFindings::default();
        }
        context.replicas.apply_state(state);
        if round.pass != VerificationRound::MERGE_PASS {
            let others = plan_peer_sync(state, node, round.epoch);
            for (other, shared) in &others {
                if !self.compared.contains(other) && self.is_comparable(state, *other) {
                    self.compare(state, *other, shared).await?;
                    self.compared.insert(*other);
                }
            }
            if !others.keys().all(|other| self.compared.contains(other)) {
                return Ok(());
            }
        } else if let Some(epoch) = round.duplicates_from {
            self.merge(
                state.held_extent(node),
                compared_range(state),
                DuplicateSearch::FromEpoch(epoch),
            )
            .await?;
        }
        // After the report, nothing looks for these spans again until the next round.
        context.replicas.sync().await?;
        let report = VerificationChange::Report {
            node,
            number: round.number,
            pass: round.pass,
            findings: self.findings.clone(),
        };
        context.cluster.propose(ClusterCommand::Verification(report)).await?;
        Ok(())
    }

    /// Compares each partition of which `source` has spans. It finds those that only this node has in its own pass.
    async fn compare(&mut self, state: &ClusterState, source: NodeId, shared: &Extent) -> Result<(), TransferError> {
        let context = &*self.context.clone();
        let sync = ReplicaSync { context, state, source };
        let first_day = compared_range(state).start.day();
        for (day, differing) in sync.differing_partitions(shared, first_day).await? {
            self.reconcile(&sync, differing, day).await?;
        }
        Ok(())
    }

    async fn reconcile(&mut self, sync: &ReplicaSync<'_>, differing: Extent, day: Date) -> Result<(), TransferError> {
        // The source may be ahead of this node, and have removed spans on purpose.
        self.context.cluster.newest_state().await?;
        sync.ensure_current(&differing, day)?;
        self.findings.differing_days.insert(day);
        let spans = sync.fetch_missing(&differing, day.time_range()).await?;
        self.findings.added_spans += spans;
        let slots = differing.slot_set().len();
        tracing::info!(%day, other = %sync.source, slots, spans, "replicas differed: fetched the spans that this node lacked");
        // After the first comparison, both have all spans, so one of them has duplicates.
        if self.pass.1 > VerificationRound::MERGE_PASS + 1 {
            self.merge(differing, day.time_range(), DuplicateSearch::Everywhere)
                .await?;
        }
        Ok(())
    }

    async fn merge(&mut self, extent: Extent, starts: TimeRange, search: DuplicateSearch) -> Result<(), TransferError> {
        let found = self.context.replicas.merge_duplicates(extent, starts, search).await;
        let found = found.map_err(TransferError::Store)?;
        if found.merged_spans > 0 {
            tracing::info!(spans = found.merged_spans, "merged duplicate spans");
        }
        self.findings.add(&found);
        Ok(())
    }
}
