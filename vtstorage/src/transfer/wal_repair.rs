//! Repairs spans that were lost from this node's WAL, because the host stopped before they were synced or the disk
//! returned corrupt data. Only their arrival time is known. So all other replicas send the spans that they have
//! received since then, and this node stores those that it lacks.
//!
//! As in [`block_repair`](super::block_repair), the repair starts once the epochs are sealed and no node has hints for
//! this node. Until it is done, this node reports that it lacks spans, and queries read other replicas.

use super::context::{POLL_INTERVAL, REPAIR_BACKOFF, TransferContext};
use super::error::TransferError;
use super::pull::ReplicaPull;
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{ClusterState, Extent, MemberState, NodeId, PullScope, SpanPullRequest, plan_peer_sync};
use common_model::ids::Epoch;
use common_model::time::UnixNanos;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_engine::leaf::Leaf;
use vtstorage_engine::store::{CorruptPart, Engine};

/// A replica may have received spans this much earlier than this node, because clients retry a request for several
/// minutes. Clocks may also have been adjusted in between.
const ARRIVAL_TIME_MARGIN: Duration = Duration::from_secs(600);

/// Background task that fetches the spans lost from the WAL from other replicas.
pub(super) struct LostWalRepair {
    context: Arc<TransferContext>,
    engine: Arc<Engine>,
    /// The loss being repaired, and the last epoch that it can affect.
    current_loss: Option<(CorruptPart, Epoch)>,
}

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
        let repaired = self.repair(part, UnixNanos(arrival_times.0)).await;
        repaired.inspect_err(|_| self.context.metrics.repair_failures.increment(1))
    }
}

impl LostWalRepair {
    pub(super) fn new(context: Arc<TransferContext>, engine: Arc<Engine>) -> Self {
        Self {
            context,
            engine,
            current_loss: None,
        }
    }

    /// Repairs the loss of spans that arrived after `since`, unless the preconditions are not met yet.
    async fn repair(&mut self, part: CorruptPart, since: UnixNanos) -> Result<(), TransferError> {
        let state = self.context.cluster.newest_state().await?;
        if !self.context.may_repair(&state) {
            return Ok(());
        }
        if let Some(downsampling) = &state.downsampling.current_attempt {
            return Ok(self.context.abort_downsampling(downsampling).await?);
        }
        // Keep the epoch of the first check. The current epoch is never sealed, so using it would start a new epoch at
        // each check and never fetch anything.
        let last_epoch = match &self.current_loss {
            Some((known, last_epoch)) if *known == part => *last_epoch,
            _ => self.context.begin_repair().await?,
        };
        self.current_loss = Some((part.clone(), last_epoch));
        let mut others = plan_peer_sync(&state, self.context.cluster.id(), last_epoch);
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
        if !self.context.request_seal(&state, last_epoch).await? {
            return Ok(());
        }
        // A stale replica may lack exactly the spans that were lost here.
        if others.keys().any(|other| !state.in_sync(*other)) {
            return Ok(());
        }
        let spans = self.fetch(&state, &others, since).await?;
        // Sync before the record of the loss is deleted. Otherwise a crash in between would lose the spans again,
        // unnoticed.
        self.context.replicas.sync().await?;
        self.context.request_verification().await?;
        self.engine.mark_repaired(vec![part]).await?;
        self.context.metrics.repaired_spans.increment(spans);
        self.current_loss = None;
        tracing::info!(spans, "fetched the spans lost from the WAL");
        Ok(())
    }

    /// Stores the spans that arrived at `sources` after `since` and that this node lacks. Returns their number.
    async fn fetch(
        &self,
        state: &ClusterState,
        sources: &BTreeMap<NodeId, Extent>,
        since: UnixNanos,
    ) -> Result<u64, TransferError> {
        let age = Duration::from_nanos(UnixNanos::now().0.saturating_sub(since.0)) + ARRIVAL_TIME_MARGIN;
        self.context.replicas.apply_state(state);
        let mut spans = 0;
        for (from, shared) in sources {
            // An entry is read, moved and dropped as a whole, so a span that is only in another entry is missing.
            for entry in state.split_by_entry(shared) {
                let request = SpanPullRequest {
                    extent: entry,
                    scope: PullScope::ReceivedWithin(age),
                    version: state.version,
                    accepts_partial: false,
                };
                spans += self.fetch_entry(*from, request).await?;
            }
        }
        Ok(spans)
    }

    async fn fetch_entry(&self, from: NodeId, request: SpanPullRequest) -> Result<u64, TransferError> {
        let _guard = self.context.extents_lock.read().await;
        let mut known = Leaf(&self.engine).begin_wal_repair(request.extent.clone());
        let mut pull = ReplicaPull::open(&self.context, from, request).await?;
        let mut spans = 0;
        while let Some(write) = pull.next_write().await? {
            let stored = Leaf(&self.engine).store_lost_wal_spans(write, known);
            let (updated, added) = stored.await.map_err(TransferError::Store)?;
            known = updated;
            spans += added;
        }
        Ok(spans)
    }
}
