//! Sends rendered output to the client, and keeps its memory reserved until then.

use super::{CHUNK_BYTES, RESPONSE_MEMORY_PURPOSE, available_memory};
use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::Response;
use bytes::Bytes;
use common_plan::contract::{QueryContext, QueryError};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use std::future::ready;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::SendTimeoutError;
use tokio::time::Instant;

/// The buffers of the connection take a body of this size at once, so it needs no reservation.
const MAX_UNRESERVED_BYTES: usize = 512 << 10;

/// A client may stop reading for as long as its query may run, and at least for this long.
const MIN_STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A whole download may take this many times as long as one stall.
const MAX_DOWNLOAD_STALLS: u32 = 10;

/// Output that follows the buffered part of a body.
pub(super) enum StreamedChunk {
    Data(Bytes),
    End(Result<(), QueryError>),
}

/// The output of one writer.
pub(super) struct BodyPart {
    chunks: Vec<Bytes>,
    bytes: usize,
    /// The scope in which `chunks` are reserved.
    memory: QueryContext,
    /// Set if the writer is still running.
    rest: Option<mpsc::Receiver<StreamedChunk>>,
}

impl BodyPart {
    pub(super) fn new(context: &QueryContext) -> Self {
        Self {
            chunks: Vec::new(),
            bytes: 0,
            memory: context.scoped(),
            rest: None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, chunk: Bytes) -> Result<(), QueryError> {
        self.memory.reserve(chunk.len(), RESPONSE_MEMORY_PURPOSE)?;
        self.bytes += chunk.len();
        self.chunks.push(chunk);
        Ok(())
    }

    /// Moves the chunks to a part that continues with `rest`. Their reservation then covers the chunks in transit.
    pub(super) fn take_with_rest(&mut self, rest: mpsc::Receiver<StreamedChunk>) -> Self {
        Self {
            chunks: std::mem::take(&mut self.chunks),
            bytes: self.bytes,
            memory: self.memory.clone(),
            rest: Some(rest),
        }
    }

    fn into_stream(self) -> impl Stream<Item = Result<Bytes, QueryError>> + Send {
        let buffered = stream::iter(self.chunks.into_iter().flat_map(split_large_chunk)).map(Ok);
        let streamed = stream::unfold(self.rest, |rest| async move {
            let mut rest = rest?;
            match rest.recv().await {
                Some(StreamedChunk::Data(chunk)) => Some((Ok(chunk), Some(rest))),
                Some(StreamedChunk::End(result)) => result.err().map(|error| (Err(error), None)),
                None => Some((Err(QueryError::Cancelled), None)),
            }
        });
        holding(self.memory, buffered.chain(streamed))
    }
}

/// Copies a large chunk piece by piece. The connection would keep the whole chunk after its reservation has ended.
fn split_large_chunk(chunk: Bytes) -> impl Iterator<Item = Bytes> {
    let starts = (0..chunk.len()).step_by(MAX_UNRESERVED_BYTES);
    starts.map(move |start| {
        if chunk.len() <= MAX_UNRESERVED_BYTES {
            return chunk.clone();
        }
        Bytes::copy_from_slice(&chunk[start..chunk.len().min(start + MAX_UNRESERVED_BYTES)])
    })
}

/// Returns `items`, and drops `memory` together with them.
pub(super) fn holding<S: Stream>(memory: QueryContext, items: S) -> impl Stream<Item = S::Item> {
    items.inspect(move |_| {
        let _held = &memory;
    })
}

/// The body of a successful response. It is either complete, or still being written.
pub struct ResponseBody {
    parts: Vec<BodyPart>,
}

impl ResponseBody {
    pub(super) fn new(parts: Vec<BodyPart>) -> Self {
        Self { parts }
    }

    /// Wraps output that was built without a writer, because it is no larger than a result that the query has accounted.
    /// At most the rest of the query's budget is reserved.
    ///
    /// # Errors
    /// Fails if other queries use all memory.
    pub fn from_rendered(context: &QueryContext, output: Vec<u8>) -> Result<Self, QueryError> {
        let part = BodyPart {
            bytes: output.len(),
            chunks: vec![output.into()],
            ..BodyPart::new(context)
        };
        if part.bytes > CHUNK_BYTES {
            let bytes = part.bytes.min(available_memory(context));
            part.memory.reserve(bytes, RESPONSE_MEMORY_PURPOSE)?;
        }
        Ok(Self::new(vec![part]))
    }

    /// Builds a response with status 200. A streamed body may still fail, which
    /// [`common_server::http::append_stream_errors`] reports to the client.
    pub fn into_response(mut self, content_type: &'static str) -> Response {
        let length = |part: &BodyPart| part.rest.is_none().then_some(part.bytes);
        let length: Option<usize> = self.parts.iter().map(length).sum();
        let is_small = length.is_some_and(|length| length <= MAX_UNRESERVED_BYTES);
        let body = match self.parts.as_mut_slice() {
            [] => Body::empty(),
            [only] if is_small && only.chunks.len() == 1 => Body::from(only.chunks.remove(0)),
            _ if is_small => {
                let chunks: Vec<Bytes> = self.parts.into_iter().flat_map(|part| part.chunks).collect();
                Body::from_stream(stream::iter(chunks).map(Ok::<_, QueryError>))
            }
            [first, ..] => {
                let query_timeout = first.memory.timeout();
                let chunks = stream::iter(self.parts).flat_map(BodyPart::into_stream);
                Body::from_stream(with_stall_timeout(chunks.boxed(), query_timeout))
            }
        };
        let mut response = Response::new(body);
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        if let Some(length) = length {
            headers.insert(CONTENT_LENGTH, length.into());
        }
        response
    }
}

/// Returns `items`, but drops them and fails if the client stops reading or is too slow. Otherwise it would keep query
/// memory for as long as it stays connected. This takes a task, because the connection does not poll a body while it
/// cannot write.
pub(super) fn with_stall_timeout<T: Send + 'static>(
    items: BoxStream<'static, Result<T, QueryError>>,
    query_timeout: Duration,
) -> BoxStream<'static, Result<T, QueryError>> {
    let timeout = query_timeout.max(MIN_STALL_TIMEOUT);
    let (sender, mut receiver) = mpsc::channel(1);
    let task = tokio::spawn(async move {
        let mut items = pin!(items);
        let started = Instant::now();
        let download_timeout = timeout.saturating_mul(MAX_DOWNLOAD_STALLS);
        while let Some(item) = items.try_next().await.inspect_err(log_abort)? {
            let remaining = download_timeout.saturating_sub(started.elapsed());
            let sent = sender.send_timeout(item, timeout.min(remaining)).await;
            let sent = sent.map_err(|error| match error {
                SendTimeoutError::Timeout(_) if remaining < timeout => QueryError::DeadlineExceeded(download_timeout),
                SendTimeoutError::Timeout(_) => QueryError::DeadlineExceeded(timeout),
                SendTimeoutError::Closed(_) => QueryError::Cancelled,
            });
            sent.inspect_err(log_abort)?;
        }
        Ok::<_, QueryError>(())
    });
    let failure = stream::once(task).filter_map(|outcome| {
        let outcome = outcome.unwrap_or(Err(QueryError::Cancelled));
        ready(outcome.err().map(Err))
    });
    let received = stream::poll_fn(move |cx| receiver.poll_recv(cx)).map(Ok);
    // The compression layer polls the stream once more after it has ended.
    received.chain(failure).fuse().boxed()
}

/// A client that has stopped reading never sees the error, so the log has to give the reason.
fn log_abort(error: &QueryError) {
    if !matches!(error, QueryError::Cancelled) {
        tracing::warn!(%error, "aborted a response after its first part was sent");
    }
}
