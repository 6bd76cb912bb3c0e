//! The `spans` endpoint: individual spans of a trace with all their data, as OTLP/JSON.

use super::UiApi;
use super::error::UiApiError;
use super::request::{UiRequest, id_filter};
use axum::extract::State;
use axum::response::Response;
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::encode::{OtlpJsonStyle, group_by_origin};
use common_model::span::{Span, Trace};
use common_plan::contract::QueryError;
use common_plan::query::{ResultRowBatch, RowProjection, SpanField};
use std::sync::Arc;
use vtselect_runner::http::{ResponseWriter, write_resource_spans};
use vtselect_runner::span_size::spans_bytes;

/// Maximum number of spans per request.
const MAX_SPANS: usize = 1_000;

/// `GET /select/ui/spans?trace_id=…&span_id=…`; `span_id` may repeat. Unknown spans are omitted.
pub(super) async fn spans(State(api): State<Arc<UiApi>>, request: UiRequest) -> Result<Response, UiApiError> {
    let trace: Vec<TraceId> = request.ids("trace_id", 1)?;
    let span_ids: Vec<SpanId> = request.ids("span_id", MAX_SPANS)?;
    let filter = id_filter(SpanField::SpanId, &span_ids);
    let trace_id = trace.first().copied().unwrap_or_default();
    let write = move |out: &mut ResponseWriter, parts| write_spans(out, trace_id, parts);
    request
        .respond_with_rows(&api, &trace, filter, RowProjection::Spans, write)
        .await
}

fn write_spans(out: &mut ResponseWriter, trace_id: TraceId, parts: Vec<ResultRowBatch>) -> Result<(), QueryError> {
    let spans: Vec<Span> = Trace::new(trace_id, ResultRowBatch::into_spans(parts)).spans;
    out.hold(spans_bytes(&spans))?;
    out.append(b"{\"resourceSpans\":[")?;
    write_resource_spans(out, &group_by_origin(&spans), OtlpJsonStyle::Otlp)?;
    out.append(b"]}")
}
