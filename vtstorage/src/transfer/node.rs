//! What the tasks of a node's transfers share.

use super::balance::Balance;
use super::metrics::TransferMetrics;
use crate::cluster::{ClusterNode, ProposeError};
use crate::hints::Pace;
use crate::replicas::ReplicaStore;
use common::cluster::{Command, KeepChange, Making, NodeId, PeerNode};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLock;

/// Between two looks at what there is to do.
pub(super) const LOOK: Duration = Duration::from_secs(1);

/// How another node is reached: `None` while its address is not known.
pub type Route = Arc<dyn Fn(NodeId) -> Option<Arc<dyn PeerNode>> + Send + Sync>;

/// The node and its way to others.
pub(super) struct Node {
    pub(super) cluster: Arc<ClusterNode>,
    pub(super) replicas: Arc<dyn ReplicaStore>,
    pub(super) route: Route,
    pub(super) pace: Pace,
    /// For spans that only change places, and for lost copies
    pub(super) balance: Balance,
    pub(super) restore: Balance,
    pub(super) metrics: TransferMetrics,
    /// Held shared by whoever fetches spans, and alone by whoever drops some: what to drop is decided by one state, and what is
    /// fetched for a transfer of a later one must not go with it
    pub(super) extents: RwLock<()>,
}

impl Node {
    /// Before a repair. What is damaged may be of the edition that this node has made, and no other one gives that until it is shown:
    /// it would be shown with a hole that counts as repaired.
    pub(super) async fn give_up(&self, making: &Making) -> Result<(), ProposeError> {
        let attempt = making.attempt;
        self.cluster
            .propose(Command::Keep(KeepChange::GiveUp { attempt }))
            .await
            .map(drop)
    }
}
