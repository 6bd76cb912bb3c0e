//! State that a node's transfer and repair tasks share.

use super::metrics::TransferMetrics;
use super::throttle::TransferThrottle;
use crate::cluster::{ClusterNode, ProposeError};
use crate::hints::ByteRateLimiter;
use crate::replicas::ReplicaStore;
use common::cluster::{ClusterCommand, DownsamplingAttempt, DownsamplingChange, NodeId, PeerNode};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLock;

/// Interval at which the tasks check for work.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the client for another node, or `None` while its address is unknown.
pub type PeerLookup = Arc<dyn Fn(NodeId) -> Option<Arc<dyn PeerNode>> + Send + Sync>;

/// The local node, its access to peers, and the rate limits of its transfers.
pub(super) struct TransferContext {
    pub(super) cluster: Arc<ClusterNode>,
    pub(super) replicas: Arc<dyn ReplicaStore>,
    pub(super) find_peer: PeerLookup,
    pub(super) rate_limiter: ByteRateLimiter,
    /// Separate throttles for rebalancing and for restoring lost replicas.
    pub(super) rebalance_throttle: TransferThrottle,
    pub(super) restore_throttle: TransferThrottle,
    pub(super) metrics: TransferMetrics,
    /// Held for reading while fetching spans, and for writing while dropping spans. The spans to drop are determined
    /// from one state, and must not include spans that are fetched for a transfer of a later state.
    pub(super) extents_lock: RwLock<()>,
}

impl TransferContext {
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
