//! Errors as Tempo answers them: a status and a plain text, or a status of gRPC.

use super::plan::PlanError;
use super::traceql::ParseError;
use crate::query::{Failure, FailureForm};
use axum::http::StatusCode;
use std::fmt::Display;

/// Parts of a query are quoted up to this length, so that what follows them is not cut.
const QUOTED_BYTES: usize = 200;

/// A part of a query, or how it begins.
pub(super) fn quoted(part: impl Display) -> String {
    let part = part.to_string();
    let (shown, rest) = part.split_at(part.floor_char_boundary(QUOTED_BYTES));
    format!("`{shown}{}`", if rest.is_empty() { "" } else { "…" })
}

/// A failed call.
pub(super) type ApiError = Failure<TempoForm>;

#[derive(Debug)]
pub(super) struct TempoForm;

impl FailureForm for TempoForm {
    /// Messages may quote a query.
    const MAX_BYTES: usize = 1_000;

    fn body(failure: &ApiError) -> Vec<u8> {
        failure.message.clone().into_bytes()
    }
}

impl From<ParseError> for ApiError {
    fn from(error: ParseError) -> Self {
        Self::bad_request(error.to_string())
    }
}

impl From<PlanError> for ApiError {
    fn from(error: PlanError) -> Self {
        let status = match error {
            PlanError::NotServed(_) => StatusCode::NOT_IMPLEMENTED,
            PlanError::Invalid(_) => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.to_string())
    }
}
