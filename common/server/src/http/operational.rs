//! The operational endpoints of a process: health, metrics and flags.

use super::{ServerLifecycle, ServerPhase, public_metrics};
use crate::access::{AccessRequirement, Permission, Principal};
use axum::extract::{RawQuery, State};
use axum::http::{StatusCode, header};
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use common_base::config::EffectiveFlags;
use common_base::telemetry::MetricsRegistry;
use std::sync::Arc;
use utoipa::OpenApi;

/// The state that the operational endpoints report.
#[derive(Clone)]
pub struct OperationalState {
    pub lifecycle: ServerLifecycle,
    pub metrics: MetricsRegistry,
    pub flags: Arc<EffectiveFlags>,
    pub has_users: bool,
}

/// The access required by the operational endpoints and the gRPC health service.
pub const OPERATIONAL_REQUIRED_PERMISSIONS: &[(&str, AccessRequirement)] = &[
    ("/health", AccessRequirement::Health),
    ("/-/healthy", AccessRequirement::Health),
    ("/-/ready", AccessRequirement::Health),
    ("/ping", AccessRequirement::Health),
    ("/grpc.health.v1.Health", AccessRequirement::Health),
    // The default gRPC health check of AWS load balancers. The service does not exist, and that response is all they
    // expect.
    ("/AWS.ALB", AccessRequirement::Health),
    ("/metrics", AccessRequirement::Permission(Permission::Metrics)),
    ("/flags", AccessRequirement::Permission(Permission::Admin)),
    ("/openapi.json", AccessRequirement::Permission(Permission::Admin)),
    ("/robots.txt", AccessRequirement::Public),
];

#[derive(OpenApi)]
#[openapi(paths(get_health, get_liveness, get_readiness, ping, get_metrics, get_flags))]
pub(super) struct OperationalApiDoc;

/// Routes for `/health`, `/-/healthy`, `/-/ready` and `/ping`. Every listener serves them, because probes may be
/// pointed at any port.
pub fn health_router(operational: OperationalState) -> Router {
    Router::new()
        .route("/health", get(get_health))
        .route("/-/healthy", get(get_liveness))
        .route("/-/ready", get(get_readiness))
        .route("/ping", get(ping).head(ping))
        .layer(from_fn(super::count_requests))
        .with_state(operational)
}

/// The health routes plus `/metrics`, `/flags` and `/robots.txt`.
pub fn operational_router(operational: OperationalState) -> Router {
    Router::new()
        .route("/metrics", get(get_metrics))
        .route("/flags", get(get_flags))
        .route("/robots.txt", get("User-agent: *\nDisallow: /\n"))
        .layer(from_fn(super::count_requests))
        .with_state(operational.clone())
        .merge(health_router(operational))
}

/// Health check.
///
/// Returns 503 during startup and as soon as shutdown begins, although requests are still served.
#[utoipa::path(
    get,
    path = "/health",
    responses(
        (status = 200, description = "The process is serving", body = String),
        (status = 503, description = "The process is starting or shutting down", body = String),
    )
)]
async fn get_health(State(operational): State<OperationalState>) -> Response {
    match operational.lifecycle.phase() {
        ServerPhase::Starting => (StatusCode::SERVICE_UNAVAILABLE, "starting\n").into_response(),
        ServerPhase::Serving => "OK".into_response(),
        ServerPhase::Leaving | ServerPhase::Draining => {
            (StatusCode::SERVICE_UNAVAILABLE, "shutting down\n").into_response()
        }
    }
}

/// Liveness check.
#[utoipa::path(
    get,
    path = "/-/healthy",
    responses(
        (status = 200, description = "The process is running", body = String),
    )
)]
async fn get_liveness() -> &'static str {
    "OK"
}

/// Readiness check.
///
/// Like `/health`, but also returns 503 while a serving process is not ready, such as a storage node that is catching
/// up on missed spans.
#[utoipa::path(
    get,
    path = "/-/ready",
    responses(
        (status = 200, description = "The process is ready", body = String),
        (status = 503, description = "The reason why the process is not ready", body = String),
    )
)]
async fn get_readiness(operational: State<OperationalState>) -> Response {
    match operational.lifecycle.not_ready_reason() {
        Some(reason) if operational.lifecycle.phase() == ServerPhase::Serving => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")).into_response()
        }
        _ => get_health(operational).await,
    }
}

/// Liveness check for clients of InfluxDB's `/ping`.
#[utoipa::path(
    get,
    path = "/ping",
    params(
        ("verbose" = Option<bool>, Query, description = "Respond with 200 instead of 204"),
    ),
    responses(
        (status = 200, description = "The process is running, and `verbose` is set"),
        (status = 204, description = "The process is running"),
    )
)]
async fn ping(RawQuery(query): RawQuery) -> StatusCode {
    match query.as_deref() {
        Some(query) if query.split('&').any(|pair| pair == "verbose=true") => StatusCode::OK,
        _ => StatusCode::NO_CONTENT,
    }
}

/// Returns the metrics of the process.
#[utoipa::path(
    get,
    path = "/metrics",
    responses(
        (status = 200, description = "Metrics in the Prometheus text format", body = String),
    )
)]
async fn get_metrics(
    State(operational): State<OperationalState>,
    user: Option<Extension<Principal>>,
) -> impl IntoResponse {
    let mut metrics = operational.metrics.render();
    if operational.has_users && user.is_none() {
        metrics = public_metrics::coarsen(&metrics);
    }
    (
        [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")],
        metrics,
    )
}

/// Lists all flag values and their sources.
#[utoipa::path(
    get,
    path = "/flags",
    responses(
        (status = 200, description = "One flag per line, with secrets redacted", body = String),
    )
)]
async fn get_flags(State(operational): State<OperationalState>) -> String {
    operational.flags.render()
}
