//! Shared state of the `/cluster/*` handlers.

use super::progress::ProgressEstimator;
use crate::backups::RestoreReport;
use crate::lifecycle::{MetadataError, MetadataStore};
use crate::transfer::{PeerLookup, ReplicaGcProgress};
use common_cluster::{ClusterState, ExplicitFlags};
use common_server::rpc::NodeCredentials;
use std::sync::Arc;
use vtstorage_engine::store::Engine;
use vtstorage_raft::{ClusterNode, RebalanceConfig};

/// State of the admin API handlers: the node and the flags that it was started with.
#[derive(Clone)]
pub(crate) struct AdminApiState {
    pub(crate) cluster: Arc<ClusterNode>,
    pub(crate) metadata: Arc<dyn MetadataStore>,
    pub(crate) engine: Arc<Engine>,
    pub(crate) flags: ExplicitFlags,
    pub(crate) rebalance_config: RebalanceConfig,
    pub(crate) route: PeerLookup,
    pub(crate) progress: Arc<ProgressEstimator>,
    pub(crate) gc_progress: ReplicaGcProgress,
    pub(crate) restore: RestoreReport,
    pub(crate) credentials: NodeCredentials,
}

impl AdminApiState {
    pub(super) fn require_state(&self) -> Result<Arc<ClusterState>, MetadataError> {
        self.cluster.state().ok_or(MetadataError::NoCluster)
    }
}
