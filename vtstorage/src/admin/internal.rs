//! Endpoints that act directly on the engine, for operators, tests and benchmarks.

use crate::transfer::UnrepairablePartitions;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use common_cluster::LossCause;
use common_server::access::{AccessRequirement, Permission};
use common_server::audit::AuditContext;
use common_server::http::count_requests;
use std::fmt::Display;
use std::sync::Arc;
use utoipa::OpenApi;
use vtstorage_engine::store::{CorruptPart, Engine};

/// Paths that are harmless regardless of the caller. All other paths require the admin permission.
pub const INTERNAL_REQUIRED_PERMISSIONS: &[(&str, AccessRequirement)] = &[
    (
        "/cluster/tenants",
        AccessRequirement::Permission(Permission::TenantAdmin),
    ),
    (
        "/internal/queries",
        AccessRequirement::Permission(Permission::TenantAdmin),
    ),
    ("/internal/force_flush", AccessRequirement::Maintenance),
    ("/internal/force_merge", AccessRequirement::Maintenance),
    ("/internal/snapshot/list", AccessRequirement::Maintenance),
];

#[derive(OpenApi)]
#[openapi(paths(force_flush, force_merge, list_corrupt_parts, discard_corrupt_parts))]
pub(super) struct InternalApiDoc;

/// Returns the internal routes. `unrepairable` is `None` for a standalone store, which has no replicas.
pub fn internal_router(engine: Arc<Engine>, unrepairable: Option<UnrepairablePartitions>) -> Router {
    let accept = move |engine, audit| discard_corrupt_parts(engine, unrepairable, audit);
    Router::new()
        .route("/internal/force_flush", post(force_flush))
        .route("/internal/force_merge", post(force_merge))
        .route("/internal/damage", get(list_corrupt_parts))
        .route("/internal/damage/accept", post(accept))
        .layer(from_fn(count_requests))
        .with_state(engine)
}

/// Lists corrupt data that is excluded from queries.
#[utoipa::path(
    get,
    path = "/internal/damage",
    responses(
        (status = 200, description = "The corrupt parts", body = Vec<CorruptPart>),
    )
)]
async fn list_corrupt_parts(State(engine): State<Arc<Engine>>) -> Response {
    Json(engine.corrupt_parts()).into_response()
}

/// Accepts the loss of damaged data, so that it no longer counts as missing.
///
/// The data is read again first. What is still unreadable stays on disk, and is served again if it becomes readable.
#[utoipa::path(
    post,
    path = "/internal/damage/accept",
    responses(
        (status = 200, description = "The work is done", body = String),
        (status = 409, description = "Other nodes may have replicas of some parts, which were not accepted", body = String),
        (status = 500, description = "The storage engine failed", body = String),
    )
)]
async fn discard_corrupt_parts(
    State(engine): State<Arc<Engine>>,
    unrepairable: Option<UnrepairablePartitions>,
    audit: AuditContext,
) -> Response {
    if let Err(error) = engine.retry_corrupt_parts().await {
        return operation_response("accept_damage", Err(error));
    }
    // A cluster node accepts a WAL loss by itself once no other replica is left.
    let is_lost = |part: &CorruptPart| match &unrepairable {
        Some(days) => part.received_between.is_none() && days.contains(part.day),
        None => true,
    };
    let (lost, repairable): (Vec<_>, Vec<_>) = engine.corrupt_parts().into_iter().partition(is_lost);
    audit.add_detail("damaged_parts", lost.len());
    if !lost.is_empty() {
        if let Err(error) = engine.record_loss(LossCause::DiscardedDamage).await {
            return operation_response("accept_damage", Err(error));
        }
        tracing::warn!(
            parts = lost.len(),
            "data loss accepted: the damaged data no longer counts as missing"
        );
    }
    let accepted = engine.accept_loss(lost).await;
    if accepted.is_ok() && !repairable.is_empty() {
        let message = format!(
            "the loss of {} damaged parts was not accepted, because other nodes may have their spans. Wait for the \
             repair, and start the nodes that are down. See VtDataDamaged in docs/runbooks.md\n",
            repairable.len()
        );
        return (StatusCode::CONFLICT, message).into_response();
    }
    operation_response("accept_damage", accepted)
}

/// Flushes all spans to blocks.
///
/// Responds once all acknowledged spans are in blocks and none is only in the storage engine's memory.
#[utoipa::path(
    post,
    path = "/internal/force_flush",
    responses(
        (status = 200, description = "The work is done", body = String),
        (status = 500, description = "The storage engine failed", body = String),
    )
)]
async fn force_flush(State(engine): State<Arc<Engine>>) -> Response {
    operation_response("force_flush", engine.force_flush().await)
}

/// Compacts blocks.
///
/// Responds once no mergeable blocks remain.
#[utoipa::path(
    post,
    path = "/internal/force_merge",
    responses(
        (status = 200, description = "The work is done", body = String),
        (status = 500, description = "The storage engine failed", body = String),
    )
)]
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
