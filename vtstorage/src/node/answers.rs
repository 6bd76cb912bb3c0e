//! What the handlers of `/cluster/*` have in common: what they answer from, and how they say no.

use crate::cluster::{ClusterNode, MoveConfig, ProposeError};
use crate::engine::store::Engine;
use crate::transfer::Route;
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common::cluster::{ClusterState, GivenFlags};
use serde_json::{Value, json};
use std::sync::Arc;

/// A node and the flags that it was started with.
#[derive(Clone)]
pub(super) struct Status {
    pub(super) cluster: Arc<ClusterNode>,
    pub(super) engine: Arc<Engine>,
    pub(super) flags: GivenFlags,
    pub(super) moves: MoveConfig,
    pub(super) route: Route,
}

pub(super) fn error(status: StatusCode, why: impl ToString) -> Response {
    (status, Json(json!({ "error": why.to_string() }))).into_response()
}

/// The answer to an order that was not carried out as far as is known; `look` says how to find out whether it was.
pub(super) fn not_done(why: ProposeError, look: &str) -> Response {
    let text = match why {
        ProposeError::Unknown(_) => format!("{why}. {look}"),
        _ => why.to_string(),
    };
    error(StatusCode::SERVICE_UNAVAILABLE, text)
}

/// Answers from the state; 503 while there is none.
pub(super) fn from_state(status: &Status, answer: impl FnOnce(&ClusterState) -> Value) -> Response {
    match status.cluster.state() {
        Some(state) => Json(answer(&state)).into_response(),
        None => error(
            StatusCode::SERVICE_UNAVAILABLE,
            "this node has not joined a cluster yet",
        ),
    }
}
