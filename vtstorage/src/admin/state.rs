//! Shared state of the `/cluster/*` handlers.

use super::progress::ProgressEstimator;
use crate::admin_response::{error_response, json_response};
use crate::backups::RestoreReport;
use crate::lifecycle::MetadataStore;
use crate::transfer::{PeerLookup, ReplicaGcProgress};
use axum::http::StatusCode;
use axum::response::Response;
use common_cluster::{ClusterState, ExplicitFlags};
use serde::Serialize;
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
}

/// Responds with JSON built from the cluster state, or with 503 while there is no state.
pub(super) fn respond_with_state<T: Serialize>(
    api: &AdminApiState,
    build: impl FnOnce(&ClusterState) -> T,
) -> Response {
    match api.cluster.state() {
        Some(state) => json_response(StatusCode::OK, build(&state)),
        None => error_response(
            StatusCode::SERVICE_UNAVAILABLE,
            "this node has not joined a cluster yet",
        ),
    }
}
