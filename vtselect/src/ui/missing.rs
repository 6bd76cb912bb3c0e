//! The `missing` endpoint: explains why a trace may not have been found.

use super::UiApi;
use super::error::UiApiError;
use super::request::UiRequest;
use axum::Json;
use axum::extract::State;
use common_model::ids::TraceId;
use serde::Serialize;
use std::sync::Arc;

#[derive(Serialize)]
pub(super) struct MissingTraceResponse {
    /// How downsampling may have removed the trace; `null` if it cannot be the reason
    thinning: Option<String>,
}

/// `GET /select/ui/missing?trace_id=`. The response depends only on the id, so it reveals nothing about any tenant's
/// spans.
pub(super) async fn missing(
    State(api): State<Arc<UiApi>>,
    request: UiRequest,
) -> Result<Json<MissingTraceResponse>, UiApiError> {
    let trace = request.ids::<TraceId>("trace_id", 1)?.pop().unwrap_or_default();
    let downsampling_reason = api.runner.explain_missing_trace(trace).await;
    Ok(Json(MissingTraceResponse {
        thinning: downsampling_reason,
    }))
}
