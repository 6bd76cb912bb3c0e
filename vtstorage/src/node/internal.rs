//! Endpoints that act directly on the engine, for operators, tests and benchmarks.

use crate::engine::store::Engine;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use common::access::AccessRequirement;
use common::audit::AuditContext;
use common::http::count_requests;
use std::fmt::Display;
use std::sync::Arc;

/// Paths that are harmless regardless of the caller. All other paths require the admin permission.
pub const INTERNAL_REQUIRED_PERMISSIONS: &[(&str, AccessRequirement)] = &[
    ("/internal/force_flush", AccessRequirement::Maintenance),
    ("/internal/force_merge", AccessRequirement::Maintenance),
    ("/internal/snapshot/list", AccessRequirement::Maintenance),
];

/// Returns the internal routes. `POST /internal/force_flush` and `POST /internal/force_merge` respond with 200 once the
/// work is done. `GET /internal/damage` lists corrupt data that is not served. `POST /internal/damage/accept` discards
/// that data, so that it no longer counts as missing.
pub fn internal_router(engine: Arc<Engine>) -> Router {
    Router::new()
        .route("/internal/force_flush", post(force_flush))
        .route("/internal/force_merge", post(force_merge))
        .route("/internal/damage", get(list_corruption))
        .route("/internal/damage/accept", post(discard_corrupt_data))
        .layer(from_fn(count_requests))
        .with_state(engine)
}

async fn list_corruption(State(engine): State<Arc<Engine>>) -> Response {
    Json(engine.corrupt_parts()).into_response()
}

/// Responds once the corrupt data is deleted.
async fn discard_corrupt_data(State(engine): State<Arc<Engine>>, audit: AuditContext) -> Response {
    let corrupt = engine.corrupt_parts();
    audit.add_detail("damaged_parts", corrupt.len());
    if !corrupt.is_empty() {
        tracing::warn!(
            parts = corrupt.len(),
            "data loss accepted: the damaged data is discarded"
        );
    }
    operation_response("accept_damage", engine.mark_repaired(corrupt).await)
}

/// Responds once all acknowledged spans are in blocks and none is only in the storage engine's memory.
async fn force_flush(State(engine): State<Arc<Engine>>) -> Response {
    operation_response("force_flush", engine.force_flush().await)
}

/// Responds once no mergeable blocks remain.
async fn force_merge(State(engine): State<Arc<Engine>>) -> Response {
    operation_response("force_merge", engine.force_merge().await)
}

fn operation_response(operation: &'static str, result: Result<(), impl Display>) -> Response {
    match result {
        Ok(()) => "OK\n".into_response(),
        Err(error) => {
            tracing::error!(%error, "{operation} failed");
            (
                StatusCode::INTERNAL_SERVER_ERROR,
                format!("{operation} failed: {error}\n"),
            )
                .into_response()
        }
    }
}
