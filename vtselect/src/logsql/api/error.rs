//! Error responses of the LogsQL API, in the two formats that clients expect.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common_plan::contract::QueryError;

use crate::api_error::{ApiErrorFormat, QueryApiError};
use vtselect_logsql::exec::{ExecError, json};

pub(super) type LogsqlResponse = Result<Response, LogsqlApiError>;

/// The error type of the LogsQL API. Its body is the message and a line feed.
pub(super) type LogsqlApiError = QueryApiError<LogsqlTextFormat>;

#[derive(Debug, Clone)]
pub(super) struct LogsqlTextFormat;

impl ApiErrorFormat for LogsqlTextFormat {
    /// Overload is reported as 503, which clients of this API expect.
    fn status(error: &QueryError) -> Option<StatusCode> {
        matches!(error, QueryError::Overloaded(_)).then_some(StatusCode::SERVICE_UNAVAILABLE)
    }
}

struct LogsqlPrometheusFormat;

impl ApiErrorFormat for LogsqlPrometheusFormat {
    const CONTENT_TYPE: &'static str = "application/json";

    fn body(failure: &QueryApiError<Self>) -> Vec<u8> {
        let status = failure.status.as_u16();
        let mut body = format!("{{\"status\":\"error\",\"errorType\":\"{status}\",\"error\":");
        json::write_string(&mut body, &failure.message);
        body.push('}');
        body.into_bytes()
    }
}

impl LogsqlApiError {
    /// Creates the error for a query that was parsed but failed to execute.
    pub(super) fn execution_failed(query: &str, error: &ExecError) -> Self {
        let mut failure = match error {
            ExecError::Source(error) => Self::from(error.clone()),
            ExecError::Unsupported(_) | ExecError::Invalid(_) => Self::bad_request(""),
            ExecError::OverBudget { .. } => Self::new(StatusCode::UNPROCESSABLE_ENTITY, ""),
            ExecError::Cancelled => Self::from(QueryError::Cancelled),
        };
        failure.message = format!("cannot execute query [{query}]: {error}");
        failure
    }

    /// Reports the error as Prometheus JSON, in which client errors have status 422.
    pub(super) fn into_prometheus_response(mut self) -> Response {
        if self.status == StatusCode::BAD_REQUEST {
            self.status = StatusCode::UNPROCESSABLE_ENTITY;
        }
        self.into_format::<LogsqlPrometheusFormat>().into_response()
    }
}
