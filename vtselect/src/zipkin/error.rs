//! Errors in Zipkin's format: a status code and a plain text message.

use crate::api_error::{ApiErrorFormat, QueryApiError};
use std::fmt::Display;

/// Error of the Zipkin API.
pub(super) type ZipkinApiError = QueryApiError<ZipkinErrorFormat>;

/// Formats errors as plain text, as Zipkin does.
#[derive(Debug)]
pub(super) struct ZipkinErrorFormat;

impl ApiErrorFormat for ZipkinErrorFormat {}

impl ZipkinApiError {
    pub(super) fn malformed(name: &str, reason: impl Display) -> Self {
        Self::bad_request(format!("malformed parameter {name}: {reason}"))
    }
}
