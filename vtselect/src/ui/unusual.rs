//! `unusual` and `usual`: a trace, and one call, against the hour before.

use super::UiApi;
use super::call::{Call, json_response};
use super::error::ApiError;
use crate::findings::trace::{Cause, Explained, OtherEnd, Reason, Wait};
use axum::extract::State;
use axum::response::Response;
use common::ids::TraceId;
use common::time::UnixNanos;
use serde_json::{Value, json};
use std::sync::Arc;

/// `GET /select/ui/unusual?trace_id=…`: what is to blame, and all waits in queues.
pub(super) async fn unusual(State(api): State<Arc<UiApi>>, call: Call) -> Result<Response, ApiError> {
    let ids: Vec<TraceId> = call.ids("trace_id", 1)?;
    let session = call.begin(&api).await?;
    let reader = call.reader(&session);
    let trace = reader.explained(&ids, Vec::new()).await?.pop();
    if trace.is_none() {
        session.partial().check_not_found()?;
    }
    let trace = trace.ok_or_else(|| ApiError::not_found("trace not found"))?;
    let judged = reader.judge(trace).await?;
    let answer = json!({
        "causes": Value::from_iter(judged.causes.iter().map(|cause| cause_json(&judged.trace, cause))),
        "waits": Value::from_iter(judged.waits.iter().map(|wait| wait_json(&judged.trace, wait))),
        "known_operations": judged.medians.len(),
    });
    session.answered();
    Ok(json_response(answer.to_string().into_bytes(), session.is_partial()))
}

/// `GET /select/ui/usual?service=…&name=…&duration=…&before=…`, both in nanoseconds: where a call stands among those of its
/// operation. `null` where they are too few.
pub(super) async fn usual(State(api): State<Arc<UiApi>>, call: Call) -> Result<Response, ApiError> {
    let text = |name| Arc::from(call.params.get(name).unwrap_or_default());
    let nanos = |name| {
        let given = call.params.get(name).unwrap_or_default();
        let wrong = |_| ApiError::bad_request(format!("{name} must be a number of nanoseconds, not {given:?}"));
        given.parse::<u64>().map_err(wrong)
    };
    let (service, name) = (text("service"), text("name"));
    let (duration, before) = (nanos("duration")?, UnixNanos(nanos("before")?));
    let session = call.begin(&api).await?;
    let standing = call
        .reader(&session)
        .standing((&service, &name), duration, before)
        .await?;
    let answer = standing.map_or(
        Value::Null,
        |of| json!({"calls": of.calls, "faster": of.faster, "slower": of.slower, "median": of.median}),
    );
    session.answered();
    Ok(json_response(answer.to_string().into_bytes(), session.is_partial()))
}

/// A span by its id, as its place changes while a trace arrives, and by its kind, as both ends of a call may have the same id.
fn span_json(trace: &Explained, span: usize) -> Value {
    let span = &trace.outline.spans[span];
    json!({"id": span.id.to_string(), "kind": span.kind.0})
}

pub(super) fn wait_json(trace: &Explained, wait: &Wait) -> Value {
    let other = match wait.other_end {
        OtherEnd::Parent => Value::Null,
        OtherEnd::Producer(trace, span) | OtherEnd::Consumer(trace, span) => {
            json!({"trace_id": trace.to_string(), "span_id": span.to_string()})
        }
    };
    json!({
        "span": span_json(trace, wait.span),
        "waited": wait.waited,
        "usual": wait.usual,
        "service": wait.consumer.0,
        "name": wait.consumer.1,
        "sent": matches!(wait.other_end, OtherEnd::Consumer(..)),
        "other": other,
    })
}

pub(super) fn cause_json(trace: &Explained, cause: &Cause) -> Value {
    let (reason, usual) = match &cause.reason {
        Reason::Slow { usual } => ("slow", json!(usual)),
        Reason::Repeated { usual, is_as_usual, .. } if *is_as_usual => ("repeated as usual", json!(usual)),
        Reason::Repeated { usual, .. } => ("repeated", json!(usual)),
        Reason::Waited(wait) => ("waited", json!(wait.usual)),
        Reason::Failed => ("failed", Value::Null),
    };
    json!({"span": span_json(trace, cause.span), "reason": reason, "usual": usual, "failed": cause.is_first_failure})
}
