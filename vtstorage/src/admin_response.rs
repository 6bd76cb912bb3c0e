//! Responses that all handlers of the admin API share.

use axum::Json;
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

/// Builds the response to an admin request that is not known to have been applied. If the outcome is unknown,
/// `check_hint` tells the operator how to check it.
pub(crate) fn not_applied_response(error: ProposeError, check_hint: &str) -> Response {
    let text = match error {
        ProposeError::Unknown(_) => format!("{error}. {check_hint}"),
        _ => error.to_string(),
    };
    error_response(StatusCode::SERVICE_UNAVAILABLE, text)
}
