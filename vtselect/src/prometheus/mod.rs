//! Prometheus' HTTP API over stored spans: rates, errors, durations and the service graph as metrics that nobody had to write. This
//! folder translates: PromQL to query plans, groups of spans and calls to series.
//!
//! A query goes this way: `read` parses PromQL, and `lower` makes a program of it (`program`), whose selectors (`selector`, `selection`) name
//! metrics (`metric`) and labels (`label`); storage answers their plans; `series` reads the answers, and `compute` does the rest.
//!
//! Beyond what counters can tell: numbers are those of the spans that started in a window, quantiles are those of the durations
//! themselves, and any attribute is a label.

mod compute;
mod error;
mod exemplars;
mod folding;
mod genai;
mod handlers;
mod label;
mod lower;
mod metric;
mod narrow;
mod program;
mod read;
mod request;
mod response;
mod selection;
mod selector;
mod series;
mod session;
mod shared_plans;
#[cfg(test)]
mod tests;
mod usage;
pub(crate) mod write;

use crate::SelectConfig;
use crate::query::QueryRunner;
use axum::Router;
use axum::routing::get;
use shared_plans::SharedPlans;
use std::sync::Arc;

/// The path below which the API lies.
pub(crate) const BASE: &str = "/select/prometheus";

/// What all calls share.
pub(crate) struct PrometheusApi {
    runner: Arc<QueryRunner>,
    shared_plans: Arc<SharedPlans>,
    /// `None`: no limit
    max_span_names: Option<usize>,
}

impl PrometheusApi {
    pub(crate) fn new(config: &SelectConfig, runner: Arc<QueryRunner>) -> Self {
        Self {
            runner,
            shared_plans: Arc::default(),
            max_span_names: Some(config.search_max_span_names).filter(|limit| *limit > 0),
        }
    }

    /// The routes below [`BASE`].
    pub(crate) fn router(self: Arc<Self>) -> Router {
        Router::new()
            .route("/api/v1/query", get(handlers::query).post(handlers::query))
            .route(
                "/api/v1/query_range",
                get(handlers::query_range).post(handlers::query_range),
            )
            .route("/api/v1/series", get(handlers::series).post(handlers::series))
            .route("/api/v1/labels", get(handlers::labels).post(handlers::labels))
            .route("/api/v1/label/{name}/values", get(handlers::label_values))
            .route(
                "/api/v1/query_exemplars",
                get(handlers::exemplars).post(handlers::exemplars),
            )
            .route(
                "/api/v1/format_query",
                get(handlers::format_query).post(handlers::format_query),
            )
            .route("/api/v1/metadata", get(handlers::metadata))
            .route("/api/v1/rules", get(handlers::rules))
            .route("/api/v1/alerts", get(handlers::alerts))
            .route("/api/v1/status/buildinfo", get(handlers::build_info))
            .route("/-/healthy", get(handlers::healthy))
            .route("/-/ready", get(handlers::healthy))
            .fallback(handlers::no_page)
            .with_state(self)
    }
}
