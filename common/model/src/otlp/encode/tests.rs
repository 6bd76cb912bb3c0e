//! Round-trip tests of span encoding, with this crate's decoders and with prost.

use super::*;
use crate::ids::{SpanId, TraceId};
use crate::otlp::{decode, json as otlp_json};
use crate::span::{InstrumentationScope, Resource, Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use crate::time::UnixNanos;
use crate::value::{AttrValue, Attribute};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message as _;
use std::sync::Arc;

fn values() -> Vec<Attribute> {
    let list = AttrValue::Array(vec![AttrValue::Empty, 0i64.into(), "".into()]);
    vec![
        Attribute::new("text", "a \"b\"\n\u{1}é"),
        Attribute::new("empty", ""),
        Attribute::new("no", false),
        Attribute::new("zero", 0i64),
        Attribute::new("least", i64::MIN),
        Attribute::new("half", 0.5),
        Attribute::new("infinite", f64::NEG_INFINITY),
        Attribute::new("bytes", AttrValue::Bytes([0, 255].as_slice().into())),
        Attribute::new("map", AttrValue::Map(vec![Attribute::new("list", list)])),
        Attribute::new("nothing", AttrValue::Empty),
    ]
}

/// Returns a span with every field set.
fn full(id: u8, service: &str) -> Span {
    let resource = Resource {
        attributes: vec![Attribute::new("service.name", service)],
        dropped_attributes_count: 1,
        schema_url: "https://example.com/1".into(),
    };
    let scope = InstrumentationScope {
        name: "lib".into(),
        version: "2".into(),
        attributes: values(),
        dropped_attributes_count: 3,
        schema_url: "https://example.com/2".into(),
    };
    Span {
        trace_id: TraceId([7; 16]),
        span_id: SpanId([id; 8]),
        parent_span_id: Some(SpanId([9; 8])),
        trace_state: "a=b".into(),
        flags: 257,
        name: "GET /".into(),
        kind: SpanKind::SERVER,
        start: UnixNanos(1_700_000_000_000_000_000),
        end: UnixNanos(1_700_000_000_000_000_500),
        attributes: values(),
        dropped_attributes_count: 4,
        events: vec![SpanEvent {
            time: UnixNanos(5),
            name: "exception".into(),
            attributes: values(),
            dropped_attributes_count: 5,
        }],
        dropped_events_count: 6,
        links: vec![
            SpanLink {
                trace_id: TraceId([8; 16]),
                span_id: SpanId([8; 8]),
                trace_state: "c=d".into(),
                attributes: values(),
                dropped_attributes_count: 7,
                flags: 1,
            },
            SpanLink::default(),
        ],
        dropped_links_count: 8,
        status_code: StatusCode::ERROR,
        status_message: "boom".into(),
        resource: resource.into(),
        scope: scope.into(),
    }
}

fn spans() -> Vec<Span> {
    let plain = Span {
        trace_id: TraceId([7; 16]),
        span_id: SpanId([1; 8]),
        kind: SpanKind(-1),
        ..Span::default()
    };
    vec![full(1, "a"), full(2, "b"), full(3, "a"), plain]
}

#[test]
fn spans_round_trip_through_protobuf() {
    let spans = spans();
    assert_eq!(decode::spans(&protobuf(&spans)).unwrap(), spans);
    // An independent decoder reads the same spans.
    let message = protobuf(&spans);
    let request = ExportTraceServiceRequest::decode(message.as_slice()).unwrap();
    assert_eq!(decode::spans(&request.encode_to_vec()).unwrap(), spans);
}

#[test]
fn messages_that_clients_dereference_are_present_even_if_empty() {
    let span = Span {
        links: vec![SpanLink::default()],
        attributes: vec![Attribute::new("nothing", AttrValue::Empty)],
        ..Span::default()
    };
    let request = ExportTraceServiceRequest::decode(protobuf([&span]).as_slice()).unwrap();
    let resource_spans = &request.resource_spans[0];
    let scope_spans = &resource_spans.scope_spans[0];
    let read = &scope_spans.spans[0];
    assert!(resource_spans.resource.is_some() && scope_spans.scope.is_some() && read.status.is_some());
    assert!(read.attributes[0].value.is_some() && read.links.len() == 1);
}

#[test]
fn adjacent_spans_share_their_resource_and_scope() {
    let spans = spans();
    let groups = |spans: Vec<&Span>| {
        let request = ExportTraceServiceRequest::decode(protobuf(spans).as_slice()).unwrap();
        request.resource_spans.len()
    };
    assert_eq!(groups(spans.iter().collect()), 4);
    assert_eq!(groups(group_by_origin(&spans)), 3);
    let ids: Vec<u8> = group_by_origin(&spans).iter().map(|span| span.span_id.0[0]).collect();
    assert_eq!(ids, [1, 3, 2, 1]);
    let shared = Arc::new(InstrumentationScope::default());
    let two = [1, 2].map(|id| Span {
        scope: shared.clone(),
        ..full(id, "a")
    });
    let request = ExportTraceServiceRequest::decode(protobuf(&two).as_slice()).unwrap();
    assert_eq!(request.resource_spans[0].scope_spans.len(), 1);
}

#[test]
fn spans_round_trip_through_json() {
    let spans = spans();
    for style in [OtlpJsonStyle::Otlp, OtlpJsonStyle::Protobuf] {
        let list = resource_spans_json(&protobuf(&spans), style).unwrap();
        let text = format!("{{\"resourceSpans\":{list}}}");
        let read = otlp_json::to_protobuf(text.as_bytes()).unwrap();
        assert!(read.skipped.is_empty(), "{}", read.skipped);
        assert_eq!(decode::spans(&read.otlp).unwrap(), spans, "{text}");
    }
}

#[test]
fn json_style_determines_the_format_of_ids_and_enums() {
    let span = Span {
        attributes: vec![Attribute::new("n", 5i64)],
        ..spans().remove(3)
    };
    let json = |style| {
        let span = Span {
            kind: SpanKind::CLIENT,
            ..span.clone()
        };
        let list = resource_spans_json(&protobuf([&span]), style).unwrap();
        serde_json::from_str::<serde_json::Value>(&list).unwrap()[0]["scopeSpans"][0]["spans"][0].clone()
    };
    let attributes = serde_json::json!([{"key": "n", "value": {"intValue": "5"}}]);
    assert_eq!(
        json(OtlpJsonStyle::Otlp),
        serde_json::json!({
            "traceId": "07070707070707070707070707070707", "spanId": "0101010101010101", "kind": 3, "attributes": attributes,
            "status": {},
        })
    );
    assert_eq!(
        json(OtlpJsonStyle::Protobuf),
        serde_json::json!({
            "traceId": "BwcHBwcHBwcHBwcHBwcHBw==", "spanId": "AQEBAQEBAQE=", "kind": "SPAN_KIND_CLIENT",
            "attributes": attributes, "status": {},
        })
    );
    assert!(resource_spans_json(b"\x0a\xff", OtlpJsonStyle::Otlp).is_err());
}

#[test]
fn span_type_becomes_an_attribute_and_is_restored_in_exports() {
    let read = |text: &str| {
        let converted = otlp_json::to_protobuf(text.as_bytes()).unwrap();
        assert!(converted.skipped.is_empty(), "{}", converted.skipped);
        decode::spans(&converted.otlp).unwrap()
    };
    let spans = read(r#"{"resourceSpans":[{"scopeSpans":[{"spans":[{"name":"a","type":"rpc.client"}]}]}]}"#);
    assert_eq!(spans[0].attributes, [Attribute::new("otel.span.type", "rpc.client")]);

    let exported = resource_spans_json(&protobuf_for_export(&spans), OtlpJsonStyle::Otlp).unwrap();
    assert!(exported.contains(r#""type":"rpc.client""#), "{exported}");
    assert_eq!(read(&format!("{{\"resourceSpans\":{exported}}}")), spans);
}
