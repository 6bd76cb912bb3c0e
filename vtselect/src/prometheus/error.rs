//! Errors as Prometheus answers them.

use crate::http::json;
use crate::query::{Failure, FailureForm};
use axum::http::StatusCode;
use common::contract::QueryError;
use std::fmt::Display;
use tonic::Code;

/// A failed call.
pub(super) type ApiError = Failure<PrometheusForm>;

#[derive(Clone, PartialEq, Debug)]
pub(super) struct PrometheusForm;

impl FailureForm for PrometheusForm {
    const CONTENT_TYPE: &'static str = "application/json";

    /// Clients read no other status with a text.
    fn status(error: &QueryError) -> Option<StatusCode> {
        let passes = matches!(error, QueryError::Overloaded(_) | QueryError::Unavailable(_));
        passes.then_some(StatusCode::SERVICE_UNAVAILABLE)
    }

    fn body(failure: &ApiError) -> Vec<u8> {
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

impl ApiError {
    /// For a part of PromQL that spans cannot answer, or that nobody has written yet.
    pub(super) fn not_served(what: impl Display) -> Self {
        Self::bad_request(format!(
            "{what} is not supported for span metrics; see docs/query/span-metrics.md for what is supported"
        ))
    }
}
