//! The endpoint that compares two traces.

use super::traces::{TraceResponseFormat, encode_response_on_pool, fetch_trace};
use crate::tempo::TempoApi;
use crate::tempo::error::TempoApiError;
use crate::tempo::request::TempoCall;
use crate::tempo::trace::{TraceDiffWarning, diff_traces, summarize_diff};
use axum::extract::State;
use axum::response::Response;
use common_model::span::Trace;
use common_plan::contract::QueryCaveats;
use common_plan::schedule::reserve_memory;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Maximum size of the patch in a response that also has the summary. A larger patch is omitted.
const MAX_PATCH_BYTES: usize = 64 << 10;

#[derive(Deserialize, Debug)]
struct TraceDiffRequest {
    base: TraceDiffTarget,
    compare: TraceDiffTarget,
    #[serde(default)]
    format: TraceDiffFormat,
}

/// One of the two traces to compare. A time range in the request is only a hint, and is ignored.
#[derive(Deserialize, Debug)]
struct TraceDiffTarget {
    #[serde(rename = "traceId", alias = "traceID")]
    trace_id: String,
}

/// The response format: every change (`Patch`), a summary (`Outline`), or both.
#[derive(Deserialize, Clone, Copy, Debug, Default)]
enum TraceDiffFormat {
    #[default]
    #[serde(rename = "trace-patch-v0")]
    Patch,
    #[serde(rename = "trace-summary-v0-native")]
    Outline,
    #[serde(rename = "trace-summary-v0-composed")]
    Both,
}

/// `POST /api/v2/traces/diff`
pub(in crate::tempo) async fn diff(
    State(api): State<Arc<TempoApi>>,
    call: TempoCall,
    body: String,
) -> Result<Response, TempoApiError> {
    let request: TraceDiffRequest =
        serde_json::from_str(&body).map_err(|error| TempoApiError::bad_request(format!("body: {error}")))?;
    let (base, caveats) = fetch_target(&api, &call, "base", &request.base).await?;
    let (other, other_caveats) = fetch_target(&api, &call, "compare", &request.compare).await?;
    caveats.include(&other_caveats);
    let partial_cause = caveats.partial_cause();
    let format = request.format;
    let response = encode_response_on_pool(&api, &call, TraceResponseFormat::Json, move |out| {
        reserve_memory(
            copied_names_bytes(&base) + copied_names_bytes(&other),
            "comparing traces",
        )?;
        out.json(&diff_json(&base, &other, format, partial_cause))
    });
    Ok(vtselect_runner::http::mark_partial(
        response.await?,
        caveats.is_partial(),
    ))
}

async fn fetch_target(
    api: &TempoApi,
    call: &TempoCall,
    name: &str,
    target: &TraceDiffTarget,
) -> Result<(Trace, QueryCaveats), TempoApiError> {
    let (trace, caveats) = fetch_trace(api, call, &target.trace_id).await?;
    if trace.is_none() {
        caveats.check_not_found()?;
    }
    let trace =
        trace.ok_or_else(|| TempoApiError::not_found(format!("{name}: trace {} not found", target.trace_id)))?;
    Ok((trace, caveats))
}

/// Spans share their names and services, but a patch and its JSON value each have a copy per span.
fn copied_names_bytes(trace: &Trace) -> usize {
    let names = trace
        .spans
        .iter()
        .map(|span| span.service_name().len() + span.name.len());
    2 * names.sum::<usize>()
}

fn diff_json(base: &Trace, other: &Trace, format: TraceDiffFormat, partial_cause: Option<String>) -> Value {
    let mut patch = diff_traces(base, other);
    if let Some(message) = partial_cause {
        patch.warnings.push(TraceDiffWarning {
            code: "partial_trace",
            message,
        });
    }
    match format {
        TraceDiffFormat::Patch => json!(patch),
        TraceDiffFormat::Outline => summarize_diff(base, other, &patch),
        TraceDiffFormat::Both => {
            let summary = summarize_diff(base, other, &patch);
            let patch = json!(patch);
            let bytes = patch.to_string().len();
            let mut both = json!({"version": "trace-summary-v0-composed", "summary": summary});
            if bytes <= MAX_PATCH_BYTES {
                both["patch"] = patch
            } else {
                both["patchOmitted"] = json!({"bytes": bytes, "reason": "it is longer than 64 KiB"})
            }
            both
        }
    }
}
