//! `conversation` and `message`: traces of models and agents as what was said and done.

use super::UiApi;
use super::call::{Call, json_response};
use super::error::ApiError;
use crate::findings::trace::Detail;
use axum::extract::State;
use axum::response::Response;
use common::ids::{SpanId, TraceId};
use common::time::UnixNanos;
use serde_json::json;
use std::sync::Arc;

/// `GET /select/ui/conversation?trace_id=…&detail=…` for one trace, or `?id=…&until=…` for the traces of a conversation. Where there is
/// none, it has no turns.
pub(super) async fn conversation(State(api): State<Arc<UiApi>>, call: Call) -> Result<Response, ApiError> {
    let id = call.params.get("id");
    if id.is_some() == call.params.has("trace_id") {
        return Err(ApiError::bad_request("specify exactly one of id and trace_id"));
    }
    if id.is_none() && call.params.has("until") {
        return Err(ApiError::bad_request("until is only valid with id, not with trace_id"));
    }
    let until = call.params.get("until").map_or(Ok(u64::MAX), |given| {
        let wrong = |_| ApiError::bad_request(format!("until must be a number of nanoseconds, not {given:?}"));
        given.parse().map_err(wrong)
    })?;
    let detail = match call.params.get("detail") {
        None | Some("messages") => Detail::Messages,
        Some("calls") if id.is_none() => Detail::Calls,
        Some(other) => {
            let message = format!("detail must be messages, or calls for a single trace; got {other:?}");
            return Err(ApiError::bad_request(message));
        }
    };
    let session = call.begin(&api).await?;
    let reader = call.reader(&session);
    let transcript = match id {
        Some(id) => reader.conversation(id, UnixNanos(until)).await?,
        None => reader.transcript(&call.ids::<TraceId>("trace_id", 1)?, detail).await?,
    };
    let write = move |_: &_| serde_json::to_vec(&transcript).map_err(|error| ApiError::internal(error.to_string()));
    let body = session.work(write).await?;
    session.answered();
    Ok(json_response(body, session.is_partial()))
}

/// `GET /select/ui/message?trace_id=…&span_id=…&hash=…`: all of a text that `conversation` has cut.
pub(super) async fn message(State(api): State<Arc<UiApi>>, call: Call) -> Result<Response, ApiError> {
    let trace = call.ids::<TraceId>("trace_id", 1)?.pop().unwrap_or_default();
    let span = call.ids::<SpanId>("span_id", 1)?.pop().unwrap_or_default();
    let hash = call.ids::<String>("hash", 1)?.pop().unwrap_or_default();
    let session = call.begin(&api).await?;
    let text = call.reader(&session).whole_text(trace, span, &hash).await?;
    session.answered();
    if text.is_none() {
        session.partial().check_not_found()?;
    }
    let text = text.ok_or_else(|| ApiError::not_found("message not found"))?;
    let body = json!({"text": text}).to_string();
    Ok(json_response(body.into_bytes(), session.is_partial()))
}
