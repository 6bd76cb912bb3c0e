//! The comparison of two traces.

use super::super::TempoApi;
use super::super::error::ApiError;
use super::super::request::Call;
use super::super::trace::{Warning, compare, outline};
use super::traces::{Form, found, written};
use axum::extract::State;
use axum::response::Response;
use common::contract::PartialMark;
use common::span::Trace;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// A list of all changes that is longer is left out of an answer that has the outline, too.
const MAX_PATCH: usize = 64 << 10;

#[derive(Deserialize, Debug)]
struct Question {
    base: Side,
    compare: Side,
    #[serde(default)]
    format: Format,
}

/// Times of the request are hints that nothing needs here.
#[derive(Deserialize, Debug)]
struct Side {
    #[serde(rename = "traceId", alias = "traceID")]
    trace_id: String,
}

#[derive(Deserialize, Clone, Copy, Debug, Default)]
enum Format {
    #[default]
    #[serde(rename = "trace-patch-v0")]
    Patch,
    #[serde(rename = "trace-summary-v0-native")]
    Outline,
    #[serde(rename = "trace-summary-v0-composed")]
    Both,
}

/// `POST /api/v2/traces/diff`
pub(in super::super) async fn diff(
    State(api): State<Arc<TempoApi>>,
    call: Call,
    body: String,
) -> Result<Response, ApiError> {
    let question: Question =
        serde_json::from_str(&body).map_err(|error| ApiError::bad_request(format!("body: {error}")))?;
    let (base, partial) = side(&api, &call, "base", &question.base).await?;
    let (other, partial_too) = side(&api, &call, "compare", &question.compare).await?;
    partial.include(&partial_too);
    let partial_cause = partial.cause();
    let format = question.format;
    let answer = written(&api, &call, Form::Json, move || {
        let answer = answer(&base, &other, format, partial_cause);
        Ok(answer.to_string().into_bytes())
    });
    Ok(crate::http::mark_partial(answer.await?, partial.is_set()))
}

async fn side(api: &TempoApi, call: &Call, name: &str, side: &Side) -> Result<(Trace, PartialMark), ApiError> {
    let (trace, partial) = found(api, call, &side.trace_id).await?;
    if trace.is_none() {
        partial.check_not_found()?;
    }
    let trace = trace.ok_or_else(|| ApiError::not_found(format!("{name}: trace {} not found", side.trace_id)))?;
    Ok((trace, partial))
}

fn answer(base: &Trace, other: &Trace, format: Format, partial_cause: Option<String>) -> Value {
    let mut patch = compare(base, other);
    if let Some(message) = partial_cause {
        patch.warnings.push(Warning {
            code: "partial_trace",
            message,
        });
    }
    match format {
        Format::Patch => json!(patch),
        Format::Outline => outline(base, other, &patch),
        Format::Both => {
            let (outline, patch) = (outline(base, other, &patch), json!(patch));
            let bytes = patch.to_string().len();
            let mut both = json!({"version": "trace-summary-v0-composed", "summary": outline});
            match bytes <= MAX_PATCH {
                true => both["patch"] = patch,
                false => both["patchOmitted"] = json!({"bytes": bytes, "reason": "it is longer than 64 KiB"}),
            }
            both
        }
    }
}
