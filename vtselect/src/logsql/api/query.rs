//! `query`: the rows, as they come.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use common::contract::{CancelOnDrop, QueryContext, QueryError, WaitFor};
use common::schedule::idle;
use common::span::Span;
use futures::{StreamExt as _, stream};
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::super::ast::pipes::{RowCount, Sort, SortField};
use super::super::ast::{Pipe, Query};
use super::super::exec::{ExecError, Flow, Rows};
use super::super::fields::{SpanLines, TIME};
use super::super::run::Engine;
use super::LogsqlApi;
use super::arguments::{Call, QueryCall};
use super::csv::Table;
use super::error::{ApiError, ErrorForm};
use super::handle::Started;
use super::ndjson::Lines;
use crate::http::mark_partial;

/// Lines are sent when there are so many bytes of them.
const CHUNK: usize = 64 << 10;
/// Chunks that wait for the client; then the query waits.
const CHUNKS: usize = 4;

const LINES: HeaderValue = HeaderValue::from_static("application/stream+json");
const TABLE: HeaderValue = HeaderValue::from_static("text/csv; charset=utf-8");

const LATE: &str = "the result became incomplete after its first rows were sent";

/// A part of the answer.
enum Chunk {
    Some(Bytes),
    Last(Bytes),
    Failed(ApiError),
}

pub(super) async fn query(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    respond(api, request)
        .await
        .unwrap_or_else(|error| error.respond(ErrorForm::Text))
}

async fn respond(api: Arc<LogsqlApi>, request: Request) -> Result<Response, ApiError> {
    let mut call = Call::read(request).await?.into_query()?;
    limit(&mut call)?;
    if call.call.is_on("explain") {
        return api
            .answer(&call, None, |engine, query| {
                engine.run(query, &mut |_| Ok(Flow::More))?;
                Ok(String::new())
            })
            .await;
    }
    let table = table(&call)?;
    let content_type = if table.is_some() { TABLE } else { LINES };
    let header_lines = usize::from(table.is_some());
    let (Started { engine, query, guard }, _session) = api.start(&call, None).await?;
    let limits = engine.limits().clone();
    let (send, mut chunks) = mpsc::channel(CHUNKS);
    api.runner.pool().run(call.call.tenant, &limits, move || {
        produce(&engine, &query, table.as_ref(), &send);
    });
    let first = tokio::select! {
        biased;
        first = chunks.recv() => first,
        ended = limits.ended() => Some(Chunk::Failed(ApiError::execution(&call.query.to_string(), &ended.into()))),
    };
    let partial = limits.is_partial();
    let response = match first {
        None => Err(ApiError::internal("the query ended without a result")),
        Some(Chunk::Failed(error)) => Err(error),
        Some(Chunk::Last(bytes)) => {
            if count_lines(&bytes) <= header_lines {
                limits.partial().check_empty_result()?;
            }
            Ok(([(CONTENT_TYPE, content_type)], bytes).into_response())
        }
        Some(Chunk::Some(first)) => {
            let unmarked = (!partial).then_some(limits);
            let body = Body::from_stream(following(first, chunks, guard, unmarked));
            Ok((StatusCode::OK, [(CONTENT_TYPE, content_type)], body).into_response())
        }
    };
    response.map(|response| mark_partial(response, partial))
}

fn count_lines(bytes: &[u8]) -> usize {
    bytes.split_inclusive(|byte| *byte == b'\n').count()
}

/// The table that is wanted instead of lines of JSON, with `format=csv`.
fn table(call: &QueryCall) -> Result<Option<Table>, ApiError> {
    if call.call.get("format") != Some("csv") {
        return Ok(None);
    }
    let table = Table::of(&call.query);
    table.map(Some).ok_or_else(|| {
        ApiError::bad_request("format=csv requires a query with a fixed set of columns; end it with `| fields a, b`")
    })
}

/// Asks for the newest rows where the query allows it, else for any.
fn limit(call: &mut QueryCall) -> Result<(), ApiError> {
    let (limit, offset) = (call.call.count("limit")?, call.call.count("offset")?);
    let query = &mut call.query;
    if limit > 0 && query.can_return_last_rows() {
        let by_time = |descending| {
            vec![SortField {
                name: TIME.to_owned(),
                descending,
            }]
        };
        query.pipes.push(Pipe::Sort(Sort {
            by: by_time(true),
            limit,
            offset,
            ..Sort::default()
        }));
        query.pipes.push(Pipe::Sort(Sort {
            by: by_time(false),
            ..Sort::default()
        }));
        return Ok(());
    }
    if offset > 0 {
        query.pipes.push(Pipe::Offset(RowCount { rows: offset }));
    }
    if limit > 0 {
        query.pipes.push(Pipe::Limit(RowCount { rows: limit }));
    }
    Ok(())
}

/// Runs the query and sends its lines.
fn produce(engine: &Engine, query: &Query, table: Option<&Table>, send: &mpsc::Sender<Chunk>) {
    let lines = Lines::of(query);
    let mut span_lines = SpanLines::new(engine.streams());
    let mut head = String::new();
    if let Some(table) = table {
        table.push_head(&mut head);
    }
    let text = RefCell::new(head);
    let send_full = |text: &mut String| {
        if text.len() < CHUNK {
            return Ok(Flow::More);
        }
        // The next one will be about as large.
        let next = String::with_capacity(text.len() + text.len() / 8);
        let chunk = Chunk::Some(std::mem::replace(text, next).into());
        hand_over(send, chunk, engine.limits()).map(|()| Flow::More)
    };
    let of_rows = &mut |rows: Rows| {
        let mut text = text.borrow_mut();
        match table {
            Some(table) => table.push(&rows, &mut text),
            None => lines.push(&rows, &mut text),
        }
        send_full(&mut text)
    };
    let of_spans = &mut |spans: Vec<Span>| {
        let mut text = text.borrow_mut();
        span_lines.write(&spans, &mut text);
        send_full(&mut text)
    };
    let result = engine.run_to_spans(query, of_rows, of_spans);
    let last = match &result {
        Ok(()) => Chunk::Last(text.into_inner().into()),
        Err(error) => Chunk::Failed(ApiError::execution(&query.to_string(), error)),
    };
    if hand_over(send, last, engine.limits()).is_ok() && result.is_ok() {
        engine.answered();
    }
}

/// Gives the client a chunk, and waits while it takes earlier ones.
fn hand_over(send: &mpsc::Sender<Chunk>, chunk: Chunk, query: &QueryContext) -> Result<(), ExecError> {
    let sent = match send.try_send(chunk) {
        Err(TrySendError::Full(chunk)) => {
            let since = Instant::now();
            let sent = idle(|| send.blocking_send(chunk));
            query.usage().add_wait(WaitFor::Client, since.elapsed());
            sent.is_ok()
        }
        sent => sent.is_ok(),
    };
    match sent {
        true => Ok(()),
        false => Err(ExecError::Cancelled),
    }
}

/// The chunks of a response. An error after the first of them is a line of its own, then the connection breaks; so does
/// an answer that has become partial since its head was sent, which is why the limits of an `unmarked` one come along.
fn following(
    first: Bytes,
    chunks: mpsc::Receiver<Chunk>,
    guard: CancelOnDrop,
    unmarked: Option<QueryContext>,
) -> impl futures::Stream<Item = Result<Bytes, std::io::Error>> {
    enum Next {
        Send(Bytes),
        Receive,
        Break(String),
        End,
    }
    stream::unfold(
        (Next::Send(first), chunks, guard, unmarked),
        |(next, mut chunks, guard, unmarked)| async move {
            let (item, next) = match next {
                Next::Send(bytes) => (Ok(bytes), Next::Receive),
                Next::Break(message) => (Err(std::io::Error::other(message)), Next::End),
                Next::End => return None,
                Next::Receive => match chunks.recv().await? {
                    Chunk::Some(bytes) => (Ok(bytes), Next::Receive),
                    Chunk::Last(bytes) if !became_partial(unmarked.as_ref()) => (Ok(bytes), Next::End),
                    last => {
                        let error = match last {
                            Chunk::Failed(error) => error,
                            _ => {
                                let cause = unmarked.as_ref().and_then(|query| query.partial().cause());
                                let error = format!("{}: {LATE}", cause.unwrap_or_default());
                                tracing::error!(error, "query failed");
                                ApiError::from(QueryError::Unavailable(error))
                            }
                        };
                        let line = format!("{error}\n");
                        (Ok(line.into()), Next::Break(error.message))
                    }
                },
            };
            Some((item, (next, chunks, guard, unmarked)))
        },
    )
    // Who compresses an answer asks once more after its end.
    .fuse()
}

fn became_partial(unmarked: Option<&QueryContext>) -> bool {
    unmarked.is_some_and(QueryContext::is_partial)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_answer_may_be_asked_for_more_after_its_end() {
        let (send, chunks) = mpsc::channel(1);
        assert!(send.send(Chunk::Last(Bytes::from_static(b"last"))).await.is_ok());
        let guard = QueryContext::unlimited().cancel_on_drop();
        let mut answer = Box::pin(following(Bytes::from_static(b"first"), chunks, guard, None));
        for expected in [Some("first"), Some("last"), None, None] {
            let chunk = answer.next().await.map(|chunk| chunk.expect("no error"));
            assert_eq!(chunk.as_deref(), expected.map(str::as_bytes));
        }
    }
}
