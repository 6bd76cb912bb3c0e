//! The `compare` endpoint: compares a trace with another trace or with baseline traces.

use super::UiApi;
use super::error::UiApiError;
use super::request::{UiRequest, render_json};
use axum::extract::State;
use axum::response::Response;
use common_model::ids::TraceId;
use common_plan::contract::QueryError;
use serde_json::{Value, json};
use std::sync::Arc;
use vtselect_findings::trace::{
    ComparedTrace, ComparisonOutcome, ComparisonStep, DifferingValue, StepStats, TraceComparison,
};
use vtselect_runner::http::ResponseWriter;

/// `GET /select/ui/compare?a=…&b=…`, where `b` may be `usual` for the baseline. If there is nothing to compare,
/// `missing` in the response names the absent side.
pub(super) async fn compare(State(api): State<Arc<UiApi>>, request: UiRequest) -> Result<Response, UiApiError> {
    let subject = request.ids::<TraceId>("a", 1)?.pop().unwrap_or_default();
    let other = match request.params.get("b") {
        Some("usual") => None,
        _ => request.ids::<TraceId>("b", 1)?.pop(),
    };
    let session = request.begin_session(&api.runner).await?;
    session.open_traces(&[subject, other.unwrap_or(subject)]);
    let outcome = request.reader(&session).compare(subject, other).await?;
    if matches!(outcome, ComparisonOutcome::NotStored(_)) {
        session.caveats().check_empty_result()?;
    }
    let response = render_json(&session, move |out| match outcome {
        ComparisonOutcome::Compared(comparison) => write_comparison(out, &comparison),
        ComparisonOutcome::NotStored(id) => out.json(&json!({"missing": if id == subject { "a" } else { "b" }})),
        ComparisonOutcome::NoBaseline => out.json(&json!({"missing": "usual"})),
    });
    response.await
}

fn write_comparison(out: &mut ResponseWriter, comparison: &TraceComparison) -> Result<(), QueryError> {
    let head = json!({
        "a": trace_json(&comparison.subject),
        "b": trace_json(&comparison.other),
        "others": comparison.other_count,
        "by_difference": comparison.by_difference,
        "values": Value::from_iter(comparison.values.iter().map(value_json)),
        "steps_with_values": comparison.steps_with_values,
    });
    let head = head.to_string();
    out.append(head.strip_suffix('}').unwrap_or(&head).as_bytes())?;
    // Serialize the steps one by one. For large traces, a JSON value tree of all steps would take many times the memory
    // of its text.
    out.append(b",\"steps\":")?;
    out.array(&comparison.steps, |out, step| out.json(&step_json(step)))?;
    out.append(b"}")
}

fn trace_json(trace: &ComparedTrace) -> Value {
    json!({
        "trace_id": trace.id.to_string(),
        "start": trace.origin.0.to_string(),
        "service": trace.service,
        "name": trace.name,
        "duration": trace.duration,
        "spans": trace.spans,
    })
}

fn step_json(step: &ComparisonStep) -> Value {
    json!({
        "service": step.service,
        "name": step.name,
        "wait": step.is_wait,
        "parent": step.parent,
        "a": side_json(&step.subject),
        "b": side_json(&step.other),
    })
}

fn side_json(side: &StepStats) -> Value {
    json!({
        "calls": side.calls,
        "time": side.time,
        "own": side.self_time,
        "trace": side.example.map(|(trace, _)| trace.to_string()),
        "span": side.example.map(|(_, span)| span.to_string()),
        "failed": side.failed,
        "failed_trace": side.failed_example.map(|(trace, _)| trace.to_string()),
        "failed_span": side.failed_example.map(|(_, span)| span.to_string()),
    })
}

fn value_json(value: &DifferingValue) -> Value {
    json!({
        "step": value.step,
        "key": value.key,
        "of_resource": value.is_resource_attribute,
        "a": value.subject,
        "b": value.other,
        "agreeing": value.agreeing,
        "traces": value.traces,
        "near": value.is_near_difference,
        "more_services": value.more_services,
    })
}
