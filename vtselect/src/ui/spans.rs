//! The `spans` endpoint: individual spans of a trace with all their data, as OTLP/JSON.

use super::UiApi;
use super::error::UiApiError;
use super::request::{UiRequest, id_filter, render_json};
use crate::uploaded_file::{FileContents, read_upload};
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::encode::{OtlpJsonStyle, group_by_origin};
use common_model::span::{Span, Trace};
use common_plan::contract::QueryError;
use common_plan::query::{ResultRowBatch, RowProjection, SpanField};
use std::sync::Arc;
use vtselect_runner::http::{ResponseWriter, mark_partial, write_resource_spans};
use vtselect_runner::span_size::spans_bytes;

/// Maximum number of spans per request.
const MAX_SPANS: usize = 1_000;

/// `GET /select/ui/spans?trace_id=…&span_id=…`; `span_id` may repeat. Unknown spans are omitted.
pub(super) async fn spans(State(api): State<Arc<UiApi>>, request: UiRequest) -> Result<Response, UiApiError> {
    let trace: Vec<TraceId> = request.ids("trace_id", 1)?;
    let span_ids: Vec<SpanId> = request.ids("span_id", MAX_SPANS)?;
    let filter = id_filter(SpanField::SpanId, &span_ids);
    let trace_id = trace.first().copied().unwrap_or_default();
    let write = move |out: &mut ResponseWriter, parts| write_spans(out, trace_id, ResultRowBatch::into_spans(parts));
    request
        .respond_with_rows(&api, &trace, filter, RowProjection::Spans, write)
        .await
}

/// `POST /select/ui/spans?trace_id=…&span_id=…`, with a trace file as the body. The response is partial if a part of the
/// file cannot be read.
pub(super) async fn in_file(
    State(api): State<Arc<UiApi>>,
    request: UiRequest,
    body: Body,
) -> Result<Response, UiApiError> {
    let trace_id: TraceId = request.ids("trace_id", 1)?.pop().unwrap_or_default();
    let span_ids: Vec<SpanId> = request.ids("span_id", MAX_SPANS)?;
    let body = read_upload(body).await?;
    let session = request.begin_session(&api.runner).await?;
    let FileContents { mut spans, problem, .. } = FileContents::parse(body, &session).await?;
    let response = render_json(&session, move |out| {
        spans.retain(|span| span.trace_id == trace_id && span_ids.contains(&span.span_id));
        write_spans(out, trace_id, spans)
    });
    Ok(mark_partial(response.await?, problem.is_some()))
}

fn write_spans(out: &mut ResponseWriter, trace_id: TraceId, spans: Vec<Span>) -> Result<(), QueryError> {
    let spans: Vec<Span> = Trace::new(trace_id, spans).spans;
    out.hold(spans_bytes(&spans))?;
    out.append(b"{\"resourceSpans\":[")?;
    write_resource_spans(out, &group_by_origin(&spans), OtlpJsonStyle::Otlp)?;
    out.append(b"]}")
}
