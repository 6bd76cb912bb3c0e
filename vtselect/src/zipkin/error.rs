//! Errors as Zipkin answers them: a status and a plain text.

use crate::query::{Failure, FailureForm};
use std::fmt::Display;

/// A failed call.
pub(super) type ApiError = Failure<ZipkinForm>;

#[derive(Debug)]
pub(super) struct ZipkinForm;

impl FailureForm for ZipkinForm {}

impl ApiError {
    pub(super) fn malformed(name: &str, why: impl Display) -> Self {
        Self::bad_request(format!("malformed parameter {name}: {why}"))
    }
}
