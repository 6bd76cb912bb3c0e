//! Errors in Tempo's format: an HTTP status with a plain-text body, or a gRPC status.

use crate::api_error::{ApiErrorFormat, QueryApiError};
use axum::http::StatusCode;
use std::fmt::Display;
use vtselect_traceql::TraceQlParseError;
use vtselect_traceql::plan::TraceQlPlanError;

/// Maximum length of a query fragment quoted in an error, so that the rest of the message is not truncated.
const MAX_QUOTED_BYTES: usize = 200;

/// Wraps a query fragment in backticks, truncating it if it is too long.
pub(super) fn quote_fragment(fragment: impl Display) -> String {
    let fragment = fragment.to_string();
    let (prefix, rest) = fragment.split_at(fragment.floor_char_boundary(MAX_QUOTED_BYTES));
    format!("`{prefix}{}`", if rest.is_empty() { "" } else { "…" })
}

/// The error type of the Tempo API.
pub(super) type TempoApiError = QueryApiError<TempoErrorFormat>;

/// Writes the error message as the plain-text response body.
#[derive(Debug)]
pub(super) struct TempoErrorFormat;

impl ApiErrorFormat for TempoErrorFormat {
    /// Limits the size of messages, which may quote the query.
    const MAX_MESSAGE_BYTES: usize = 1_000;

    fn body(error: &TempoApiError) -> Vec<u8> {
        error.message.clone().into_bytes()
    }
}

impl From<TraceQlParseError> for TempoApiError {
    fn from(error: TraceQlParseError) -> Self {
        Self::bad_request(error.to_string())
    }
}

impl From<TraceQlPlanError> for TempoApiError {
    fn from(error: TraceQlPlanError) -> Self {
        let status = match error {
            TraceQlPlanError::Unsupported(_) => StatusCode::NOT_IMPLEMENTED,
            TraceQlPlanError::Invalid(_) => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.to_string())
    }
}
