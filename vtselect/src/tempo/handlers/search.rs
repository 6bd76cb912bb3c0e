//! The trace search endpoint.

use crate::tempo::TempoApi;
use crate::tempo::encoding;
use crate::tempo::error::TempoApiError;
use crate::tempo::request::TempoFormCall;
use crate::tempo::search_execution::{MAX_INLINE_TRACES, RunningTempoSearch, SearchDelivery};
use axum::extract::State;
use axum::response::Response;
use std::sync::Arc;

/// `GET /api/search?q=` with TraceQL, or `?tags=`.
pub(in crate::tempo) async fn search(
    State(api): State<Arc<TempoApi>>,
    TempoFormCall(call): TempoFormCall,
) -> Result<Response, TempoApiError> {
    let mut search = RunningTempoSearch::begin(&api, &call, SearchDelivery::Single).await?;
    let response = search.next().await?.unwrap_or_default();
    let session = search.into_session();
    let is_protobuf = call.wants_protobuf;
    let context = session.context().clone();
    let is_large = response.traces.len() > MAX_INLINE_TRACES;
    let write = move || encoding::encode_message(&response, is_protobuf, &context);
    let body = if is_large {
        session.run_on_pool(write).await?
    } else {
        write()?
    };
    Ok(encoding::finish_response(session, is_protobuf, body))
}
