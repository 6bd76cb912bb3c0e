//! The Tempo API and TraceQL over HTTP and gRPC, as used by Grafana's Tempo data source. This module only translates:
//! TraceQL to query plans, and trace summaries and spans to Tempo's messages. Queries run through
//! [`vtselect_runner::query`].
//!
//! Differences from Tempo: the newest traces come first, ids are returned at full length, and numbers compare
//! regardless of their type. A query can also refer to a span's parent, compare the aggregates of two queries, and
//! follow links. Features that are not supported yet return an error that says so.

mod column_types;
mod comparisons;
mod encoding;
mod error;
mod handlers;
mod internal_api;
mod json;
mod links;
pub mod message;
mod message_split;
pub mod metrics;
mod request;
mod response;
mod search_execution;
mod session;
mod streaming;
#[cfg(test)]
mod tests;
mod trace;

use crate::SelectConfig;
use axum::Router;
use axum::routing::{get, post};
use std::sync::Arc;
use vtselect_runner::query::QueryRunner;

pub(crate) use internal_api::{compile_search, compile_span_filter, find_trace_summaries, find_traces};
pub(crate) use streaming::StreamingQuerier;

/// Path prefix of the API.
pub(crate) const BASE_PATH: &str = "/select/tempo";

/// State shared by all handlers.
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

    /// Returns the routes, relative to [`BASE_PATH`].
    pub(crate) fn router(self) -> Router {
        Router::new()
            .route("/ready", get(handlers::ready))
            .route("/api/echo", get(handlers::echo))
            .route("/api/status/buildinfo", get(handlers::build_info))
            .route("/api/traces/{id}", get(handlers::trace))
            .route("/api/v2/traces/{id}", get(handlers::trace_v2))
            .route("/api/v2/traces/diff", post(handlers::diff))
            .route("/api/search", get(handlers::search).post(handlers::search))
            .route("/api/search/tags", get(handlers::tags))
            .route("/api/v2/search/tags", get(handlers::tags_v2))
            .route("/api/search/tag/{tag}/values", get(handlers::tag_values))
            .route("/api/v2/search/tag/{tag}/values", get(handlers::tag_values_v2))
            // Grafana does not escape `/` in tag names, so a name can span several path segments.
            .route("/api/search/tag/{tag}/{*rest}", get(handlers::tag_values))
            .route("/api/v2/search/tag/{tag}/{*rest}", get(handlers::tag_values_v2))
            .route("/api/metrics/query", get(metrics::instant).post(metrics::instant))
            .route("/api/metrics/query_range", get(metrics::range).post(metrics::range))
            .fallback(handlers::unknown_endpoint)
            .with_state(Arc::new(self))
    }
}
