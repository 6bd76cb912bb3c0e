//! The JSON envelope of Jaeger v1 responses: `{"data":…,"total":…,"limit":0,"offset":0,"errors":null|[…]}`.

use super::ids;
use crate::api_error::{ApiErrorFormat, QueryApiError};
use axum::http::StatusCode;
use common_model::ids::TraceId;
use vtselect_runner::http::json;

/// Spaces per indentation level when `prettyPrint` is set.
pub(crate) const INDENT: usize = 4;

/// The envelope up to the value of `data`.
pub(crate) const ENVELOPE_START: &[u8] = b"{\"data\":";

/// A requested trace that was not found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MissingTrace(pub TraceId);

/// Appends the envelope after the value of `data`. `total` is the number of services or operations, and 0 for all other
/// responses.
pub(crate) fn write_envelope_end(out: &mut Vec<u8>, total: usize, missing: &[MissingTrace], warning: Option<&str>) {
    out.extend_from_slice(b",\"total\":");
    json::unsigned(out, total as u64);
    out.extend_from_slice(b",\"limit\":0,\"offset\":0,\"errors\":");
    if missing.is_empty() && warning.is_none() {
        return out.extend_from_slice(b"null}");
    }
    out.push(b'[');
    if let Some(warning) = warning {
        out.extend_from_slice(b"{\"msg\":");
        json::string(out, warning);
        out.extend_from_slice(b"},");
    }
    for MissingTrace(id) in missing {
        out.extend_from_slice(b"{\"msg\":\"trace not found\",\"traceID\":\"");
        ids::write_trace_id(out, *id);
        out.extend_from_slice(b"\"},");
    }
    json::close_list(out);
    out.push(b'}');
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
