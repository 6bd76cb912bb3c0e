//! One attempt at a transfer: begin it through Raft, drop the leftovers of an earlier attempt, fetch and store the
//! spans, compare digests, and complete it through Raft. A failed attempt has no visible effect, because the node is
//! not a replica yet.

use super::context::TransferContext;
use crate::cluster::ProposeError;
use crate::engine::error::StorageError;
use common::cluster::{
    ClusterCommand, ClusterEvent, Extent, ExtentRange, PullItem, PullScope, ReplicaWrite, Slot, SlotDigest, SlotSet,
    SlotTransfer, SpanPullRequest, TransferSpec,
};
use common::contract::WriteError;
use common::ids::RequestId;
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_128;

/// How long this node may take to apply a command that it has proposed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// A source node that sends nothing for this long has failed.
pub(super) const SOURCE_IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Error of a transfer or repair attempt.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransferError {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error("source node: {0}")]
    Source(WriteError),
    #[error("cannot store the spans: {0}")]
    Store(WriteError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the attempt was aborted")]
    Aborted,
    #[error("{0}")]
    Other(&'static str),
}

/// The source node's digests of the spans that were fetched and stored.
struct FetchedDigests {
    digests: BTreeMap<Slot, SlotDigest>,
}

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
        let attempt = attempt.ok_or(TransferError::Other("the attempt was not started"))?;
        let version = committed.applied.version;
        // The leader has applied the command, but this node may not have. The spans to drop below must be determined
        // from a state that includes this attempt.
        if !self.cluster.wait_for_version(version, CATCH_UP_TIMEOUT).await {
            return Err(TransferError::Other(
                "this node has not caught up with the cluster state",
            ));
        }
        let state = self.cluster.state();
        // Use the current definition of the transfer, because slots may have been removed from it.
        let running = state.as_ref().and_then(|state| state.transfers.running.get(&id));
        let transfer = running.ok_or(TransferError::Aborted)?.clone();
        let extent = transfer_extent(&transfer, self.slot_count()?);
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
        let pull = SpanPullRequest {
            extent,
            scope: PullScope::All,
            version,
        };
        let fetched = self.fetch(&transfer, attempt, pull).await?;
        // Sync and verify before the command: after it, this node serves reads, and the source may drop its replica.
        self.replicas.sync().await?;
        self.verify(&transfer, &fetched).await?;
        self.cluster
            .propose(ClusterCommand::CompleteTransfer { id, attempt })
            .await?;
        let spans = fetched.digests.values().map(|digest| digest.spans).sum();
        self.metrics.spans.increment(spans);
        self.metrics.completed.increment(1);
        tracing::info!(id, attempt, from = %transfer.spec.from, slots = transfer.spec.slots.len(), spans, "fetched all spans of a transfer: this node is a replica of them now");
        Ok(())
    }

    fn slot_count(&self) -> Result<u16, TransferError> {
        let state = self.cluster.state();
        state
            .map(|state| state.settings.slots)
            .ok_or(TransferError::Other("this node has not joined a cluster"))
    }

    async fn fetch(
        &self,
        transfer: &SlotTransfer,
        attempt: u64,
        pull: SpanPullRequest,
    ) -> Result<FetchedDigests, TransferError> {
        let source = (self.find_peer)(transfer.spec.from).ok_or(TransferError::Other("the source node is unknown"))?;
        let extent = pull.extent.clone();
        let slots = pull.extent.slots;
        let mut pulls = source.pull(pull).await.map_err(TransferError::Source)?;
        let mut number = 0;
        let timed_out = |_| TransferError::Other("the source node is not responding");
        while let Some(pulled) = timeout(SOURCE_IDLE_TIMEOUT, pulls.next()).await.map_err(timed_out)? {
            self.wait_while_paused().await;
            // Checked after the pause, during which the transfer may have been aborted.
            if !self.is_running(transfer.id) {
                return Err(TransferError::Aborted);
            }
            match pulled.map_err(TransferError::Source)? {
                PullItem::End(digests) => return Ok(FetchedDigests { digests }),
                PullItem::Write(mut write) => {
                    number += 1;
                    // Spans of other slots would neither be dropped by the next attempt nor be covered by the
                    // comparison of digests.
                    check_within_extent(&write, &extent)?;
                    // Each attempt needs its own request ids. With the ids of an earlier attempt, whose spans were
                    // dropped, the writes would be discarded as duplicates.
                    for part in &mut write.parts {
                        part.id = request_id(transfer.id, attempt, number);
                    }
                    let bytes = write.payload.len();
                    self.rate_limiter.wait(bytes).await;
                    self.throttle(&transfer.spec, write.length as usize).await;
                    self.store(write, slots).await?;
                    self.metrics.bytes.increment(bytes as u64);
                }
            }
        }
        Err(TransferError::Other("the source node ended the stream early"))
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

    /// Stores a message. Waits and retries while the node is overloaded, so that clients take precedence.
    async fn store(&self, write: ReplicaWrite, slots: u16) -> Result<(), TransferError> {
        loop {
            match self.replicas.write_copy(write.clone(), slots).await {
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

    pub(super) async fn wait_while_paused(&self) {
        let mut states = self.cluster.states();
        // Fails only when the node shuts down.
        let _ = states
            .wait_for(|state| state.as_ref().is_none_or(|state| !state.transfers.paused))
            .await;
    }

    async fn verify(&self, transfer: &SlotTransfer, fetched: &FetchedDigests) -> Result<(), TransferError> {
        let extent = transfer_extent(transfer, self.slot_count()?);
        let stored = self.replicas.digest(extent).await?;
        let expected = fetched
            .digests
            .iter()
            .filter(|(slot, _)| transfer.spec.slots.contains(**slot));
        let expected: BTreeMap<Slot, SlotDigest> = expected.map(|(slot, digest)| (*slot, *digest)).collect();
        if stored == expected {
            Ok(())
        } else {
            Err(TransferError::Other(
                "the stored spans differ from those on the source node",
            ))
        }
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

/// Fails unless a write contains only slots of the requested extent.
pub(super) fn check_within_extent(write: &ReplicaWrite, extent: &Extent) -> Result<(), TransferError> {
    let requested = extent.slots_at(write.epoch);
    let received = write.parts.iter().fold(SlotSet::new(), |mut all, part| {
        all.extend(&part.slots);
        all
    });
    if received.without(&requested).is_empty() {
        Ok(())
    } else {
        Err(TransferError::Other("the source node sent data that was not requested"))
    }
}

/// Returns the request id of one message of an attempt, so that a message that is stored twice is deduplicated.
fn request_id(transfer: u64, attempt: u64, number: u64) -> RequestId {
    let bytes: Vec<u8> = [transfer, attempt, number]
        .iter()
        .flat_map(|n| n.to_be_bytes())
        .collect();
    RequestId(xxh3_128(&bytes))
}
