//! Zipkin's query API v2, used by Grafana's Zipkin data source, the Zipkin UI and scripts. This module only translates
//! parameters to query plans and spans to Zipkin's format.
//!
//! Differences from Zipkin: all conditions of a search must match the same span, and names are returned and matched
//! exactly as they were ingested.

mod error;
mod handlers;
mod request;
mod search;
mod span;
mod suggestions;
#[cfg(test)]
mod tests;

use crate::SelectConfig;
use axum::Router;
use axum::routing::get;
use std::sync::Arc;
use vtselect_runner::query::QueryRunner;

/// Base path of all endpoints.
pub(crate) const BASE: &str = "/select/zipkin";

/// State shared by all Zipkin API handlers.
pub(crate) struct ZipkinApi {
    runner: Arc<QueryRunner>,
    max_traces: usize,
}

impl ZipkinApi {
    pub(crate) fn new(config: &SelectConfig, runner: Arc<QueryRunner>) -> Self {
        let max_traces = config.search_max_traces;
        Self { runner, max_traces }
    }

    /// Returns the routes, relative to [`BASE`].
    pub(crate) fn router(self) -> Router {
        Router::new()
            .route("/api/v2/services", get(handlers::services))
            .route("/api/v2/spans", get(handlers::span_names))
            .route("/api/v2/traces", get(handlers::traces))
            .route("/api/v2/traceMany", get(handlers::trace_many))
            .route("/api/v2/trace/{trace_id}", get(handlers::trace))
            .route("/api/v2/dependencies", get(handlers::dependencies))
            .route("/api/v2/remoteServices", get(suggestions::remote_services))
            .route("/api/v2/autocompleteKeys", get(suggestions::keys))
            .route("/api/v2/autocompleteValues", get(suggestions::values_of_key))
            .route("/config.json", get(suggestions::config))
            .with_state(Arc::new(self))
    }
}
