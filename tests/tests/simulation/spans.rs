//! The spans of the workload. Two consecutive requests share three traces. The even request has their client spans,
//! and the odd one their server spans, so a call can have its two ends under different epochs.

use super::history::SpanIdentity;
use super::store::TODAY;
use bytes::Bytes;
use common_model::ids::{SpanId, TraceId};
use common_model::span::{Span, SpanKind};
use common_model::time::UnixNanos;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span as OtlpSpan};
use prost::Message as _;

const TRACES_PER_REQUEST: u64 = 3;
const SPANS_PER_REQUEST: u64 = 6;
/// Transfers are divided into steps by start time.
const REQUESTS_PER_START_TIME: u64 = 100;

/// Returns the spans of the request with this number. Each trace is a chain of two calls.
pub fn request_spans(seed: u64, request: u64) -> Vec<Span> {
    let start = UnixNanos(TODAY.start().0 + request / REQUESTS_PER_START_TIME);
    let span = |index: u64| {
        let (kind, parent_index) = if request.is_multiple_of(2) {
            (SpanKind::CLIENT, index.checked_sub(TRACES_PER_REQUEST))
        } else {
            (SpanKind::SERVER, Some(index))
        };
        Span {
            trace_id: trace_id(seed, request / 2 * TRACES_PER_REQUEST + index % TRACES_PER_REQUEST),
            span_id: span_id(request, index),
            parent_span_id: parent_index.map(|index| span_id(paired_request(request), index)),
            name: span_name(request).into(),
            kind,
            start,
            end: start,
            ..Span::default()
        }
    };
    (0..SPANS_PER_REQUEST).map(span).collect()
}

/// Returns the number of the request with the other spans of the same traces.
pub fn paired_request(request: u64) -> u64 {
    request ^ 1
}

/// Returns the name that only the spans of this request have.
pub fn span_name(request: u64) -> String {
    format!("request {request}")
}

/// Returns the position of a span among those of all requests.
pub fn span_number(span: SpanId) -> usize {
    (u64::from_be_bytes(span.0) - 1) as usize
}

/// Returns the number of the server span for that of a client span, and vice versa.
pub fn other_end_of_call(number: usize) -> usize {
    let request = paired_request(number as u64 / SPANS_PER_REQUEST);
    span_number(span_id(request, number as u64 % SPANS_PER_REQUEST))
}

pub fn identity(span: &Span) -> SpanIdentity {
    (span.trace_id, span.span_id)
}

fn trace_id(seed: u64, number: u64) -> TraceId {
    TraceId((u128::from(seed) << 64 | u128::from(number + 1)).to_be_bytes())
}

fn span_id(request: u64, index: u64) -> SpanId {
    SpanId((request * SPANS_PER_REQUEST + index + 1).to_be_bytes())
}

/// Encodes spans as an OTLP request.
pub fn encode_spans<'s>(spans: impl IntoIterator<Item = &'s Span>) -> Bytes {
    let span = |span: &Span| OtlpSpan {
        trace_id: span.trace_id.0.to_vec(),
        span_id: span.span_id.0.to_vec(),
        parent_span_id: span.parent_span_id.map_or_else(Vec::new, |parent| parent.0.to_vec()),
        name: span.name.to_string(),
        kind: span.kind.0,
        start_time_unix_nano: span.start.0,
        end_time_unix_nano: span.end.0,
        ..OtlpSpan::default()
    };
    let scope = ScopeSpans {
        spans: spans.into_iter().map(span).collect(),
        ..ScopeSpans::default()
    };
    let group = ResourceSpans {
        scope_spans: vec![scope],
        ..ResourceSpans::default()
    };
    let request = ExportTraceServiceRequest {
        resource_spans: vec![group],
    };
    Bytes::from(request.encode_to_vec())
}
