//! Shared state and error responses of the `/cluster/*` handlers.

use crate::cluster::{ClusterNode, ProposeError, RebalanceConfig};
use crate::engine::store::Engine;
use crate::transfer::PeerLookup;
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common::cluster::{ClusterState, ExplicitFlags};
use serde_json::{Value, json};
use std::sync::Arc;

/// State of the admin API handlers: the node and the flags that it was started with.
#[derive(Clone)]
pub(super) struct AdminApiState {
    pub(super) cluster: Arc<ClusterNode>,
    pub(super) engine: Arc<Engine>,
    pub(super) flags: ExplicitFlags,
    pub(super) rebalance_config: RebalanceConfig,
    pub(super) route: PeerLookup,
}

pub(super) fn error_response(status: StatusCode, message: impl ToString) -> Response {
    (status, Json(json!({ "error": message.to_string() }))).into_response()
}

/// Builds the response to an admin request that is not known to have been applied. If the outcome is unknown,
/// `check_hint` tells the operator how to find it out.
pub(super) fn not_applied_response(error: ProposeError, check_hint: &str) -> Response {
    let text = match error {
        ProposeError::Unknown(_) => format!("{error}. {check_hint}"),
        _ => error.to_string(),
    };
    error_response(StatusCode::SERVICE_UNAVAILABLE, text)
}

/// Responds with JSON built from the cluster state, or with 503 while there is no state.
pub(super) fn respond_with_state(api: &AdminApiState, to_json: impl FnOnce(&ClusterState) -> Value) -> Response {
    match api.cluster.state() {
        Some(state) => Json(to_json(&state)).into_response(),
        None => error_response(
            StatusCode::SERVICE_UNAVAILABLE,
            "this node has not joined a cluster yet",
        ),
    }
}
