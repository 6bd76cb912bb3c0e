//! The answers' envelope: `{"data":…,"total":…,"limit":0,"offset":0,"errors":null|[…]}`.

use super::ids;
use crate::http::{json, mark_partial};
use crate::query::{Failure, FailureForm};
use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use common::ids::TraceId;
use futures::stream;
use std::convert::Infallible;
use tokio::task::spawn_blocking;

/// Spaces per level where `prettyPrint` asks for them.
const INDENT: usize = 4;

/// A successful answer under construction: the caller appends `data` to [`Envelope::out`].
#[derive(Debug)]
pub(crate) struct Envelope {
    /// What comes before `out`
    before: Vec<Bytes>,
    pub out: Vec<u8>,
    /// Set if the result is partial
    pub warning: Option<String>,
}

/// The body of a successful answer.
#[derive(Debug)]
pub(crate) struct Written {
    /// One after the other
    pub body: Vec<Bytes>,
    /// Something could not be reached and is left out
    pub partial: bool,
}

/// Fewer bytes are copied: pieces cost something too.
const COPIED: usize = 4 << 10;

/// A trace that was asked for and is not there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MissingTrace(pub TraceId);

impl Envelope {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        let mut out = Vec::with_capacity(bytes);
        out.extend_from_slice(b"{\"data\":");
        Self {
            before: Vec::new(),
            out,
            warning: None,
        }
    }

    /// Appends bytes that are written already.
    pub(crate) fn attach(&mut self, written: Bytes) {
        attach(&mut self.before, &mut self.out, written);
    }

    /// The whole body. `total` counts services and operations and is 0 for everything else.
    pub(crate) fn close(mut self, total: usize, missing: &[MissingTrace], pretty: bool) -> Written {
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
        let mut body = self.before;
        body.push(self.out.into());
        if pretty {
            body = vec![json::pretty(&body.concat(), INDENT).into()];
        }
        Written {
            body,
            partial: self.warning.is_some(),
        }
    }
}

/// Appends bytes that are written already to `out`, which comes after `before`. Many are not copied, but sent as they lie.
pub(crate) fn attach(before: &mut Vec<Bytes>, out: &mut Vec<u8>, written: Bytes) {
    if written.len() < COPIED {
        out.extend_from_slice(&written);
    } else {
        before.push(std::mem::take(out).into());
        before.push(written);
    }
}

/// The same JSON in lines.
pub(crate) async fn indented(body: Vec<Bytes>) -> Result<Vec<Bytes>, ApiError> {
    let write = move || vec![json::pretty(&body.concat(), INDENT).into()];
    let written = spawn_blocking(write).await;
    written.map_err(|error| ApiError::internal(error.to_string()))
}

/// Ends a JSON list whose items each end in a comma.
pub(crate) fn close_list(out: &mut Vec<u8>) {
    if out.last() == Some(&b',') {
        out.pop();
    }
    out.push(b']');
}

/// An answer of status 200.
pub(crate) fn json_response(written: Written) -> Response {
    let length: usize = written.body.iter().map(Bytes::len).sum();
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static("application/json")),
        (CONTENT_LENGTH, HeaderValue::from(length)),
    ];
    let pieces = stream::iter(written.body.into_iter().map(Ok::<_, Infallible>));
    mark_partial((headers, Body::from_stream(pieces)).into_response(), written.partial)
}

/// A failed call: its status is also the code in the envelope, which is sent as plain text as Jaeger does.
pub(crate) type ApiError = Failure<JaegerForm>;

#[derive(Debug)]
pub(crate) struct JaegerForm;

impl FailureForm for JaegerForm {
    fn body(failure: &ApiError) -> Vec<u8> {
        let mut out = b"{\"data\":null,\"total\":0,\"limit\":0,\"offset\":0,\"errors\":[{\"code\":".to_vec();
        json::unsigned(&mut out, u64::from(failure.status.as_u16()));
        out.extend_from_slice(b",\"msg\":");
        json::string(&mut out, &failure.message);
        out.extend_from_slice(b"}]}\n");
        out
    }
}

impl ApiError {
    pub(crate) fn trace_not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "trace not found")
    }

    /// The same with a hint where the id may have been cut.
    pub(crate) fn trace_not_found_by(id: TraceId) -> Self {
        match id.0.starts_with(&[0; 8]) {
            true => Self::new(
                StatusCode::NOT_FOUND,
                "trace not found: most ids have 32 digits, but this one has at most 16; check that it is not truncated",
            ),
            false => Self::trace_not_found(),
        }
    }
}
