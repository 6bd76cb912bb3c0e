//! `POST /api/archive/{traceID}`: copies a trace to the archive.

use super::JaegerApiCall;
use crate::archive::{ArchiveApiError, ArchiveCaller};
use crate::jaeger::JaegerApi;
use crate::jaeger::envelope::JaegerApiError;
use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::response::Response;
use common_model::ids::TraceId;
use common_model::pasted::PastedId as _;
use std::sync::Arc;

/// Jaeger's response. Unlike in its other responses, `errors` is an empty list instead of `null`.
const SUCCESS: &[u8] = br#"{"data":[],"total":0,"limit":0,"offset":0,"errors":[]}"#;

pub(crate) async fn archive(
    State(api): State<Arc<JaegerApi>>,
    Path(id): Path<String>,
    call: JaegerApiCall,
    parts: Parts,
) -> Result<Response, JaegerApiError> {
    let id =
        TraceId::from_pasted(&id).map_err(|e| JaegerApiError::bad_request(format!("cannot parse traceID: {e}")))?;
    if api.archiver.archive().is_none() {
        return Err(JaegerApiError::internal("archive storage is not configured"));
    }
    let to_jaeger_error = |error: ArchiveApiError| -> JaegerApiError { error.into_format() };
    let caller = ArchiveCaller::from_parts(&parts).map_err(to_jaeger_error)?;
    api.archiver.add_whole(&caller, id).await.map_err(to_jaeger_error)?;
    call.respond_with_json(&api, false, |out| out.append(SUCCESS))
}
