//! `missing`: what can be said of a trace that was not found.

use super::UiApi;
use super::call::Call;
use super::error::ApiError;
use axum::Json;
use axum::extract::State;
use common::ids::TraceId;
use serde::Serialize;
use std::sync::Arc;

#[derive(Serialize)]
pub(super) struct Missing {
    /// `null` where thinning cannot be why
    thinning: Option<String>,
}

/// `GET /select/ui/missing?trace_id=`. It goes by the id alone, and so says nothing of any tenant's spans.
pub(super) async fn missing(State(api): State<Arc<UiApi>>, call: Call) -> Result<Json<Missing>, ApiError> {
    let trace = call.ids::<TraceId>("trace_id", 1)?.pop().unwrap_or_default();
    let thinning = api.runner.why_missing(trace).await;
    Ok(Json(Missing { thinning }))
}
