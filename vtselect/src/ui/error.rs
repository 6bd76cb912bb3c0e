//! Errors as the page reads them: a status and a plain text that says what to do.

use crate::query::{Failure, PlainText};

/// A failed call.
pub(super) type ApiError = Failure<PlainText>;
