//! The `find` endpoint: the spans of one trace that match a LogsQL filter. Unlike a query, it also covers an archived
//! trace and an uploaded file.

use super::UiApi;
use super::error::UiApiError;
use super::request::{UiRequest, render_json};
use crate::uploaded_file::{FileContents, read_upload};
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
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

/// `GET /select/ui/find?trace_id=…&query=…`. A span may be listed twice.
pub(super) async fn in_stored_trace(State(api): State<Arc<UiApi>>, request: UiRequest) -> Result<Response, UiApiError> {
    let trace: Vec<TraceId> = request.ids("trace_id", 1)?;
    let filter = parse_filter(&request)?;
    let projection = RowProjection::Columns(vec![Column::Field(SpanField::SpanId), Column::Field(SpanField::Kind)]);
    let write = |out: &mut ResponseWriter, parts: Vec<ResultRowBatch>| write_matches(out, spans_of_rows(&parts));
    request.respond_with_rows(&api, &trace, filter, projection, write).await
}

/// `POST /select/ui/find?query=…`, with a trace file as the body. `trace_id` selects one of its traces. The response is
/// partial if a part of the file cannot be read.
pub(super) async fn in_file(
    State(api): State<Arc<UiApi>>,
    request: UiRequest,
    body: Body,
) -> Result<Response, UiApiError> {
    let trace: Option<TraceId> = match request.params.get("trace_id") {
        Some(_) => request.ids("trace_id", 1)?.pop(),
        None => None,
    };
    let filter = parse_filter(&request)?;
    let body = read_upload(body).await?;
    let session = request.begin_session(&api.runner).await?;
    let FileContents { mut spans, problem, .. } = FileContents::parse(body, &session).await?;
    let response = render_json(&session, move |out| {
        spans.retain(|span| trace.is_none_or(|trace| span.trace_id == trace));
        out.hold(spans_bytes(&spans))?;
        write_matches(out, matching_spans(&spans, &filter.compile()?)?)
    });
    Ok(mark_partial(response.await?, problem.is_some()))
}

/// Translates `query` to the condition that storage evaluates for the same filter in a LogsQL query.
fn parse_filter(request: &UiRequest) -> Result<SpanFilter, UiApiError> {
    let text = request.params.get("query");
    let text = text.ok_or_else(|| UiApiError::bad_request("query is missing"))?;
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
