//! Answers without an envelope, and failures as gRPC's gateway writes them: `{"error":{"httpCode":404,"message":"…"}}`.

use super::super::envelope::{ApiError, Written, json_response};
use crate::http::json;
use crate::query::{Failure, FailureForm};
use axum::response::Response;
use serde::Serialize;

/// A failed call.
pub(super) type Failed = Failure<GatewayForm>;

#[derive(Debug)]
pub(super) struct GatewayForm;

impl FailureForm for GatewayForm {
    fn body(failure: &Failed) -> Vec<u8> {
        let mut out = b"{\"error\":{\"httpCode\":".to_vec();
        json::unsigned(&mut out, u64::from(failure.status.as_u16()));
        out.extend_from_slice(b",\"message\":");
        json::string(&mut out, &failure.message);
        out.extend_from_slice(b"}}\n");
        out
    }
}

impl From<ApiError> for Failed {
    fn from(error: ApiError) -> Self {
        error.in_form()
    }
}

/// An answer of status 200; `partial` says that something could not be reached.
pub(super) fn success(body: &impl Serialize, partial: bool) -> Result<Response, Failed> {
    let body = serde_json::to_vec(body).map_err(|error| Failed::internal(error.to_string()))?;
    let body = vec![body.into()];
    Ok(json_response(Written { body, partial }))
}
