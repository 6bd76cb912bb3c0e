//! The `find` endpoint: the spans of one trace that match a LogsQL filter. Unlike a query, it also covers an archived
//! trace and an uploaded file.

use super::UiApi;
use super::error::UiApiError;
use super::request::{UiRequest, render_json};
use crate::form::MAX_FORM_BYTES;
use crate::uploaded_file::{FileContents, read_upload};
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use common_model::ids::TraceId;
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::eval::{self, CompiledFilter};
use common_plan::query::{Column, ResultRowBatch, RowProjection, SpanField, SpanFilter};
use common_plan::schedule::maybe_yield;
use serde::Serialize;
use std::sync::Arc;
use vtselect_logsql::plan::split_filter;
use vtselect_logsql::{ParseContext, parse_user_query};
use vtselect_runner::http::{ResponseWriter, mark_partial};
use vtselect_runner::span_size::spans_bytes;

/// The client and server spans of a call may share an id, so the kind is included.
#[derive(Serialize)]
struct MatchingSpan {
    id: String,
    kind: i32,
}

/// `GET` or `POST /select/ui/find?trace_id=…&query=…`. Searches the trace file in the body, or else the stored trace. A
/// span may be listed twice.
pub(super) async fn find(
    State(api): State<Arc<UiApi>>,
    request: UiRequest,
    body: Body,
) -> Result<Response, UiApiError> {
    let body = read_upload(body).await?;
    let (query, file) = match request.params.get("query") {
        Some(query) => (query.to_owned(), body),
        None => split_off_query(&body)?,
    };
    let filter = parse_filter(&query)?;
    if file.is_empty() {
        in_stored_trace(&api, &request, filter).await
    } else {
        in_file(&api, &request, filter, file).await
    }
}

/// A query that is too long for a URL is the first line of the body, as a JSON string. Returns it and the other lines.
fn split_off_query(body: &Bytes) -> Result<(String, Bytes), UiApiError> {
    let line = body.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
    if line.len() > MAX_FORM_BYTES {
        let message = format!("the query is longer than {MAX_FORM_BYTES} bytes");
        return Err(UiApiError::bad_request(message));
    }
    let query: String = serde_json::from_slice(line).map_err(|_| UiApiError::bad_request("query is missing"))?;
    Ok((query, body.slice(line.len()..)))
}

async fn in_stored_trace(api: &UiApi, request: &UiRequest, filter: SpanFilter) -> Result<Response, UiApiError> {
    let trace: Vec<TraceId> = request.ids("trace_id", 1)?;
    let projection = RowProjection::Columns(vec![Column::Field(SpanField::SpanId), Column::Field(SpanField::Kind)]);
    let write = |out: &mut ResponseWriter, parts: Vec<ResultRowBatch>| write_matches(out, spans_of_rows(&parts));
    request.respond_with_rows(api, &trace, filter, projection, write).await
}

/// `trace_id` selects one of the file's traces. The response is partial if a part of the file cannot be read.
async fn in_file(api: &UiApi, request: &UiRequest, filter: SpanFilter, file: Bytes) -> Result<Response, UiApiError> {
    let trace: Option<TraceId> = match request.params.get("trace_id") {
        Some(_) => request.ids("trace_id", 1)?.pop(),
        None => None,
    };
    let session = request.begin_session(&api.runner).await?;
    let FileContents { mut spans, problem, .. } = FileContents::parse(file, &session).await?;
    let response = render_json(&session, move |out| {
        spans.retain(|span| trace.is_none_or(|trace| span.trace_id == trace));
        out.hold(spans_bytes(&spans))?;
        write_matches(out, matching_spans(&spans, &filter.compile()?)?)
    });
    Ok(mark_partial(response.await?, problem.is_some()))
}

/// Translates `text` to the condition that storage evaluates for the same filter in a LogsQL query.
fn parse_filter(text: &str) -> Result<SpanFilter, UiApiError> {
    let context = ParseContext::at(UnixNanos::now().0.cast_signed());
    let mut query = parse_user_query(text, &context).map_err(|error| UiApiError::bad_request(error.to_string()))?;
    query
        .adapt_to_spans()
        .map_err(|error| UiApiError::bad_request(error.to_string()))?;
    if !query.pipes.is_empty() || !query.options.is_empty() {
        return Err(UiApiError::bad_request(
            "a search within a trace takes a filter without pipes and options",
        ));
    }
    let split = split_filter(&query.filter);
    if let Some(rest) = split.residual {
        let message = format!("a search within a trace compares fields with values, and does not support `{rest}`");
        return Err(UiApiError::bad_request(message));
    }
    if split.range == TimeRange::ALL {
        return Ok(split.pushed);
    }
    let in_range = SpanFilter::between(SpanField::Start, split.range.start.0, split.range.end.0);
    Ok(split.pushed.and(in_range))
}

fn matching_spans(spans: &[Span], filter: &CompiledFilter) -> Result<Vec<MatchingSpan>, QueryError> {
    let mut found = Vec::new();
    for span in spans {
        maybe_yield()?;
        if eval::matches(filter, span) {
            found.push(MatchingSpan {
                id: span.span_id.to_string(),
                kind: span.kind.0,
            });
        }
    }
    Ok(found)
}

/// Reads rows whose columns are the span id and the kind.
fn spans_of_rows(parts: &[ResultRowBatch]) -> impl Iterator<Item = MatchingSpan> {
    let batches = parts.iter().filter_map(|part| match part {
        ResultRowBatch::Columns(rows) => Some(rows),
        ResultRowBatch::Spans(_) => None,
    });
    batches.flat_map(|rows| {
        (0..rows.len).map(move |row| {
            let text = |column: usize| {
                let value = rows.columns.get(column).and_then(|values| values.get(row));
                value.map(|value| value.to_text()).unwrap_or_default()
            };
            MatchingSpan {
                id: text(0),
                kind: text(1).parse().unwrap_or_default(),
            }
        })
    })
}

fn write_matches(out: &mut ResponseWriter, spans: impl IntoIterator<Item = MatchingSpan>) -> Result<(), QueryError> {
    out.append(b"{\"spans\":")?;
    out.array(spans, |out, span| out.json(&span))?;
    out.append(b"}")
}
