//! Error responses of the LogsQL API, in the two formats that clients expect.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common_plan::contract::QueryError;

use crate::api_error::{ApiErrorFormat, QueryApiError};
use vtselect_logsql::exec::{ExecError, json};

/// The format in which an endpoint reports errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogsqlErrorStyle {
    /// The message and a line feed.
    Text,
    /// Prometheus JSON. Client errors have status 422.
    Prometheus,
}

/// The error type of the LogsQL API.
pub(super) type LogsqlApiError = QueryApiError<LogsqlTextFormat>;

#[derive(Debug, Clone)]
pub(super) struct LogsqlTextFormat;

impl ApiErrorFormat for LogsqlTextFormat {
    /// Overload is reported as 503, which clients of this API expect.
    fn status(error: &QueryError) -> Option<StatusCode> {
        matches!(error, QueryError::Overloaded(_)).then_some(StatusCode::SERVICE_UNAVAILABLE)
    }
}

/// The body format for [`LogsqlErrorStyle::Prometheus`].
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

    pub(super) fn into_styled_response(mut self, style: LogsqlErrorStyle) -> Response {
        if style == LogsqlErrorStyle::Text {
            return self.into_response();
        }
        if self.status == StatusCode::BAD_REQUEST {
            self.status = StatusCode::UNPROCESSABLE_ENTITY;
        }
        self.into_format::<LogsqlPrometheusFormat>().into_response()
    }
}
