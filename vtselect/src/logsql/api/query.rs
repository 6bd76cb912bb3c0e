//! The `query` endpoint: streams the result rows as they are produced.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::IntoResponse;
use bytes::Bytes;
use common_model::span::Span;
use common_plan::contract::{CancelOnDrop, CaveatReason, QueryContext};
use futures::{StreamExt as _, stream};
use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;

use super::LogsqlApi;
use super::arguments::{LogsqlArgs, LogsqlRequest};
use super::csv::{CsvStyle, CsvWriter};
use super::error::{LogsqlApiError, LogsqlResponse};
use super::execute::AdmittedQuery;
use super::ndjson::NdjsonWriter;
use crate::logsql::run::LogsqlEngine;
use vtselect_logsql::ast::pipes::{RowCountPipe, SortField, SortPipe};
use vtselect_logsql::ast::{LogsqlQuery, Pipe};
use vtselect_logsql::exec::{ExecError, MemoryReservation, RowBlock, RowDemand};
use vtselect_logsql::fields::{SpanLineWriter, TIME};
use vtselect_runner::http::{mark_partial, send_to_client};
use vtselect_runner::query::ResultKind;
use vtselect_runner::span_size::origin_bytes;

/// Lines are sent once this many bytes have accumulated.
const CHUNK_BYTES: usize = 64 << 10;
/// Each line repeats the resource and the scope of its span. Spans are written in runs that repeat at most this much.
const MAX_REPEATED_BYTES: usize = 1 << 20;
/// Maximum number of chunks queued for the client. Beyond that, the query blocks.
const MAX_QUEUED_CHUNKS: usize = 4;

const NDJSON_CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/stream+json");
const CSV_CONTENT_TYPE: HeaderValue = HeaderValue::from_static("text/csv; charset=utf-8");

const NO_RESULT_MESSAGE: &str = "the query ended without a result";
const BECAME_PARTIAL_MESSAGE: &str = "the result became incomplete after its first rows were sent";

/// A piece of the response body.
enum ResponseChunk {
    Data(Bytes),
    Last(Bytes),
    Failed(LogsqlApiError),
}

pub(super) async fn query(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let mut request = LogsqlArgs::from_request(request).await?.into_query()?;
    request.result_kind = ResultKind::PlainNumbers;
    apply_limit(&mut request)?;
    if request.args.is_enabled("explain") {
        return api
            .execute_json(&request, |engine, query, _| {
                engine.run(query, &mut |_| Ok(RowDemand::More))?;
                Ok(())
            })
            .await;
    }
    let csv = csv_style(&request.args);
    let content_type = if csv.is_some() {
        CSV_CONTENT_TYPE
    } else {
        NDJSON_CONTENT_TYPE
    };
    let header_lines = usize::from(csv.is_some());
    let (AdmittedQuery { engine, query, guard }, _session) = api.admit(&request).await?;
    let limits = engine.limits().clone();
    if let Some(warning) = request.args.format_warning().filter(|_| csv.is_none()) {
        limits.caveats().add(CaveatReason::NoEffect, &warning);
    }
    let (sender, mut chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
    api.runner.pool().spawn(request.args.tenant, &limits, move || {
        produce_chunks(&engine, &query, csv, &sender);
    });
    let first = tokio::select! {
        biased;
        first = chunks.recv() => first,
        error = limits.ended() => Some(ResponseChunk::Failed(LogsqlApiError::execution_failed(&request.query.to_string(), &error.into()))),
    };
    let partial = limits.is_partial();
    let response = match first {
        None => Err(LogsqlApiError::internal(NO_RESULT_MESSAGE)),
        Some(ResponseChunk::Failed(error)) => Err(error),
        Some(ResponseChunk::Last(bytes)) => {
            if count_lines(&bytes) <= header_lines {
                limits.caveats().check_empty_result()?;
            }
            Ok(([(CONTENT_TYPE, content_type)], bytes).into_response())
        }
        Some(ResponseChunk::Data(first)) => {
            let unmarked_query = (!partial).then_some(limits);
            let body = Body::from_stream(body_stream(first, chunks, guard, unmarked_query));
            Ok((StatusCode::OK, [(CONTENT_TYPE, content_type)], body).into_response())
        }
    };
    response.map(|response| mark_partial(response, partial))
}

fn count_lines(bytes: &[u8]) -> usize {
    bytes.split_inclusive(|byte| *byte == b'\n').count()
}

/// Returns the style of CSV if `format=csv` requests it instead of JSON lines.
fn csv_style(args: &LogsqlArgs) -> Option<CsvStyle> {
    if !args.get("format")?.eq_ignore_ascii_case("csv") {
        return None;
    }
    Some(if args.is_enabled("raw") {
        CsvStyle::Raw
    } else if args.is_from_browser || args.get("raw").is_some() {
        CsvStyle::Spreadsheet
    } else {
        CsvStyle::Script
    })
}

/// Applies the `limit` and `offset` arguments. Selects the newest rows, newest first, if the query allows it, and
/// otherwise the first rows of its result.
fn apply_limit(request: &mut LogsqlRequest) -> Result<(), LogsqlApiError> {
    let limit = request.args.get_u64("limit")?;
    let offset = request.args.get_u64("offset")?;
    let query = &mut request.query;
    if limit > 0 && query.can_return_last_rows() {
        query.pipes.push(Pipe::Sort(SortPipe {
            by: vec![SortField {
                name: TIME.to_owned(),
                descending: true,
            }],
            limit,
            offset,
            ..SortPipe::default()
        }));
        return Ok(());
    }
    if offset > 0 {
        query.pipes.push(Pipe::Offset(RowCountPipe { rows: offset }));
    }
    if limit > 0 {
        query.pipes.push(Pipe::Limit(RowCountPipe { rows: limit }));
    }
    Ok(())
}

/// Runs the query and sends its output in chunks.
fn produce_chunks(
    engine: &LogsqlEngine,
    query: &LogsqlQuery,
    csv: Option<CsvStyle>,
    sender: &mpsc::Sender<ResponseChunk>,
) {
    let mut buffer = String::new();
    let send_if_full = |buffer: &mut String| {
        if buffer.len() < CHUNK_BYTES {
            return Ok(());
        }
        // The next chunk will be about the same size.
        let next = String::with_capacity(buffer.len() + buffer.len() / 8);
        let chunk = ResponseChunk::Data(std::mem::replace(buffer, next).into());
        send_to_client(sender, chunk, engine.limits()).map_err(ExecError::from)
    };
    let result = match csv {
        Some(style) => write_csv(engine, query, style, &mut buffer, &send_if_full),
        None => write_json_lines(engine, query, &mut buffer, &send_if_full),
    };
    let last = match &result {
        Ok(()) => ResponseChunk::Last(buffer.into()),
        Err(error) => ResponseChunk::Failed(LogsqlApiError::execution_failed(&query.to_string(), error)),
    };
    if send_to_client(sender, last, engine.limits()).is_ok() && result.is_ok() {
        engine.mark_completed();
    }
}

fn write_json_lines(
    engine: &LogsqlEngine,
    query: &LogsqlQuery,
    buffer: &mut String,
    flush: &impl Fn(&mut String) -> Result<(), ExecError>,
) -> Result<(), ExecError> {
    let ndjson = NdjsonWriter::for_query(query);
    let mut span_lines = SpanLineWriter::new(engine.new_stream_cache());
    let buffer = RefCell::new(buffer);
    let on_rows = &mut |rows: RowBlock| -> Result<RowDemand, ExecError> {
        ndjson.write_and_flush(&rows, &mut buffer.borrow_mut(), flush)?;
        Ok(RowDemand::More)
    };
    let on_spans = &mut |spans: Vec<Span>| -> Result<RowDemand, ExecError> {
        let mut buffer = buffer.borrow_mut();
        let repeated_bytes = spans.iter().map(origin_bytes).max().unwrap_or_default();
        for run in spans.chunks(MAX_REPEATED_BYTES.div_ceil(repeated_bytes.max(1))) {
            span_lines.write(run, &mut buffer);
            flush(&mut buffer)?;
        }
        Ok(RowDemand::More)
    };
    engine.run_to_spans(query, on_rows, on_spans)
}

fn write_csv(
    engine: &LogsqlEngine,
    query: &LogsqlQuery,
    style: CsvStyle,
    buffer: &mut String,
    flush: &impl Fn(&mut String) -> Result<(), ExecError>,
) -> Result<(), ExecError> {
    if let Some(csv) = CsvWriter::for_query(query, style) {
        csv.write_header(buffer);
        return engine.run(query, &mut |rows| {
            csv.write_and_flush(&rows, buffer, flush)?;
            Ok(RowDemand::More)
        });
    }
    // The header depends on all rows. A separate query for the names could see other rows, and lose their fields.
    let mut memory = MemoryReservation::for_component(engine.limits(), "CSV without a final `fields` pipe");
    let mut blocks = Vec::new();
    engine.run(query, &mut |rows| {
        memory.grow(rows.memory_bytes())?;
        blocks.push(rows);
        Ok(RowDemand::More)
    })?;
    let Some(csv) = CsvWriter::for_rows(&blocks, style) else {
        return Ok(());
    };
    csv.write_header(buffer);
    blocks
        .iter()
        .try_for_each(|rows| csv.write_and_flush(rows, buffer, flush))
}

/// Returns the stream of response chunks. It also fails if the result became partial after the headers were sent. To
/// detect that, `unmarked_query` holds the query's context if the headers did not mark the result as partial.
fn body_stream(
    first: Bytes,
    chunks: mpsc::Receiver<ResponseChunk>,
    guard: CancelOnDrop,
    unmarked_query: Option<QueryContext>,
) -> impl futures::Stream<Item = io::Result<Bytes>> {
    let rest = stream::unfold(Some((chunks, guard, unmarked_query)), |state| async move {
        let (mut chunks, guard, unmarked_query) = state?;
        let last = match chunks.recv().await {
            Some(ResponseChunk::Data(bytes)) => return Some((Ok(bytes), Some((chunks, guard, unmarked_query)))),
            Some(ResponseChunk::Last(bytes)) => check_still_complete(unmarked_query.as_ref()).map(|()| bytes),
            Some(ResponseChunk::Failed(error)) => Err(io::Error::other(error.message)),
            None => Err(io::Error::other(NO_RESULT_MESSAGE)),
        };
        Some((last, None))
    });
    stream::iter([Ok(first)]).chain(rest)
}

fn check_still_complete(unmarked_query: Option<&QueryContext>) -> io::Result<()> {
    let Some(cause) = unmarked_query.and_then(|query| query.caveats().partial_cause()) else {
        return Ok(());
    };
    let error = format!("{cause}: {BECAME_PARTIAL_MESSAGE}");
    tracing::error!(error, "query failed");
    Err(io::Error::other(error))
}
