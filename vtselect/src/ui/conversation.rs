//! The `conversation` and `message` endpoints: LLM and agent traces as a transcript.

use super::UiApi;
use super::error::UiApiError;
use super::request::{UiRequest, render_json};
use axum::extract::State;
use axum::response::Response;
use common_model::ids::{SpanId, TraceId};
use common_model::time::UnixNanos;
use serde_json::json;
use std::sync::Arc;
use vtselect_findings::trace::TranscriptDetail;

/// `GET /select/ui/conversation?trace_id=…&detail=…` for one trace, or `?id=…&until=…` for the traces of a
/// conversation. If nothing is found, the response has no turns.
pub(super) async fn conversation(State(api): State<Arc<UiApi>>, request: UiRequest) -> Result<Response, UiApiError> {
    let id = request.params.get("id");
    if id.is_some() == request.params.has("trace_id") {
        return Err(UiApiError::bad_request("specify exactly one of id and trace_id"));
    }
    if id.is_none() && request.params.has("until") {
        return Err(UiApiError::bad_request(
            "until is only valid with id, not with trace_id",
        ));
    }
    let until = request.params.get("until").map_or(Ok(u64::MAX), |value| {
        let invalid = |_| UiApiError::bad_request(format!("until must be a number of nanoseconds, not {value:?}"));
        value.parse().map_err(invalid)
    })?;
    let detail = match request.params.get("detail") {
        None | Some("messages") => TranscriptDetail::Messages,
        Some("calls") if id.is_none() => TranscriptDetail::Calls,
        Some(other) => {
            let message = format!("detail must be messages, or calls for a single trace; got {other:?}");
            return Err(UiApiError::bad_request(message));
        }
    };
    let session = request.begin_session(&api.runner).await?;
    let reader = request.reader(&session);
    let transcript = match id {
        Some(id) => reader.conversation(id, UnixNanos(until)).await?,
        None => {
            let ids: Vec<TraceId> = request.ids("trace_id", 1)?;
            session.open_traces(&ids);
            reader.transcript(&ids, detail).await?
        }
    };
    render_json(&session, move |out| out.json(&transcript)).await
}

/// `GET /select/ui/message?trace_id=…&span_id=…&hash=…`: the full version of a text that `conversation` truncated.
pub(super) async fn message(State(api): State<Arc<UiApi>>, request: UiRequest) -> Result<Response, UiApiError> {
    let trace = request.ids::<TraceId>("trace_id", 1)?.pop().unwrap_or_default();
    let span = request.ids::<SpanId>("span_id", 1)?.pop().unwrap_or_default();
    let hash = request.params.get("hash");
    let hash = hash.ok_or_else(|| UiApiError::bad_request("hash is missing"))?;
    let session = request.begin_session(&api.runner).await?;
    session.open_traces(&[trace]);
    let text = request.reader(&session).full_text(trace, span, hash).await?;
    session.mark_completed();
    if text.is_none() {
        session.caveats().check_not_found()?;
    }
    let text = text.ok_or_else(|| UiApiError::not_found("message not found"))?;
    let body = json!({"text": text});
    render_json(&session, move |out| out.json(&body)).await
}
