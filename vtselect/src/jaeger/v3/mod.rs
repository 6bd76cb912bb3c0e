//! Version 3 of the HTTP API (`/api/v3/*`), used by the Jaeger UI since 2.15, newer Grafana data sources and Jaeger's
//! own clients. Traces are returned as OTLP/JSON, times are RFC 3339 strings, and search results can be listed without
//! their spans.
//!
//! It finds the same traces as version 1: conditions, limits and adjustments are identical.

mod capabilities;
mod catalog;
mod dependencies;
mod page;
mod params;
mod response;
mod spans;
mod summaries;
#[cfg(test)]
mod tests;
mod traces;

use super::JaegerApi;
use axum::Router;
use axum::routing::get;
use std::sync::Arc;

/// Returns the routes, relative to a base path.
pub(super) fn routes() -> Router<Arc<JaegerApi>> {
    Router::new()
        .route("/api/v3/capabilities", get(capabilities::capabilities))
        .route("/api/v3/services", get(catalog::services))
        .route("/api/v3/operations", get(catalog::operations))
        .route("/api/v3/dependencies", get(dependencies::dependencies))
        .route("/api/v3/spans", get(spans::spans))
        .route("/api/v3/traces", get(traces::search))
        .route("/api/v3/traces/{trace_id}", get(traces::trace))
        .route("/api/v3/trace-summaries", get(summaries::summaries))
}
