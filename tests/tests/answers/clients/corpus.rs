//! Test spans with everything that is valid in OTLP but rare: one trace with a different edge case in each span, and
//! one very long trace.

use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::encode::{group_by_origin, protobuf};
use common_model::span::{
    InstrumentationScope, Resource, SERVICE_NAME, Span, SpanEvent, SpanKind, SpanLink, StatusCode,
};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{BatchWrite, SpanSink};
use common_plan::query::scalar::format_rfc3339;
use std::sync::{Arc, LazyLock};

const SECOND: u64 = 1_000_000_000;
const EDGE_CASE_TRACE_ID: TraceId = TraceId([0xd; 16]);
/// The upper half is zero, as in the ids of older clients.
const LONG_TRACE_ID: TraceId = TraceId(0xabc_u128.to_be_bytes());

/// In seconds, rounded down to a minute that has already passed. TraceQL metrics end 30 seconds before the current
/// time, so they would otherwise sometimes lack the last interval.
static NOW: LazyLock<u64> = LazyLock::new(|| (UnixNanos::now().0 / SECOND / 60 - 1) * 60);

/// Replaces the placeholders in `text` with the ids of both traces and with times from the hour that contains them. The
/// long trace is before `$LATER`.
pub(super) fn expand_placeholders(text: &str) -> String {
    let time = |seconds: u64| format_rfc3339((seconds * SECOND).cast_signed());
    let start = *NOW - 3_600;
    let later = *NOW - 1_200;
    let values = [
        ("$ODD", EDGE_CASE_TRACE_ID.to_string()),
        ("$LONG", LONG_TRACE_ID.to_string()),
        ("$START", start.to_string()),
        ("$LATER", later.to_string()),
        ("$END", NOW.to_string()),
        ("$FROM", time(later)),
        ("$UNTIL", time(*NOW)),
    ];
    values
        .iter()
        .fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
}

pub(super) async fn write_to(sink: &dyn SpanSink) {
    for spans in [edge_case_trace(), long_trace()] {
        let tenant = TenantId::default();
        let otlp = protobuf(group_by_origin(&spans));
        let request_id = RequestId::from_body(tenant, &otlp);
        let otlp = otlp.into();
        sink.write(BatchWrite {
            tenant,
            request_id,
            otlp,
        })
        .await
        .unwrap();
    }
}

fn resource(attributes: Vec<Attribute>) -> Arc<Resource> {
    Arc::new(Resource {
        attributes,
        ..Resource::default()
    })
}

fn service(name: impl Into<AttrValue>) -> Arc<Resource> {
    resource(vec![Attribute::new(SERVICE_NAME, name)])
}

fn id(number: u64) -> SpanId {
    SpanId(number.to_be_bytes())
}

fn edge_case_attributes() -> Vec<Attribute> {
    let list = AttrValue::Array(vec![
        AttrValue::Empty,
        1i64.into(),
        f64::NAN.into(),
        AttrValue::Array(Vec::new()),
    ]);
    let map = vec![
        Attribute::new("none", AttrValue::Empty),
        Attribute::new("", list.clone()),
    ];
    vec![
        Attribute::new("none", AttrValue::Empty),
        Attribute::new("nan", f64::NAN),
        Attribute::new("infinite", f64::NEG_INFINITY),
        Attribute::new("huge", f64::MAX),
        Attribute::new("least", i64::MIN),
        Attribute::new("list", list),
        Attribute::new("map", AttrValue::Map(map)),
        Attribute::new("bytes", AttrValue::Bytes([0, 255].as_slice().into())),
        Attribute::new("", "without a key"),
        Attribute::new("a/b", "\0\"\\\n\u{2028}\u{1f600}"),
        Attribute::new("empty", ""),
        Attribute::new("code", 500i64),
        Attribute::new("code", false),
        Attribute::new("network.peer.address", "no address"),
        Attribute::new("net.peer.port", 70_000i64),
    ]
}

/// Returns a root span and 19 children, each child with one edge case.
fn edge_case_trace() -> Vec<Span> {
    let changes: [fn(&mut Span); 20] = [
        |root| root.parent_span_id = None,
        |span| span.attributes = edge_case_attributes(),
        |span| span.attributes = vec![Attribute::new("code", "E500")],
        |span| span.resource = resource(edge_case_attributes()),
        |span| span.resource = resource(Vec::new()),
        |span| span.resource = service(7i64),
        |span| span.resource = service("a/b \"c\""),
        |span| {
            span.scope = Arc::new(InstrumentationScope {
                attributes: edge_case_attributes(),
                ..InstrumentationScope::default()
            })
        },
        |span| {
            span.events = vec![
                SpanEvent::default(),
                SpanEvent {
                    attributes: edge_case_attributes(),
                    ..SpanEvent::default()
                },
            ]
        },
        |span| {
            span.links = vec![
                SpanLink::default(),
                SpanLink {
                    trace_id: LONG_TRACE_ID,
                    attributes: edge_case_attributes(),
                    ..SpanLink::default()
                },
            ]
        },
        |span| span.name = "".into(),
        |span| span.kind = SpanKind(6),
        |span| span.kind = SpanKind(-1),
        |span| span.status_code = StatusCode(3),
        |span| (span.status_code, span.resource) = (StatusCode::ERROR, service("mail")),
        |span| span.end = UnixNanos(0),
        |span| span.end = UnixNanos(u64::MAX),
        |span| span.parent_span_id = Some(span.span_id),
        |span| span.parent_span_id = Some(id(999)),
        |span| (span.flags, span.dropped_links_count) = (u32::MAX, u32::MAX),
    ];
    let span = |(number, change): (u64, fn(&mut Span))| {
        let start = (*NOW - 600) * SECOND + number;
        let mut span = Span {
            trace_id: EDGE_CASE_TRACE_ID,
            span_id: id(number),
            parent_span_id: Some(id(1)),
            name: format!("odd {number}").into(),
            kind: SpanKind::SERVER,
            start: UnixNanos(start),
            end: UnixNanos(start + number * 1_000_000),
            resource: service("shop"),
            ..Span::default()
        };
        change(&mut span);
        span
    };
    (1..).zip(changes).map(span).collect()
}

/// Returns a trace of 20,000 spans that is 500 levels deep and too large for one gRPC message.
fn long_trace() -> Vec<Span> {
    let resource = service("import");
    let text = AttrValue::from("x".repeat(200).as_str());
    let span = |number: u64| Span {
        trace_id: LONG_TRACE_ID,
        span_id: id(number),
        parent_span_id: (number > 1).then(|| id(number.saturating_sub(40).max(1))),
        name: "row".into(),
        start: UnixNanos((*NOW - 1_800) * SECOND + number * 1_000),
        end: UnixNanos((*NOW - 1_790) * SECOND),
        attributes: vec![Attribute::new("text", text.clone())],
        resource: resource.clone(),
        ..Span::default()
    };
    (1..=20_000).map(span).collect()
}
