//! Errors in Zipkin's format: a status code and a plain text message.

use crate::api_error::{PlainTextFormat, QueryApiError};
use std::fmt::Display;

/// Error of the Zipkin API.
pub(super) type ZipkinApiError = QueryApiError<PlainTextFormat>;

impl ZipkinApiError {
    pub(super) fn malformed(name: &str, reason: impl Display) -> Self {
        Self::bad_request(format!("malformed parameter {name}: {reason}"))
    }
}
