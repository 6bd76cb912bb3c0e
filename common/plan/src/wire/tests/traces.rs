//! Tests of traces that are written field by field, without building `Span` values.

use crate::query::{QueryResult, ScanStats};
use crate::wire::{
    SpanTableWriter, WireAttrValue, WireSchema, WireSpanFields, decode_result, decode_result_with_cache,
};
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::ResourceCache;
use common_model::otlp::view::ValueView;
use common_model::span::{InstrumentationScope, Resource, Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use std::sync::Arc;

const TRACE: TraceId = TraceId([7; 16]);
const STATS: ScanStats = ScanStats {
    blocks_considered: 1,
    blocks_scanned: 2,
    rows_scanned: 3,
    bytes_read: 400,
};

/// A `ResourceSpans` with the attribute `a` = "b" and the schema URL "u".
const RESOURCE: &[u8] = &[
    0x0a, 0x0a, 0x0a, 0x08, 0x0a, 0x01, b'a', 0x12, 0x03, 0x0a, 0x01, b'b', 0x1a, 0x01, b'u',
];
/// A `ScopeSpans` of the scope "n".
const SCOPE: &[u8] = &[0x0a, 0x03, 0x0a, 0x01, b'n'];
/// An `ArrayValue` that contains 5.
const ARRAY: &[u8] = &[0x0a, 0x02, 0x18, 0x05];
/// A `KeyValueList` with `k` = 5.
const MAP: &[u8] = &[0x0a, 0x07, 0x0a, 0x01, b'k', 0x12, 0x02, 0x18, 0x05];

/// Encodes two traces. The first has one span with every field set and one empty span.
fn encoded() -> Vec<u8> {
    let mut out = SpanTableWriter::default();
    let resource = out.intern_resource(RESOURCE);
    let scope = out.intern_scope(SCOPE);
    assert_eq!(
        (out.intern_resource(RESOURCE), out.intern_scope(b"")),
        (resource, scope + 1)
    );
    let none = out.add_key_list([].into_iter());
    let some = out.add_key_list([Some(b"x".as_slice()), None, Some(b"y")].into_iter());
    out.begin_trace(9, TRACE);
    let full = WireSpanFields {
        span_id: SpanId([1; 8]),
        parent: Some(SpanId([2; 8])),
        name: b"name",
        kind: 3,
        start: 1_000,
        end: 1_500,
        trace_state: b"state",
        status: 2,
        status_message: b"broken",
        counts: [1, 2, 3, 4],
        events: 1,
        links: 1,
    };
    out.begin_span(&full);
    out.write_origin(resource, scope);
    let values = [ValueView::Array(ARRAY), ValueView::Map(MAP), ValueView::Map(MAP)];
    out.write_attributes(some, values.into_iter().map(WireAttrValue::View));
    out.write_optional_fields(&full);
    out.begin_list(1);
    out.write_event(full.start, 1_100, b"event", 6);
    out.write_attributes(none, [].into_iter());
    out.begin_list(1);
    out.write_link(TRACE, SpanId([3; 8]), b"", 5, 0);
    out.write_attributes(none, [].into_iter());
    let empty = WireSpanFields::default();
    out.begin_span(&empty);
    out.write_origin(resource, scope + 1);
    out.write_attributes(none, [].into_iter());
    out.write_optional_fields(&empty);
    out.begin_list(0);
    out.begin_list(0);
    out.begin_trace(8, TraceId([8; 16]));
    out.finish(STATS).unwrap()
}

pub(super) fn full() -> Span {
    let five = || AttrValue::Int(5);
    let resource = Resource {
        attributes: vec![Attribute::new("a", "b")],
        schema_url: "u".into(),
        ..Resource::default()
    };
    Span {
        trace_id: TRACE,
        span_id: SpanId([1; 8]),
        parent_span_id: Some(SpanId([2; 8])),
        trace_state: "state".into(),
        flags: 1,
        name: "name".into(),
        kind: SpanKind(3),
        start: UnixNanos(1_000),
        end: UnixNanos(1_500),
        attributes: vec![
            Attribute::new("x", AttrValue::Array(vec![five()])),
            Attribute::new("k", five()),
            Attribute::new("y", AttrValue::Map(vec![Attribute::new("k", five())])),
        ],
        dropped_attributes_count: 2,
        events: vec![SpanEvent {
            time: UnixNanos(1_100),
            name: "event".into(),
            attributes: Vec::new(),
            dropped_attributes_count: 6,
        }],
        dropped_events_count: 3,
        links: vec![SpanLink {
            trace_id: TRACE,
            span_id: SpanId([3; 8]),
            trace_state: "".into(),
            attributes: Vec::new(),
            dropped_attributes_count: 0,
            flags: 5,
        }],
        dropped_links_count: 4,
        status_code: StatusCode(2),
        status_message: "broken".into(),
        resource: Arc::new(resource),
        scope: Arc::new(InstrumentationScope {
            name: "n".into(),
            ..InstrumentationScope::default()
        }),
    }
}

#[test]
fn written_traces_round_trip() {
    common_testing::golden::assert_bytes_match("answers-v1.txt", "traces from their rows", &encoded());
    let QueryResult::Traces { found, stats } = decode_result(&encoded(), WireSchema::V5).unwrap() else {
        panic!("no traces")
    };
    assert_eq!(stats, STATS);
    let headers: Vec<_> = found.iter().map(|found| (found.rank, found.trace.trace_id)).collect();
    assert_eq!(headers, [(9, TRACE), (8, TraceId([8; 16]))]);
    assert_eq!(found[0].trace.spans[0], full());
    let empty = Span {
        trace_id: TRACE,
        resource: full().resource,
        ..Span::default()
    };
    assert_eq!(found[0].trace.spans[1..], [empty]);
    assert!(found[1].trace.spans.is_empty());
}

#[test]
fn truncated_or_corrupt_bytes_do_not_panic() {
    let original = encoded();
    let resources = ResourceCache::default();
    let decode_cached = |bytes: &[u8]| decode_result_with_cache(bytes, &resources, WireSchema::V5).ok();
    assert!(decode_cached(&original).is_some());
    for end in 0..original.len() {
        assert!(decode_result(&original[..end], WireSchema::V5).is_err(), "{end}");
    }
    for offset in 0..original.len() {
        for byte in [0, 1, 2, 9, 10, 11, 0x7f, 0x80, 0xff] {
            let mut changed = original.clone();
            changed[offset] = byte;
            // Compare the debug output, because a corrupted double may be a NaN.
            let results = [decode_result(&changed, WireSchema::V5).ok(), decode_cached(&changed)]
                .map(|result| format!("{result:?}"));
            assert_eq!(results[0], results[1], "byte {offset} is {byte}");
        }
    }
}

#[test]
fn invalid_otlp_is_rejected() {
    let write = |origin: &'static [u8], value| {
        let mut out = SpanTableWriter::default();
        let resource = out.intern_resource(origin);
        let scope = out.intern_scope(SCOPE);
        let keys = out.add_key_list([None].into_iter());
        out.begin_trace(1, TRACE);
        let span = WireSpanFields::default();
        out.begin_span(&span);
        out.write_origin(resource, scope);
        out.write_attributes(keys, [WireAttrValue::View(value)].into_iter());
        out.write_optional_fields(&span);
        decode_result(&out.finish(STATS).unwrap(), WireSchema::V5)
    };
    assert!(write(RESOURCE, ValueView::Map(MAP)).is_ok());
    assert!(write(&RESOURCE[1..], ValueView::Map(MAP)).is_err());
    assert!(write(RESOURCE, ValueView::Map(&MAP[1..])).is_err());
    assert!(
        write(RESOURCE, ValueView::Array(ARRAY)).is_err(),
        "an array is not many attributes"
    );
    assert!(write(RESOURCE, ValueView::Int(5)).is_err());
}
