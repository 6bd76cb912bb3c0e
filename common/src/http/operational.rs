//! The operational endpoints of a process: health, metrics and flags.

use super::{ServerLifecycle, ServerPhase};
use crate::access::{AccessRequirement, Permission};
use crate::config::EffectiveFlags;
use crate::telemetry::MetricsRegistry;
use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{StatusCode, header};
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use std::sync::Arc;

/// The state that the operational endpoints report.
#[derive(Clone)]
pub struct OperationalState {
    pub lifecycle: ServerLifecycle,
    pub metrics: MetricsRegistry,
    pub flags: Arc<EffectiveFlags>,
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
    ("/robots.txt", AccessRequirement::Public),
];

/// Routes for `/health`, `/-/healthy`, `/-/ready` and `/ping`. Every listener serves them, because probes may be
/// pointed at any port.
pub fn health_router(operational: OperationalState) -> Router {
    Router::new()
        .route("/health", get(health))
        .route("/-/healthy", get("OK"))
        .route("/-/ready", get(ready))
        .route("/ping", get(ping).head(ping))
        .layer(from_fn(super::count_requests))
        .with_state(operational)
}

/// The health routes plus `/metrics`, `/flags` and `/robots.txt`.
pub fn operational_router(operational: OperationalState) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/flags", get(flags))
        .route("/robots.txt", get("User-agent: *\nDisallow: /\n"))
        .layer(from_fn(super::count_requests))
        .with_state(operational.clone())
        .merge(health_router(operational))
}

/// Returns 200 while serving. Returns 503 during startup and as soon as shutdown begins, although requests are still
/// served.
async fn health(State(operational): State<OperationalState>) -> Response {
    match operational.lifecycle.phase() {
        ServerPhase::Starting => (StatusCode::SERVICE_UNAVAILABLE, "starting\n").into_response(),
        ServerPhase::Serving => "OK".into_response(),
        ServerPhase::Leaving | ServerPhase::Draining => {
            (StatusCode::SERVICE_UNAVAILABLE, "shutting down\n").into_response()
        }
    }
}

/// Like [`health`], but also returns 503 while a serving process is marked as not ready.
async fn ready(operational: State<OperationalState>) -> Response {
    match operational.lifecycle.not_ready_reason() {
        Some(reason) if operational.lifecycle.phase() == ServerPhase::Serving => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")).into_response()
        }
        _ => health(operational).await,
    }
}

/// 204, or 200 with `?verbose=true`, as clients of InfluxDB's `/ping` expect.
async fn ping(RawQuery(query): RawQuery) -> StatusCode {
    match query.as_deref() {
        Some(query) if query.split('&').any(|pair| pair == "verbose=true") => StatusCode::OK,
        _ => StatusCode::NO_CONTENT,
    }
}

async fn metrics(State(operational): State<OperationalState>) -> impl IntoResponse {
    (
        [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")],
        operational.metrics.render(),
    )
}

async fn flags(State(operational): State<OperationalState>) -> String {
    operational.flags.render()
}
