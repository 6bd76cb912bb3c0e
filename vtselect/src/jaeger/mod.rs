//! Jaeger's query APIs: the HTTP JSON API v1 (`/api/*`), used by Grafana's data source and older Jaeger UIs; v3
//! (`/api/v3/*`), which newer ones also use; and the gRPC services (`grpc`). This module only translates parameters
//! to query plans and spans to Jaeger's format. Queries run through [`vtselect_runner::query`].
//!
//! Differences from Jaeger: a search does not require a service, tags are matched at every level of a span, and unknown
//! trace ids return 404.

mod adjust;
mod envelope;
mod expression;
pub(crate) mod grpc;
mod handlers;
mod ids;
mod params;
mod render;
mod search;
mod service;
mod tags;
mod v3;

use crate::SelectConfig;
use crate::archive::Archiver;
use axum::Router;
use axum::routing::{get, post};
use std::sync::Arc;
use std::time::Duration;
use vtselect_runner::query::QueryRunner;

/// State shared by all Jaeger API handlers.
pub struct JaegerApi {
    runner: Arc<QueryRunner>,
    archiver: Arc<Archiver>,
    max_traces: usize,
    max_clock_skew: Duration,
}

impl JaegerApi {
    pub fn new(config: &SelectConfig, runner: Arc<QueryRunner>) -> Self {
        Self {
            archiver: Arc::new(Archiver::new(runner.clone())),
            runner,
            max_traces: config.search_max_traces,
            max_clock_skew: config.jaeger_max_clock_skew_adjust.into(),
        }
    }

    pub(crate) fn with_archiver(self, archiver: Arc<Archiver>) -> Self {
        Self { archiver, ..self }
    }

    /// Returns the routes, relative to a base path.
    pub fn router(self) -> Router {
        Router::new()
            .route("/api/services", get(handlers::services))
            .route("/api/services/{*service_operations}", get(handlers::operation_names))
            .route("/api/operations", get(handlers::operations))
            .route("/api/traces", get(handlers::search))
            .route("/api/traces/{trace_id}", get(handlers::trace))
            .route("/api/dependencies", get(handlers::dependencies))
            .route("/api/archive/{trace_id}", post(handlers::archive))
            .route("/api/transform", post(handlers::transform))
            .route("/api/metrics/latencies", get(handlers::latencies))
            .route("/api/metrics/calls", get(handlers::calls))
            .route("/api/metrics/errors", get(handlers::errors))
            .route("/api/metrics/minstep", get(handlers::min_step))
            .merge(v3::routes())
            .fallback(handlers::page_not_found)
            .with_state(Arc::new(self))
    }
}
