//! Error responses in the format of Prometheus.

use crate::api_error::{ApiErrorFormat, QueryApiError};
use axum::http::StatusCode;
use common_plan::contract::QueryError;
use std::fmt::Display;
use tonic::Code;
use vtselect_runner::http::json;

/// The error of a Prometheus API request.
pub(super) type PromApiError = QueryApiError<PrometheusErrorFormat>;

#[derive(Clone, PartialEq, Debug)]
pub(super) struct PrometheusErrorFormat;

impl ApiErrorFormat for PrometheusErrorFormat {
    const CONTENT_TYPE: &'static str = "application/json";

    /// Maps transient errors to 503, since clients do not read the error message with any other status.
    fn status(error: &QueryError) -> Option<StatusCode> {
        let is_transient = matches!(error, QueryError::Overloaded(_) | QueryError::Unavailable(_));
        is_transient.then_some(StatusCode::SERVICE_UNAVAILABLE)
    }

    fn body(failure: &PromApiError) -> Vec<u8> {
        let kind = match failure.code {
            Code::InvalidArgument => "bad_data",
            Code::NotFound => "not_found",
            Code::DeadlineExceeded => "timeout",
            Code::Cancelled => "canceled",
            _ if failure.status == StatusCode::UNPROCESSABLE_ENTITY => "execution",
            _ if failure.status == StatusCode::SERVICE_UNAVAILABLE => "unavailable",
            _ => "internal",
        };
        let mut body = format!("{{\"status\":\"error\",\"errorType\":\"{kind}\",\"error\":").into_bytes();
        json::string(&mut body, &failure.message);
        body.push(b'}');
        body
    }
}

impl PromApiError {
    /// Creates the error for a PromQL feature that cannot be computed from spans or is not implemented.
    pub(super) fn unsupported(feature: impl Display) -> Self {
        Self::bad_request(format!(
            "{feature} is not supported for span metrics; see docs/query/span-metrics.md for what is supported"
        ))
    }
}
