//! `spans`: single spans of a trace with all that they have, as OTLP/JSON.

use super::UiApi;
use super::call::{Call, one_of};
use super::error::ApiError;
use axum::extract::State;
use axum::response::Response;
use common::ids::{SpanId, TraceId};
use common::otlp::encode::{JsonForm, by_origin, protobuf, resource_spans_json};
use common::query::{Projection, RowPart, SpanField};
use common::span::{Span, Trace};
use std::sync::Arc;

/// The most spans in one request.
const MAX_SPANS: usize = 1_000;

/// `GET /select/ui/spans?trace_id=…&span_id=…`; the second may repeat. Unknown ones are left out.
pub(super) async fn spans(State(api): State<Arc<UiApi>>, call: Call) -> Result<Response, ApiError> {
    let trace: Vec<TraceId> = call.ids("trace_id", 1)?;
    let wanted: Vec<SpanId> = call.ids("span_id", MAX_SPANS)?;
    let filter = one_of(SpanField::SpanId, &wanted);
    let trace_id = trace.first().copied().unwrap_or_default();
    let write = move |parts, _| write(trace_id, parts);
    call.rows(&api, &trace, filter, Projection::Spans, write).await
}

fn write(trace_id: TraceId, parts: Vec<RowPart>) -> Result<Vec<u8>, ApiError> {
    let spans = parts.into_iter().flat_map(|part| match part {
        RowPart::Spans(spans) => spans,
        RowPart::Columns(_) => Vec::new(),
    });
    let spans: Vec<Span> = Trace::new(trace_id, spans.collect()).spans;
    let list = resource_spans_json(&protobuf(by_origin(&spans)), JsonForm::Otlp);
    let list = list.map_err(|error| ApiError::internal(error.to_string()))?;
    Ok(format!("{{\"resourceSpans\":{list}}}").into_bytes())
}
