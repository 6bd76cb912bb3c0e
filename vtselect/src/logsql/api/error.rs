//! Failed calls, in the two forms that clients read.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common::contract::QueryError;

use super::super::exec::{ExecError, json};
use crate::query::{Failure, FailureForm};

/// How an endpoint tells of errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ErrorForm {
    /// The message and a line feed.
    Text,
    /// Prometheus' JSON; what is the client's fault has status 422.
    Prometheus,
}

/// Why a call failed.
pub(super) type ApiError = Failure<LogsqlForm>;

#[derive(Debug, Clone)]
pub(super) struct LogsqlForm;

impl FailureForm for LogsqlForm {
    /// Too many queries at once are 503 here, as clients of this API expect.
    fn status(error: &QueryError) -> Option<StatusCode> {
        matches!(error, QueryError::Overloaded(_)).then_some(StatusCode::SERVICE_UNAVAILABLE)
    }
}

/// That of [`ErrorForm::Prometheus`].
struct ChartForm;

impl FailureForm for ChartForm {
    const CONTENT_TYPE: &'static str = "application/json";

    fn body(failure: &Failure<Self>) -> Vec<u8> {
        let status = failure.status.as_u16();
        let mut body = format!("{{\"status\":\"error\",\"errorType\":\"{status}\",\"error\":");
        json::write_string(&mut body, &failure.message);
        body.push('}');
        body.into_bytes()
    }
}

impl ApiError {
    /// A query that could be read and not executed.
    pub(super) fn execution(query: &str, error: &ExecError) -> Self {
        let mut failure = match error {
            ExecError::Source(error) => Self::from(error.clone()),
            ExecError::Unsupported(_) | ExecError::Invalid(_) => Self::bad_request(""),
            ExecError::OverBudget { .. } => Self::new(StatusCode::UNPROCESSABLE_ENTITY, ""),
            ExecError::Cancelled => Self::from(QueryError::Cancelled),
        };
        failure.message = format!("cannot execute query [{query}]: {error}");
        failure
    }

    pub(super) fn respond(mut self, form: ErrorForm) -> Response {
        if form == ErrorForm::Text {
            return self.into_response();
        }
        if self.status == StatusCode::BAD_REQUEST {
            self.status = StatusCode::UNPROCESSABLE_ENTITY;
        }
        self.in_form::<ChartForm>().into_response()
    }
}
