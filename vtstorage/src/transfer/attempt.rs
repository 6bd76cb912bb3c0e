//! One attempt at a transfer: begin it through Raft, drop the leftovers of an earlier attempt, fetch and store the
//! spans, compare digests, and complete it through Raft. A failed attempt has no visible effect, because the node is
//! not a replica yet.

use super::context::TransferContext;
use super::error::TransferError;
use super::pull::ReplicaPull;
use common_cluster::{
    ClusterCommand, ClusterEvent, Extent, ExtentRange, PullItem, PullScope, ReplicaWrite, Slot, SlotDigest,
    SlotTransfer, SpanPullRequest, TransferSpec,
};
use common_model::ids::RequestId;
use common_plan::contract::WriteError;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_128;

/// How long this node may take to apply a command that it has proposed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

impl TransferContext {
    /// Makes this node a replica of the transfer's extent, or fails. No other task drops spans on this node while it
    /// runs.
    pub(super) async fn attempt_transfer(&self, transfer: &SlotTransfer) -> Result<(), TransferError> {
        let _guard = self.extents_lock.read().await;
        let id = transfer.id;
        let committed = self.cluster.propose(ClusterCommand::BeginTransfer { id }).await?;
        let attempt = committed.applied.events.iter().find_map(|event| match event {
            ClusterEvent::TransferBegun { id: begun_id, attempt } if *begun_id == id => Some(*attempt),
            _ => None,
        });
        let attempt = attempt.ok_or(TransferError::NotStarted)?;
        let version = committed.applied.version;
        // The leader has applied the command, but this node may not have. The spans to drop below must be determined
        // from a state that includes this attempt.
        if !self.cluster.wait_for_version(version, CATCH_UP_TIMEOUT).await {
            return Err(TransferError::StateBehind);
        }
        let state = self.cluster.state().ok_or(TransferError::Aborted)?;
        // Use the current definition of the transfer, because slots may have been removed from it.
        let transfer = state.transfers.running.get(&id).ok_or(TransferError::Aborted)?;
        let extent = transfer_extent(transfer, state.settings.slots);
        // As of the version above, this node is not a replica, and only an attempt that begins later can make it one.
        let leftover = self.replicas.discard(extent.clone()).await?;
        if leftover > 0 {
            tracing::info!(
                id,
                attempt,
                spans = leftover,
                "dropped the spans left by an earlier transfer attempt"
            );
        }
        let request = SpanPullRequest {
            extent: extent.clone(),
            scope: PullScope::All,
            version,
        };
        let mut expected = self.fetch(transfer, attempt, request).await?;
        expected.retain(|slot, _| transfer.spec.slots.contains(*slot));
        // Sync and verify before the command: after it, this node serves reads, and the source may drop its replica.
        self.replicas.sync().await?;
        if self.replicas.digest(extent).await? != expected {
            return Err(TransferError::DigestMismatch);
        }
        self.cluster
            .propose(ClusterCommand::CompleteTransfer { id, attempt })
            .await?;
        let spans = expected.values().map(|digest| digest.spans).sum();
        self.metrics.spans.increment(spans);
        self.metrics.completed.increment(1);
        tracing::info!(id, attempt, from = %transfer.spec.from, slots = transfer.spec.slots.len(), spans, "fetched all spans of a transfer: this node is a replica of them now");
        Ok(())
    }

    /// Stores all spans that the source sends, and returns its digests of them.
    async fn fetch(
        &self,
        transfer: &SlotTransfer,
        attempt: u64,
        request: SpanPullRequest,
    ) -> Result<BTreeMap<Slot, SlotDigest>, TransferError> {
        let slot_count = request.extent.slots;
        let mut pull = ReplicaPull::open(self, transfer.spec.from, request).await?;
        let mut write_number = 0;
        loop {
            let item = pull.next().await?;
            // The pull waits while transfers are paused, and the transfer may have been aborted meanwhile.
            if !self.is_running(transfer.id) {
                return Err(TransferError::Aborted);
            }
            let mut write = match item {
                PullItem::Write(write) => write,
                PullItem::End(digests) => return Ok(digests),
            };
            write_number += 1;
            // Each attempt needs its own request ids. With the ids of an earlier attempt, whose spans were dropped, the
            // writes would be discarded as duplicates.
            for part in &mut write.parts {
                part.id = request_id(transfer.id, attempt, write_number);
            }
            let compressed_bytes = write.payload.len() as u64;
            self.throttle(&transfer.spec, write.length as usize).await;
            self.store(write, slot_count).await?;
            self.metrics.bytes.increment(compressed_bytes);
        }
    }

    /// Throttles a transfer, so that it takes few resources away from clients.
    async fn throttle(&self, spec: &TransferSpec, bytes: usize) {
        let Some(state) = self.cluster.state() else { return };
        let nodes = state.members.len();
        let transfers = state.transfers.running.len();
        // If the node that gives up the spans is in sync, the transfer only rebalances and restores no lost replica.
        let is_rebalancing = spec.replaces.is_some_and(|id| state.in_sync(id));
        let throttle = if is_rebalancing {
            &self.rebalance_throttle
        } else {
            &self.restore_throttle
        };
        throttle.wait(bytes, nodes, transfers).await;
    }

    /// Stores a write. Waits and retries while the node is overloaded, so that clients take precedence.
    async fn store(&self, write: ReplicaWrite, slot_count: u16) -> Result<(), TransferError> {
        loop {
            match self.replicas.write_transferred(write.clone(), slot_count).await {
                Err(WriteError::Overloaded { retry_after, .. }) => sleep(retry_after).await,
                outcome => return outcome.map_err(TransferError::Store),
            }
        }
    }

    /// True if the transfer is still in the cluster state.
    pub(super) fn is_running(&self, id: u64) -> bool {
        let state = self.cluster.state();
        state.is_some_and(|state| state.transfers.running.contains_key(&id))
    }
}

fn transfer_extent(transfer: &SlotTransfer, slots: u16) -> Extent {
    let range = ExtentRange {
        epochs: transfer.spec.epochs,
        slots: transfer.spec.slots.clone(),
    };
    Extent {
        slots,
        ranges: vec![range],
    }
}

/// Returns the request id of one write of an attempt, so that a write that is stored twice is deduplicated.
fn request_id(transfer: u64, attempt: u64, write_number: u64) -> RequestId {
    let bytes = [transfer, attempt, write_number].map(u64::to_be_bytes).concat();
    RequestId(xxh3_128(&bytes))
}
