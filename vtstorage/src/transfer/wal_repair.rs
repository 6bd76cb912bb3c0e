//! Repairs spans that were lost from this node's WAL, because the host stopped before they were synced or the disk
//! returned corrupt data. Only their arrival time is known. So all other replicas send the spans that they have
//! received since then, and this node stores those that it lacks.
//!
//! As in [`block_repair`](super::block_repair), the repair starts once the epochs are sealed and no node has hints for
//! this node. Until it is done, this node reports that it lacks spans, and queries read other replicas.

use super::attempt::{SOURCE_IDLE_TIMEOUT, TransferError, check_within_extent};
use super::block_repair::{REPAIR_BACKOFF, extent_portion};
use super::context::{POLL_INTERVAL, TransferContext};
use crate::engine::store::{CorruptPart, Engine};
use crate::job::BackgroundJob;
use crate::leaf::{Leaf, WalRepairState};
use async_trait::async_trait;
use common::backoff::Backoff;
use common::cluster::{
    ClusterCommand, ClusterState, Extent, FeatureLevel, MemberState, NodeId, PullItem, PullScope, SpanPullRequest,
    plan_peer_sync,
};
use common::ids::Epoch;
use common::time::UnixNanos;
use futures::StreamExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// A replica may have received spans this much earlier than this node, because clients retry a request for several
/// minutes. Clocks may also have been adjusted in between.
const ARRIVAL_TIME_MARGIN: Duration = Duration::from_secs(600);

/// The feature level from which nodes can export spans by arrival time.
const PULL_BY_ARRIVAL_LEVEL: FeatureLevel = FeatureLevel(2);

/// Background task that fetches the spans lost from the WAL from other replicas.
pub(super) struct LostWalRepair {
    context: Arc<TransferContext>,
    engine: Arc<Engine>,
    /// The loss being repaired, and the last epoch that it can affect.
    current_loss: Option<(CorruptPart, Epoch)>,
}

#[async_trait]
impl BackgroundJob for LostWalRepair {
    const NAME: &'static str = "wal_repair";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = REPAIR_BACKOFF;
    type Error = TransferError;

    async fn step(&mut self) -> Result<(), TransferError> {
        let mut parts = self.engine.corrupt_parts().into_iter();
        let Some((arrival_times, part)) = parts.find_map(|part| Some((part.received_between?, part))) else {
            return Ok(());
        };
        let fetched = self.fetch(part, UnixNanos(arrival_times.0)).await;
        fetched.inspect_err(|_| self.context.metrics.repair_failures.increment(1))
    }
}

impl LostWalRepair {
    pub(super) fn new(context: Arc<TransferContext>, engine: Arc<Engine>) -> Self {
        let current_loss = None;
        Self {
            context,
            engine,
            current_loss,
        }
    }

    /// Fetches the lost spans. Returns without doing so if the preconditions are not met yet.
    async fn fetch(&mut self, part: CorruptPart, since: UnixNanos) -> Result<(), TransferError> {
        let state = self.context.cluster.newest_state().await?;
        let id = self.context.cluster.id();
        if state.member(id).is_none() || !self.context.cluster.is_up_to_date_member() {
            return Ok(());
        }
        if let Some(downsampling) = &state.downsampling.current_attempt {
            return Ok(self.context.abort_downsampling(downsampling).await?);
        }
        // Keep the epoch of the first check. The current epoch is never sealed, so using it would start a new epoch at
        // each check and never fetch anything.
        let last_epoch = match &self.current_loss {
            Some((known, last_epoch)) if *known == part => *last_epoch,
            _ => state.epoch,
        };
        self.current_loss = Some((part.clone(), last_epoch));
        let mut others = plan_peer_sync(&state, id, last_epoch);
        // Do not wait for nodes that the cluster has declared lost.
        others.retain(|other, _| {
            state
                .member(*other)
                .is_some_and(|other| other.state != MemberState::Down)
        });
        if others.is_empty() {
            self.engine.accept_wal_loss();
            return Ok(());
        }
        // An epoch that still accepts writes cannot be compared with other replicas. It is sealed only once a later one
        // exists.
        if last_epoch > state.sealed {
            if last_epoch >= state.epoch {
                let epoch = state.epoch;
                self.context
                    .cluster
                    .propose(ClusterCommand::NextEpoch { epoch })
                    .await?;
            }
            return Ok(());
        }
        // A stale replica may lack exactly the spans that were lost here.
        if others.keys().any(|other| !state.in_sync(*other)) {
            return Ok(());
        }
        let age = Duration::from_nanos(UnixNanos::now().0.saturating_sub(since.0)) + ARRIVAL_TIME_MARGIN;
        let slots = state.settings.slots;
        let repair_id = UnixNanos::now().0;
        let mut spans = 0;
        let portions = Leaf(&self.engine).wal_repair_pass_count(since.saturating_sub(ARRIVAL_TIME_MARGIN), slots);
        for portion in 0..portions {
            let _guard = self.context.extents_lock.read().await;
            // Include later epochs, because a client may have resent the lost spans.
            let mut stored =
                Leaf(&self.engine).begin_wal_repair(extent_portion(&Extent::all(slots), portion, portions));
            for (other, extent) in &others {
                let extent = extent_portion(extent, portion, portions);
                for part in pull_scopes(&state, since, age) {
                    let pull = SpanPullRequest {
                        extent: extent.clone(),
                        scope: part,
                        version: state.version,
                    };
                    let (after, fetched) = self.fetch_from(*other, pull, repair_id, stored).await?;
                    (stored, spans) = (after, spans + fetched);
                }
            }
        }
        // Sync before the record of the loss is deleted. Otherwise a crash in between would lose the spans again,
        // unnoticed.
        self.context.replicas.sync().await?;
        self.engine.mark_repaired(vec![part]).await?;
        self.context.metrics.repaired_spans.increment(spans);
        self.current_loss = None;
        tracing::info!(spans, "fetched the spans lost from the WAL");
        Ok(())
    }

    /// Stores the spans from one replica that this node lacks, and returns their number.
    async fn fetch_from(
        &self,
        from: NodeId,
        pull: SpanPullRequest,
        repair_id: u64,
        mut stored: WalRepairState,
    ) -> Result<(WalRepairState, u64), TransferError> {
        let extent = pull.extent.clone();
        if extent.is_empty() {
            return Ok((stored, 0));
        }
        let source = (self.context.find_peer)(from).ok_or(TransferError::Other("the source node is unknown"))?;
        let mut pulls = source.pull(pull).await.map_err(TransferError::Source)?;
        let mut spans = 0;
        loop {
            let timed_out = |_| TransferError::Other("the source node is not responding");
            let pulled = timeout(SOURCE_IDLE_TIMEOUT, pulls.next()).await.map_err(timed_out)?;
            self.context.wait_while_paused().await;
            let pulled = pulled.ok_or(TransferError::Other("the source node ended the stream early"))?;
            let PullItem::Write(write) = pulled.map_err(TransferError::Source)? else {
                return Ok((stored, spans));
            };
            check_within_extent(&write, &extent)?;
            self.context.rate_limiter.wait(write.payload.len()).await;
            let result = Leaf(&self.engine)
                .store_lost_wal_spans(write, extent.slots, repair_id, stored)
                .await;
            let (after, fetched) = result.map_err(TransferError::Store)?;
            (stored, spans) = (after, spans + fetched);
        }
    }
}

/// Returns the scopes to pull. During an upgrade, nodes may support only pulls by day, which miss late spans of earlier
/// days.
fn pull_scopes(state: &ClusterState, since: UnixNanos, age: Duration) -> Vec<PullScope> {
    if state.level >= PULL_BY_ARRIVAL_LEVEL {
        return vec![PullScope::ReceivedWithin(age)];
    }
    let days = since.day().saturating_sub(1)..=UnixNanos::now().day().saturating_add(1);
    days.map(PullScope::Day).collect()
}
