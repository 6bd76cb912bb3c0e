//! State that a node's transfer and repair tasks share.

use super::error::TransferError;
use super::metrics::TransferMetrics;
use super::progress::TransferProgress;
use super::slot_locks::SlotLocks;
use super::throttle::TransferThrottle;
use crate::hints::ByteRateLimiter;
use common_base::backoff::Backoff;
use common_cluster::{
    ClusterCommand, ClusterState, DownsamplingAttempt, DownsamplingChange, NodeId, PeerNode, VerificationChange,
};
use common_model::ids::Epoch;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLock;
use vtstorage_engine::replicas::ReplicaStore;
use vtstorage_raft::{ClusterNode, ProposeError};

/// Interval at which the tasks check for work.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Backoff after a failed repair.
pub(super) const REPAIR_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// Returns the client for another node, or `None` while its address is unknown.
pub type PeerLookup = Arc<dyn Fn(NodeId) -> Option<Arc<dyn PeerNode>> + Send + Sync>;

/// The local node, its access to peers, and the rate limits of its transfers.
pub(super) struct TransferContext {
    pub(super) cluster: Arc<ClusterNode>,
    pub(super) replicas: Arc<dyn ReplicaStore>,
    pub(super) find_peer: PeerLookup,
    /// `--cluster.transferBytesPerSecond`
    pub(super) bytes_per_second: u64,
    /// Limits all pulls together, including those of repairs.
    pub(super) rate_limiter: ByteRateLimiter,
    /// Limits transfers that only move a replica.
    pub(super) rebalance_throttle: TransferThrottle,
    /// Limits transfers that replace a lost replica.
    pub(super) restore_throttle: TransferThrottle,
    pub(super) metrics: TransferMetrics,
    pub(super) progress: TransferProgress,
    /// Held during a step of a transfer. Acquired before `extents_lock`.
    pub(super) slot_locks: SlotLocks,
    /// Held for reading while fetching spans, and for writing while dropping spans. The spans to drop are determined
    /// from one state, and must not include spans that are fetched for a transfer of a later state.
    pub(super) extents_lock: RwLock<()>,
}

impl TransferContext {
    pub(super) async fn wait_while_paused(&self) {
        let mut states = self.cluster.states();
        // Fails only when the node shuts down.
        let _ = states
            .wait_for(|state| state.as_ref().is_none_or(|state| !state.transfers.paused))
            .await;
    }

    /// True if this node is a member and not stale. Otherwise hints may still deliver spans that a repair would fetch.
    pub(super) fn may_repair(&self, state: &ClusterState) -> bool {
        state.member(self.cluster.id()).is_some() && self.cluster.is_up_to_date_member()
    }

    /// Returns true if `epoch` is sealed. Until then it accepts writes, so its replicas cannot be compared. The leader
    /// seals an epoch only once a later one exists, so this starts a new epoch if necessary.
    pub(super) async fn request_seal(&self, state: &ClusterState, epoch: Epoch) -> Result<bool, ProposeError> {
        let is_sealed = epoch <= state.sealed;
        if !is_sealed && epoch >= state.epoch {
            let command = ClusterCommand::NextEpoch { epoch: state.epoch };
            self.cluster.propose(command).await?;
        }
        Ok(is_sealed)
    }

    /// Asks for a round of verification.
    pub(super) async fn request_verification(&self) -> Result<(), ProposeError> {
        let command = ClusterCommand::Verification(VerificationChange::Request);
        self.cluster.propose(command).await.map(drop)
    }

    /// Call this after a loss of spans. Returns the last epoch under which other replicas can have them.
    pub(super) async fn begin_repair(&self) -> Result<Epoch, TransferError> {
        // In this order: until now, this node has ignored the retries of lost requests, which others have stored.
        self.replicas.forget_requests().await?;
        Ok(self.cluster.newest_state().await?.epoch)
    }

    /// Aborts a downsampling attempt before a repair. The corrupt data may belong to the downsampled variant that this
    /// node has built, which no other node exports until it is visible. It would then become visible with a gap that
    /// counts as repaired.
    pub(super) async fn abort_downsampling(&self, downsampling: &DownsamplingAttempt) -> Result<(), ProposeError> {
        let attempt = downsampling.attempt;
        self.cluster
            .propose(ClusterCommand::Downsampling(DownsamplingChange::Abort { attempt }))
            .await
            .map(drop)
    }
}
