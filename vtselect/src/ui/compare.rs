//! `compare`: a trace beside another one, or beside the usual ones.

use super::UiApi;
use super::call::{Call, json_response};
use super::error::ApiError;
use crate::findings::trace::{Compared, ComparedTrace, Comparison, DifferingValue, Step, StepSide};
use axum::extract::State;
use axum::response::Response;
use common::ids::TraceId;
use serde_json::{Value, json};
use std::sync::Arc;

/// `GET /select/ui/compare?a=…&b=…`, where `b` may be `usual`. If there is nothing to compare, `missing` names what is not there.
pub(super) async fn compare(State(api): State<Arc<UiApi>>, call: Call) -> Result<Response, ApiError> {
    let one = call.ids::<TraceId>("a", 1)?.pop().unwrap_or_default();
    let other = match call.params.get("b") {
        Some("usual") => None,
        _ => call.ids::<TraceId>("b", 1)?.pop(),
    };
    let session = call.begin(&api).await?;
    let compared = call.reader(&session).compare(one, other).await?;
    if matches!(compared, Compared::NotStored(_)) {
        session.partial().check_empty_result()?;
    }
    let written = session.work(move |_| {
        Ok::<_, ApiError>(match compared {
            Compared::Both(comparison) => write(&comparison),
            Compared::NotStored(id) => json!({"missing": if id == one { "a" } else { "b" }}).to_string(),
            Compared::NothingUsual => json!({"missing": "usual"}).to_string(),
        })
    });
    let body = written.await?.into_bytes();
    session.answered();
    Ok(json_response(body, session.is_partial()))
}

fn write(comparison: &Comparison) -> String {
    // One by one: as values, all steps of large traces would take many times the memory of their text.
    let steps: Vec<String> = comparison.steps.iter().map(|one| step(one).to_string()).collect();
    let head = json!({
        "a": trace(&comparison.one),
        "b": trace(&comparison.other),
        "others": comparison.others,
        "by_difference": comparison.by_difference,
        "values": Value::from_iter(comparison.values.iter().map(value)),
        "steps_with_values": comparison.steps_with_values,
    });
    let head = head.to_string();
    format!(
        r#"{},"steps":[{}]}}"#,
        head.strip_suffix('}').unwrap_or(&head),
        steps.join(",")
    )
}

fn trace(trace: &ComparedTrace) -> Value {
    json!({
        "trace_id": trace.id.to_string(),
        "start": trace.origin.0.to_string(),
        "service": trace.service,
        "name": trace.name,
        "duration": trace.duration,
        "spans": trace.spans,
    })
}

fn step(step: &Step) -> Value {
    json!({
        "service": step.service,
        "name": step.name,
        "wait": step.is_wait,
        "parent": step.parent,
        "a": side(&step.one),
        "b": side(&step.other),
    })
}

fn side(side: &StepSide) -> Value {
    json!({
        "calls": side.calls,
        "time": side.time,
        "own": side.self_time,
        "trace": side.example.map(|(trace, _)| trace.to_string()),
        "span": side.example.map(|(_, span)| span.to_string()),
    })
}

fn value(value: &DifferingValue) -> Value {
    json!({
        "step": value.step,
        "key": value.key,
        "of_resource": value.is_of_resource,
        "a": value.one,
        "b": value.other,
        "agreeing": value.agreeing,
        "traces": value.traces,
        "near": value.is_near_difference,
        "more_services": value.more_services,
    })
}
