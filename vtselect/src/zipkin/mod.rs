//! Zipkin's query API, version 2, as Grafana's data source of that name, Zipkin's interface and scripts call it. It translates: parameters to query plans,
//! spans to Zipkin's form.
//!
//! Other than in Zipkin, all conditions of a search are on one span, and names are told and found as they were sent.

mod error;
mod handlers;
mod request;
mod search;
mod span;
mod suggestions;
#[cfg(test)]
mod tests;

use crate::SelectConfig;
use crate::query::QueryRunner;
use axum::Router;
use axum::routing::get;
use std::sync::Arc;

/// The path that all calls begin with.
pub(crate) const BASE: &str = "/select/zipkin";

/// What all calls share.
pub(crate) struct ZipkinApi {
    runner: Arc<QueryRunner>,
    max_traces: usize,
}

impl ZipkinApi {
    pub(crate) fn new(config: &SelectConfig, runner: Arc<QueryRunner>) -> Self {
        let max_traces = config.search_max_traces;
        Self { runner, max_traces }
    }

    /// The routes below [`BASE`].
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
