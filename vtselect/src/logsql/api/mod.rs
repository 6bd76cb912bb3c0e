//! The LogsQL HTTP API under `/select/logsql`, compatible with VictoriaLogs and VictoriaTraces. It parses the
//! arguments, passes queries to [`super::run`], and returns rows in the formats that vmalert, Grafana and VMUI expect.
//!
//! Queries run on dedicated threads, not on the async runtime. A query is canceled when its client disconnects.

mod arguments;
mod calls;
mod comparison_sample;
mod corrected;
mod csv;
mod differences;
mod error;
mod execute;
mod facets;
mod findings;
mod findings_json;
mod headers;
mod hits;
mod matches;
mod multipart;
mod ndjson;
mod openapi;
mod pagination;
mod query;
mod slow;
mod stats;
mod tail;
pub(crate) mod tenant_ids;
mod time_range;
mod traces;
mod values;
mod verdict;
mod window;

pub(crate) use arguments::local_zone_offset;
pub(crate) use openapi::analysis_openapi;

use axum::Router;
use axum::http::Uri;
use axum::middleware::from_fn;
use axum::routing::{MethodRouter, get};
use error::LogsqlApiError;
use std::sync::Arc;
use vtselect_runner::query::QueryRunner;

/// Base path of the LogsQL API.
pub const BASE: &str = "/select/logsql";

/// State shared by all LogsQL handlers.
pub struct LogsqlApi {
    runner: Arc<QueryRunner>,
}

impl LogsqlApi {
    pub fn new(runner: Arc<QueryRunner>) -> Self {
        Self { runner }
    }

    /// Returns the routes, relative to the base path.
    pub fn router(self) -> Router {
        macro_rules! both {
            ($handler:path) => {{
                let route: MethodRouter<Arc<Self>> = get($handler).post($handler);
                route
            }};
        }
        Router::new()
            .route("/query", both!(query::query))
            .route("/hits", both!(hits::hits))
            .route("/facets", both!(facets::facets))
            .route("/stats_query", both!(stats::instant))
            .route("/stats_query_range", both!(stats::range))
            .route("/field_names", both!(values::field_names))
            .route("/field_values", both!(values::field_values))
            .route("/stream_field_names", both!(values::stream_field_names))
            .route("/stream_field_values", both!(values::stream_field_values))
            .route("/streams", both!(values::streams))
            .route("/stream_ids", both!(values::stream_ids))
            .route("/tail", both!(tail::tail))
            .route("/calls", both!(calls::get_service_graph))
            .route("/differences", both!(differences::compare_span_sets))
            .route("/matches", both!(matches::list_matched_values))
            .route("/findings", both!(findings::list_anomalies))
            .route("/marks", both!(findings::list_chart_annotations))
            .route("/errors", both!(findings::list_error_groups))
            .route("/trace_differences", both!(findings::compare_trace_sets))
            .route("/time_goes", both!(findings::get_time_breakdown))
            .route("/verdict", both!(verdict::compare_versions))
            .route("/traces", both!(traces::list_traces))
            .route("/query_time_range", both!(time_range::query_time_range))
            .route("/corrected_query", both!(corrected::corrected))
            .fallback(unknown_path)
            .layer(from_fn(headers::add_response_headers))
            .with_state(Arc::new(self))
    }
}

async fn unknown_path(uri: Uri) -> LogsqlApiError {
    let path = format!("{BASE}{}", uri.path());
    LogsqlApiError::bad_request(format!("unsupported path requested: {path:?}"))
}
