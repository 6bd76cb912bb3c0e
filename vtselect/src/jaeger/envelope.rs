//! The JSON envelope of Jaeger v1 responses: `{"data":…,"total":…,"limit":0,"offset":0,"errors":null|[…]}`.

use super::ids;
use crate::api_error::{ApiErrorFormat, QueryApiError};
use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use common_model::ids::TraceId;
use futures::stream;
use std::convert::Infallible;
use tokio::task::spawn_blocking;
use vtselect_runner::http::{json, mark_partial};

/// Spaces per indentation level when `prettyPrint` is set.
const INDENT: usize = 4;

/// Builder for a successful response. The caller appends the `data` value to [`JaegerEnvelope::out`].
#[derive(Debug)]
pub(crate) struct JaegerEnvelope {
    /// Completed chunks that precede `out`.
    chunks: Vec<Bytes>,
    pub out: Vec<u8>,
    /// Set if the result is partial.
    pub warning: Option<String>,
}

/// The body of a successful response.
#[derive(Debug)]
pub(crate) struct JsonResponseBody {
    /// Chunks of the body, in order.
    pub body: Vec<Bytes>,
    /// True if some data could not be read and is omitted.
    pub partial: bool,
}

/// Buffers smaller than this are copied, because a separate chunk has overhead too.
const MIN_ZERO_COPY_BYTES: usize = 4 << 10;

/// A requested trace that was not found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MissingTrace(pub TraceId);

impl JaegerEnvelope {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        let mut out = Vec::with_capacity(bytes);
        out.extend_from_slice(b"{\"data\":");
        Self {
            chunks: Vec::new(),
            out,
            warning: None,
        }
    }

    /// Appends already encoded JSON.
    pub(crate) fn append_encoded(&mut self, encoded: Bytes) {
        append_encoded(&mut self.chunks, &mut self.out, encoded);
    }

    /// Completes the envelope and returns the body. `total` is the number of services or operations, and 0 for all
    /// other responses.
    pub(crate) fn finish(mut self, total: usize, missing: &[MissingTrace], pretty: bool) -> JsonResponseBody {
        let out = &mut self.out;
        out.extend_from_slice(b",\"total\":");
        json::unsigned(out, total as u64);
        out.extend_from_slice(b",\"limit\":0,\"offset\":0,\"errors\":");
        if missing.is_empty() && self.warning.is_none() {
            out.extend_from_slice(b"null}");
        } else {
            out.push(b'[');
            if let Some(warning) = &self.warning {
                out.extend_from_slice(b"{\"msg\":");
                json::string(out, warning);
                out.extend_from_slice(b"},");
            }
            for MissingTrace(id) in missing {
                out.extend_from_slice(b"{\"msg\":\"trace not found\",\"traceID\":\"");
                ids::write_trace_id(out, *id);
                out.extend_from_slice(b"\"},");
            }
            close_list(out);
            out.push(b'}');
        }
        let mut body = self.chunks;
        body.push(self.out.into());
        if pretty {
            body = vec![json::pretty(&body.concat(), INDENT).into()];
        }
        JsonResponseBody {
            body,
            partial: self.warning.is_some(),
        }
    }
}

/// Appends already encoded JSON to `out`, which follows `chunks`. A large buffer becomes its own chunk instead of being
/// copied.
pub(crate) fn append_encoded(chunks: &mut Vec<Bytes>, out: &mut Vec<u8>, encoded: Bytes) {
    if encoded.len() < MIN_ZERO_COPY_BYTES {
        out.extend_from_slice(&encoded);
    } else {
        chunks.push(std::mem::take(out).into());
        chunks.push(encoded);
    }
}

/// Pretty-prints a JSON body on a blocking thread.
pub(crate) async fn pretty_print(body: Vec<Bytes>) -> Result<Vec<Bytes>, JaegerApiError> {
    let write = move || vec![json::pretty(&body.concat(), INDENT).into()];
    let result = spawn_blocking(write).await;
    result.map_err(|error| JaegerApiError::internal(error.to_string()))
}

/// Closes a JSON array in which every item was written with a trailing comma.
pub(crate) fn close_list(out: &mut Vec<u8>) {
    if out.last() == Some(&b',') {
        out.pop();
    }
    out.push(b']');
}

/// Builds a response with status 200.
pub(crate) fn json_response(json: JsonResponseBody) -> Response {
    let length: usize = json.body.iter().map(Bytes::len).sum();
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static("application/json")),
        (CONTENT_LENGTH, HeaderValue::from(length)),
    ];
    let chunks = stream::iter(json.body.into_iter().map(Ok::<_, Infallible>));
    mark_partial((headers, Body::from_stream(chunks)).into_response(), json.partial)
}

/// Error of the Jaeger v1 API. The HTTP status is repeated as the code in the envelope, which is sent as plain text, as
/// Jaeger does.
pub(crate) type JaegerApiError = QueryApiError<JaegerErrorFormat>;

/// Formats errors as a Jaeger v1 envelope.
#[derive(Debug)]
pub(crate) struct JaegerErrorFormat;

impl ApiErrorFormat for JaegerErrorFormat {
    fn body(error: &JaegerApiError) -> Vec<u8> {
        let mut out = b"{\"data\":null,\"total\":0,\"limit\":0,\"offset\":0,\"errors\":[{\"code\":".to_vec();
        json::unsigned(&mut out, u64::from(error.status.as_u16()));
        out.extend_from_slice(b",\"msg\":");
        json::string(&mut out, &error.message);
        out.extend_from_slice(b"}]}\n");
        out
    }
}

impl JaegerApiError {
    pub(crate) fn trace_not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "trace not found")
    }

    /// Like `trace_not_found`, but adds a hint if the id looks truncated.
    pub(crate) fn trace_not_found_with_hint(id: TraceId) -> Self {
        if id.0.starts_with(&[0; 8]) {
            Self::new(
                StatusCode::NOT_FOUND,
                "trace not found: most ids have 32 digits, but this one has at most 16; check that it is not truncated",
            )
        } else {
            Self::trace_not_found()
        }
    }
}
