//! Spans that are derived from numbers, so that a test can predict their content.

use bytes::Bytes;
use common_model::date::Date;
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_model::value::Attribute;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span as OtlpSpan};
use prost::Message;

/// The current day in tests.
pub const TODAY: Date = Date(20_777);

/// Noon of [`TODAY`].
pub fn noon() -> UnixNanos {
    UnixNanos(TODAY.start().0 + NANOS_PER_DAY / 2)
}

/// A span to write. Its ids and name are derived from these numbers.
#[derive(Clone, Copy, Debug)]
pub struct TestSpan {
    pub trace: u64,
    pub span: u64,
    pub start: UnixNanos,
}

pub fn trace_id(trace: u64) -> TraceId {
    TraceId((u128::from(trace) + 1).to_be_bytes())
}

fn string_attribute(key: &str, value: &str) -> KeyValue {
    let value = Some(AnyValue {
        value: Some(Value::StringValue(value.into())),
    });
    KeyValue {
        key: key.into(),
        value,
        ..KeyValue::default()
    }
}

/// Returns an incompressible string, so that blocks are large enough to have chunks.
fn noise(number: u64) -> String {
    let word = |i: u64| {
        (number * 8 + i + 1)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(29)
            .wrapping_mul(0xbf58_476d_1ce4_e5b9)
    };
    (0..8).map(|i| format!("{:016x}", word(i))).collect()
}

/// Encodes the spans as an OTLP message from one service.
pub fn message(service: &str, spans: impl IntoIterator<Item = TestSpan>) -> Bytes {
    let span = |s: TestSpan| OtlpSpan {
        trace_id: trace_id(s.trace).0.to_vec(),
        span_id: (s.span + 1).to_be_bytes().to_vec(),
        name: format!("name {}", s.span % 5),
        kind: 2,
        start_time_unix_nano: s.start.0,
        end_time_unix_nano: s.start.0 + 1_000_000,
        attributes: vec![
            string_attribute("number", &s.span.to_string()),
            string_attribute("noise", &noise(s.span)),
        ],
        ..OtlpSpan::default()
    };
    let scope_spans = vec![ScopeSpans {
        spans: spans.into_iter().map(span).collect(),
        ..ScopeSpans::default()
    }];
    let resource = Some(Resource {
        attributes: vec![string_attribute("service.name", service)],
        ..Resource::default()
    });
    let resource_spans = vec![ResourceSpans {
        resource,
        scope_spans,
        ..ResourceSpans::default()
    }];
    ExportTraceServiceRequest { resource_spans }.encode_to_vec().into()
}

/// Returns `count` spans numbered from `first`, in traces of `per_trace` spans. They start one millisecond apart, from
/// noon.
pub fn spans(first: u64, count: u64, per_trace: u64) -> impl Iterator<Item = TestSpan> + Clone {
    (first..first + count).map(move |span| TestSpan {
        trace: span / per_trace,
        span,
        start: UnixNanos(noon().0 + span * 1_000_000),
    })
}

/// Returns the first part of a span, its second part, and the span that results from merging them.
pub fn parts_and_whole(number: u64) -> [Span; 3] {
    let start = noon().0 + number * 100_000_000;
    let record = |duration: u64, keys: &[&str]| Span {
        trace_id: trace_id(number / 3),
        span_id: SpanId((number + 1).to_be_bytes()),
        name: "work".into(),
        start: UnixNanos(start),
        end: UnixNanos(start + duration),
        attributes: keys.iter().map(|key| Attribute::new(*key, true)).collect(),
        ..Span::default()
    };
    [
        record(0, &["early"]),
        record(5, &["late"]),
        record(5, &["early", "late"]),
    ]
}

/// Sorts spans by id and their attributes by key.
pub fn sorted_spans(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_by_key(|span| span.span_id);
    for span in &mut spans {
        span.attributes.sort_by(|a, b| a.key.cmp(&b.key));
    }
    spans
}
