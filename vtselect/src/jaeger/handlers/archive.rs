//! `POST /api/archive/{traceID}`: always fails, because there is no archive storage.

use crate::jaeger::envelope::JaegerApiError;
use crate::jaeger::ids::parse_trace_id;
use axum::extract::Path;

pub(crate) async fn archive(Path(id): Path<String>) -> JaegerApiError {
    match parse_trace_id(&id) {
        Ok(_) => JaegerApiError::internal("archive storage is not configured"),
        Err(e) => JaegerApiError::bad_request(format!("cannot parse traceID: {e}")),
    }
}
