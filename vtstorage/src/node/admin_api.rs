//! Shared state and responses of the `/cluster/*` handlers.

use super::metadata_store::MetadataStore;
use crate::cluster::{ClusterNode, ProposeError, RebalanceConfig};
use crate::engine::store::Engine;
use crate::transfer::PeerLookup;
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common::api::admin::{AdminEffectResponse, AdminErrorResponse};
use common::cluster::{ClusterState, ExplicitFlags};
use serde::Serialize;
use std::sync::Arc;

/// State of the admin API handlers: the node and the flags that it was started with.
#[derive(Clone)]
pub(super) struct AdminApiState {
    pub(super) cluster: Arc<ClusterNode>,
    pub(super) metadata: Arc<dyn MetadataStore>,
    pub(super) engine: Arc<Engine>,
    pub(super) flags: ExplicitFlags,
    pub(super) rebalance_config: RebalanceConfig,
    pub(super) route: PeerLookup,
}

/// Responds with `body`, with the keys of all objects in alphabetical order. `vtctl` prints the fields that it does not
/// know in the order of the response, so that order must not depend on how the types declare them.
pub(super) fn json_response(status: StatusCode, body: impl Serialize) -> Response {
    match serde_json::to_value(body) {
        Ok(sorted) => (status, Json(sorted)).into_response(),
        Err(error) => error_response(StatusCode::INTERNAL_SERVER_ERROR, error),
    }
}

pub(super) fn error_response(status: StatusCode, message: impl ToString) -> Response {
    let error = message.to_string();
    (status, Json(AdminErrorResponse { error })).into_response()
}

/// Responds with the description of what a request did, or would do.
pub(super) fn effect_response(effect: String) -> Response {
    json_response(StatusCode::OK, AdminEffectResponse { effect })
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
