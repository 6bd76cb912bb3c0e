//! The `unusual` and `usual` endpoints: compare a trace, or a single call, with the baseline of the preceding hour.

use super::UiApi;
use super::error::UiApiError;
use super::request::{UiRequest, json_response, render_json};
use axum::extract::State;
use axum::response::Response;
use common_model::ids::{SpanId, TraceId};
use common_model::time::UnixNanos;
use common_plan::query::derived;
use serde_json::{Value, json};
use std::sync::Arc;
use vtselect_findings::trace::{AnalyzedTrace, QueueCounterpart, QueueWait, TraceCause, TraceCauseReason};

/// `GET /select/ui/unusual?trace_id=…`: the spans that are to blame, and all queue waits.
pub(super) async fn trace_anomalies(State(api): State<Arc<UiApi>>, request: UiRequest) -> Result<Response, UiApiError> {
    let ids: Vec<TraceId> = request.ids("trace_id", 1)?;
    let session = request.begin_session(&api.runner).await?;
    session.open_traces(&ids);
    let reader = request.reader(&session);
    let trace = reader.detailed_trace(ids.first().copied().unwrap_or_default()).await?;
    if trace.is_none() {
        session.caveats().check_not_found()?;
    }
    let trace = trace.ok_or_else(|| UiApiError::not_found("trace not found"))?;
    let diagnosis = reader.diagnose(trace).await?;
    let locations = reader.locate_causes(&diagnosis).await?;
    let causes = diagnosis.causes.iter().zip(locations).map(|(cause, location)| {
        let mut json = cause_json(&diagnosis.trace, cause);
        json["host"] = json!(location.host);
        json["silent_peer"] = json!(location.silent_peer);
        json
    });
    let body = json!({
        "causes": Value::from_iter(causes),
        "waits": Value::from_iter(diagnosis.waits.iter().map(|wait| wait_json(&diagnosis.trace, wait))),
        "known_operations": diagnosis.medians.len(),
    });
    render_json(&session, move |out| out.json(&body)).await
}

/// `GET /select/ui/usual?service=…&name=…&duration=…&before=…`, the last two in nanoseconds: how a call's duration
/// ranks among the calls of its operation. `null` if there are too few of them. With the `trace_id` and `span_id` of
/// the call, only calls with its derived operation count.
pub(super) async fn duration_rank(State(api): State<Arc<UiApi>>, request: UiRequest) -> Result<Response, UiApiError> {
    let text = |name| Arc::<str>::from(request.params.get(name).unwrap_or_default());
    let nanos = |name| {
        let value = request.params.get(name).unwrap_or_default();
        let invalid = |_| UiApiError::bad_request(format!("{name} must be a number of nanoseconds, not {value:?}"));
        value.parse::<u64>().map_err(invalid)
    };
    let service = text("service");
    let name = text("name");
    let duration = nanos("duration")?;
    let before = UnixNanos(nanos("before")?);
    let session = request.begin_session(&api.runner).await?;
    let reader = request.reader(&session);
    let mut operation = None;
    if request.params.get("span_id").is_some() {
        let traces: Vec<TraceId> = request.ids("trace_id", 1)?;
        let span_ids: Vec<SpanId> = request.ids("span_id", 1)?;
        let trace = traces.first().copied().unwrap_or_default();
        session.open_traces(&traces);
        let spans = reader.spans_by_id(trace, &span_ids).await?;
        let span = spans
            .iter()
            .find(|span| span.name == name && *span.service_name() == *service);
        operation = span.map(|span| derived::operation(span));
    }
    let rank = reader
        .duration_rank((&service, &name), operation.as_deref(), duration, before)
        .await?;
    let body = rank.map_or(
        Value::Null,
        |rank| json!({"calls": rank.calls, "faster": rank.faster, "slower": rank.slower, "median": rank.median}),
    );
    session.mark_completed();
    Ok(json_response(body.to_string().into_bytes(), session.is_partial()))
}

/// Identifies a span by its id, because its index changes while a trace is still arriving, and by its kind, because the
/// client and server spans of a call may share an id.
fn span_json(trace: &AnalyzedTrace, span: usize) -> Value {
    let span = &trace.outline.spans[span];
    json!({"id": span.id.to_string(), "kind": span.kind.0})
}

pub(super) fn wait_json(trace: &AnalyzedTrace, wait: &QueueWait) -> Value {
    let other = match wait.other_end {
        QueueCounterpart::Parent => Value::Null,
        QueueCounterpart::Producer(trace, span) | QueueCounterpart::Consumer(trace, span) => {
            json!({"trace_id": trace.to_string(), "span_id": span.to_string()})
        }
    };
    json!({
        "span": span_json(trace, wait.span),
        "waited": wait.waited,
        "usual": wait.baseline,
        "service": wait.consumer.0,
        "name": wait.consumer.1,
        "sent": matches!(wait.other_end, QueueCounterpart::Consumer(..)),
        "other": other,
    })
}

pub(super) fn cause_json(trace: &AnalyzedTrace, cause: &TraceCause) -> Value {
    let (reason, baseline) = match &cause.reason {
        TraceCauseReason::Slow { baseline } => ("slow", json!(baseline)),
        TraceCauseReason::Repeated {
            baseline,
            matches_baseline,
            ..
        } if *matches_baseline => ("repeated as usual", json!(baseline)),
        TraceCauseReason::Repeated { baseline, .. } => ("repeated", json!(baseline)),
        TraceCauseReason::Waited(wait) => ("waited", json!(wait.baseline)),
        TraceCauseReason::Failed => ("failed", Value::Null),
    };
    let error = trace.outline.error(cause.span).filter(|_| cause.is_first_failure);
    json!({
        "span": span_json(trace, cause.span),
        "reason": reason,
        "usual": baseline,
        "failed": cause.is_first_failure,
        "error": error.and_then(|error| error.text.as_deref()),
        "operation": trace.outline.specific_operation(cause.span),
    })
}
