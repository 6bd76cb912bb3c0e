//! Version 3 of the API (`/api/v3/*`), as Jaeger's UI since 2.15, newer data sources of Grafana and Jaeger's own clients call it:
//! traces come as OTLP/JSON, times are texts (RFC 3339), and the list of a search's traces comes without their spans.
//!
//! It finds what version 1 finds: conditions, limits and repairs are the same.

mod answer;
mod capabilities;
mod catalogue;
mod dependencies;
mod page;
mod params;
mod spans;
mod summaries;
#[cfg(test)]
mod tests;
mod traces;

use super::JaegerApi;
use axum::Router;
use axum::routing::get;
use std::sync::Arc;

/// The routes below a base path.
pub(super) fn routes() -> Router<Arc<JaegerApi>> {
    Router::new()
        .route("/api/v3/capabilities", get(capabilities::capabilities))
        .route("/api/v3/services", get(catalogue::services))
        .route("/api/v3/operations", get(catalogue::operations))
        .route("/api/v3/dependencies", get(dependencies::dependencies))
        .route("/api/v3/spans", get(spans::spans))
        .route("/api/v3/traces", get(traces::search))
        .route("/api/v3/traces/{trace_id}", get(traces::trace))
        .route("/api/v3/trace-summaries", get(summaries::summaries))
}
