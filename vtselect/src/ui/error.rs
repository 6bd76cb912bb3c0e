//! The error format of the UI's API: an HTTP status and a plain-text message that says what to do.

use crate::api_error::{PlainTextFormat, QueryApiError};

/// The error of a failed request.
pub(super) type UiApiError = QueryApiError<PlainTextFormat>;
