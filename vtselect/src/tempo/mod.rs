//! Tempo's API with TraceQL over HTTP and gRPC, as Grafana's data source for Tempo calls it. This folder translates: TraceQL to
//! query plans, summaries of traces and spans to Tempo's messages. Searches run through [`crate::query`].
//!
//! Beyond Tempo: the newest traces come first, ids are given in full, numbers compare whatever their type, and a query may ask
//! for a span's parent, compare the numbers of two queries, and follow links. What is not served yet says so.

mod columns;
mod error;
mod found;
mod handlers;
mod json;
mod links;
pub mod message;
pub mod metrics;
mod plan;
mod request;
mod response;
mod searching;
mod segments;
mod session;
mod streaming;
#[cfg(test)]
mod tests;
mod trace;
pub mod traceql;
mod writing;

use crate::SelectConfig;
use crate::query::QueryRunner;
use axum::Router;
use axum::routing::{get, post};
use std::sync::Arc;

pub(crate) use found::{conditions, found, span_filter, summaries};
pub(crate) use streaming::StreamingQuerier;

/// The path below which the API lies.
pub(crate) const BASE: &str = "/select/tempo";

/// What all calls share.
pub(crate) struct TempoApi {
    runner: Arc<QueryRunner>,
    max_traces: usize,
}

impl TempoApi {
    pub(crate) fn new(config: &SelectConfig, runner: Arc<QueryRunner>) -> Self {
        Self {
            runner,
            max_traces: config.search_max_traces,
        }
    }

    /// The routes below [`BASE`].
    pub(crate) fn router(self) -> Router {
        Router::new()
            .route("/ready", get(handlers::ready))
            .route("/api/echo", get(handlers::echo))
            .route("/api/status/buildinfo", get(handlers::build_info))
            .route("/api/traces/{id}", get(handlers::trace))
            .route("/api/v2/traces/{id}", get(handlers::trace_v2))
            .route("/api/v2/traces/diff", post(handlers::diff))
            .route("/api/search", get(handlers::search))
            .route("/api/search/tags", get(handlers::tags))
            .route("/api/v2/search/tags", get(handlers::tags_v2))
            .route("/api/search/tag/{tag}/values", get(handlers::tag_values))
            .route("/api/v2/search/tag/{tag}/values", get(handlers::tag_values_v2))
            // Names with `/` in them, as Grafana writes them into the path.
            .route("/api/search/tag/{tag}/{*rest}", get(handlers::tag_values))
            .route("/api/v2/search/tag/{tag}/{*rest}", get(handlers::tag_values_v2))
            .route("/api/metrics/query", get(metrics::instant))
            .route("/api/metrics/query_range", get(metrics::range))
            .fallback(handlers::no_page)
            .with_state(Arc::new(self))
    }
}
