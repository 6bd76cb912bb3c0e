//! Responses that all handlers of the admin API share.

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common_server::api::admin::{AdminEffectResponse, AdminErrorResponse};
use serde::Serialize;
use vtstorage_raft::ProposeError;

/// Responds with `body`, with the keys of all objects in alphabetical order. `vtctl` prints the fields that it does not
/// know in the order of the response, so that order must not depend on how the types declare them.
pub(crate) fn json_response(status: StatusCode, body: impl Serialize) -> Response {
    match serde_json::to_value(body) {
        Ok(sorted) => (status, Json(sorted)).into_response(),
        Err(error) => error_response(StatusCode::INTERNAL_SERVER_ERROR, error),
    }
}

pub(crate) fn error_response(status: StatusCode, message: impl ToString) -> Response {
    let error = message.to_string();
    (status, Json(AdminErrorResponse { error })).into_response()
}

/// Responds with the description of what a request did, or would do.
pub(crate) fn effect_response(effect: String) -> Response {
    json_response(StatusCode::OK, AdminEffectResponse { effect })
}

pub(crate) type AdminResult<T = Response> = Result<T, AdminError>;

/// The status and message with which an admin request fails.
pub(crate) struct AdminError(pub(crate) StatusCode, pub(crate) String);

impl AdminError {
    pub(crate) fn bad_request(message: impl ToString) -> Self {
        Self(StatusCode::BAD_REQUEST, message.to_string())
    }

    pub(crate) fn conflict(message: impl ToString) -> Self {
        Self(StatusCode::CONFLICT, message.to_string())
    }

    pub(crate) fn unavailable(message: impl ToString) -> Self {
        Self(StatusCode::SERVICE_UNAVAILABLE, message.to_string())
    }

    /// For a request that is not known to have been applied. If the outcome is unknown, `check_hint` tells the operator
    /// how to check it.
    pub(crate) fn not_applied(error: ProposeError, check_hint: &str) -> Self {
        match error {
            ProposeError::Unknown(_) => Self::unavailable(format!("{error}. {check_hint}")),
            _ => Self::unavailable(error),
        }
    }
}

impl From<JsonRejection> for AdminError {
    fn from(rejection: JsonRejection) -> Self {
        Self::bad_request(rejection.body_text())
    }
}

impl IntoResponse for AdminError {
    fn into_response(self) -> Response {
        error_response(self.0, self.1)
    }
}
