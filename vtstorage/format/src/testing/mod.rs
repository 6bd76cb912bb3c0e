//! Test helpers for the engine: generators of random OTLP requests, and in-memory blocks.

pub mod spans;

use super::block::{Block, BlockId, EncodedBlock, MemoryChunks};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, ArrayValue, InstrumentationScope, KeyValue, KeyValueList};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::{Event, Link};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status};
use proptest::prelude::*;
use std::sync::Arc;

/// The base start time of generated spans. It is at noon, so that a request crosses a day boundary only on purpose.
pub const NOON: u64 = 1_790_000_000_000_000_000 / common_model::time::NANOS_PER_DAY * common_model::time::NANOS_PER_DAY
    + common_model::time::NANOS_PER_DAY / 2;

/// Converts an encoded block into the block that a store would read back.
pub fn to_memory_block(encoded: EncodedBlock) -> Block {
    let header = super::block::BlockHeader::from_bytes(&encoded.header.to_bytes().unwrap()).unwrap();
    assert_eq!(header, encoded.header);
    Block {
        id: BlockId(1),
        day: encoded.day,
        header: Arc::new(header),
        chunks: Arc::new(MemoryChunks::new(encoded.chunks)),
    }
}

fn key() -> impl Strategy<Value = String> {
    prop_oneof![
        4 => prop::sample::select(vec!["http.route", "a", "b", "user.id", "", "größe"]).prop_map(String::from),
        1 => "[a-z]{1,6}",
    ]
}

fn scalar() -> impl Strategy<Value = Option<Value>> {
    prop_oneof![
        4 => prop::sample::select(vec!["", "x", "GET", "/api/v1/cart"]).prop_map(|s| Some(Value::StringValue(s.into()))),
        2 => "\\PC{0,12}".prop_map(|s| Some(Value::StringValue(s))),
        2 => (0i64..5).prop_map(|i| Some(Value::IntValue(i))),
        1 => any::<i64>().prop_map(|i| Some(Value::IntValue(i))),
        1 => any::<f64>().prop_map(|d| Some(Value::DoubleValue(d))),
        1 => any::<bool>().prop_map(|b| Some(Value::BoolValue(b))),
        1 => prop::collection::vec(any::<u8>(), 0..9).prop_map(|b| Some(Value::BytesValue(b))),
        1 => Just(None),
    ]
}

fn value() -> impl Strategy<Value = AnyValue> {
    let leaf = scalar().prop_map(|value| AnyValue { value });
    leaf.prop_recursive(2, 8, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(|values| AnyValue {
                value: Some(Value::ArrayValue(ArrayValue { values }))
            }),
            prop::collection::vec((key(), inner), 0..3).prop_map(|entries| {
                let values = entries.into_iter().map(|(k, v)| key_value(k, v)).collect();
                AnyValue {
                    value: Some(Value::KvlistValue(KeyValueList { values })),
                }
            }),
        ]
    })
}

fn key_value(key: String, value: AnyValue) -> KeyValue {
    KeyValue {
        key,
        value: Some(value),
        ..KeyValue::default()
    }
}

fn attributes() -> impl Strategy<Value = Vec<KeyValue>> {
    prop::collection::vec((key(), value()).prop_map(|(k, v)| key_value(k, v)), 0..6)
}

fn event() -> impl Strategy<Value = Event> {
    (any::<u64>(), key(), attributes(), 0u32..2).prop_map(|(time_unix_nano, name, attributes, dropped)| Event {
        time_unix_nano,
        name,
        attributes,
        dropped_attributes_count: dropped,
    })
}

fn link() -> impl Strategy<Value = Link> {
    (0u8..6, 0u8..4, key(), attributes(), 0u32..3).prop_map(|(trace, span, trace_state, attributes, flags)| Link {
        trace_id: if trace == 5 { vec![] } else { vec![trace + 1; 16] },
        span_id: vec![span; 8],
        trace_state,
        attributes,
        flags,
        dropped_attributes_count: flags / 2,
    })
}

fn span() -> impl Strategy<Value = Span> {
    let ids = (1u8..6, 1u8..9, 0u8..10);
    let times = (0u64..2_000_000, prop_oneof![0u64..5_000, any::<u64>()], 0u32..8);
    let lists = (
        attributes(),
        prop::collection::vec(event(), 0..3),
        prop::collection::vec(link(), 0..3),
    );
    (
        ids,
        times,
        lists,
        key(),
        0i32..7,
        prop::option::of((0i32..4, key())),
        (0u32..3, 0u32..2, key()),
    )
        .prop_map(
            |((trace, id, parent), (offset, length, day), (attributes, events, links), name, kind, status, rest)| {
                let start = NOON + offset + if day == 0 { common_model::time::NANOS_PER_DAY } else { 0 };
                let (flags, dropped, trace_state) = rest;
                Span {
                    trace_id: vec![trace; 16],
                    span_id: vec![id; 8],
                    parent_span_id: if parent == 0 { vec![] } else { vec![parent; 8] },
                    trace_state,
                    flags,
                    name,
                    kind,
                    start_time_unix_nano: start,
                    end_time_unix_nano: if length < 5_000 { start + length } else { length },
                    attributes,
                    dropped_attributes_count: dropped,
                    events,
                    dropped_events_count: dropped * 2,
                    links,
                    dropped_links_count: dropped * 3,
                    status: status.map(|(code, message)| Status { code, message }),
                }
            },
        )
}

/// Generates a request with a few spans in a few resource and scope groups.
pub fn request() -> impl Strategy<Value = ExportTraceServiceRequest> {
    let scope = (key(), attributes(), 0u32..2).prop_map(|(name, attributes, dropped)| InstrumentationScope {
        version: name.clone(),
        name,
        attributes,
        dropped_attributes_count: dropped,
    });
    let scope_spans =
        (prop::option::of(scope), prop::collection::vec(span(), 0..6), key()).prop_map(|(scope, spans, schema_url)| {
            ScopeSpans {
                scope,
                spans,
                schema_url,
            }
        });
    let service = prop::option::of(prop::sample::select(vec!["cart", "frontend", ""]));
    let resource = (attributes(), service).prop_map(|(mut attributes, service)| {
        let name = service.map(|s| AnyValue {
            value: Some(Value::StringValue(s.into())),
        });
        attributes.extend(name.map(|name| key_value("service.name".into(), name)));
        Resource {
            attributes,
            ..Resource::default()
        }
    });
    let group = (
        prop::option::of(resource),
        prop::collection::vec(scope_spans, 0..3),
        key(),
    )
        .prop_map(|(resource, scope_spans, schema_url)| ResourceSpans {
            resource,
            scope_spans,
            schema_url,
        });
    prop::collection::vec(group, 0..3).prop_map(|resource_spans| ExportTraceServiceRequest { resource_spans })
}

/// Returns a request that must never change: one span with every field set, followed by `plain` minimal spans.
pub fn fixed_request(plain: u64) -> ExportTraceServiceRequest {
    let attribute = |key: &str, value| key_value(key.into(), AnyValue { value });
    let list = ArrayValue {
        values: vec![AnyValue {
            value: Some(Value::IntValue(1)),
        }],
    };
    let map = KeyValueList {
        values: vec![attribute("inner", Some(Value::StringValue("x".into())))],
    };
    let attributes = vec![
        attribute("text", Some(Value::StringValue("größe".into()))),
        attribute("int", Some(Value::IntValue(-7))),
        attribute("double", Some(Value::DoubleValue(0.5))),
        attribute("bool", Some(Value::BoolValue(true))),
        attribute("bytes", Some(Value::BytesValue(vec![0, 255]))),
        attribute("list", Some(Value::ArrayValue(list))),
        attribute("map", Some(Value::KvlistValue(map))),
        attribute("empty", None),
        attribute("text", Some(Value::StringValue("again".into()))),
    ];
    let full = Span {
        trace_id: vec![1; 16],
        span_id: vec![2; 8],
        parent_span_id: vec![3; 8],
        trace_state: "a=b".into(),
        flags: 1,
        name: "full".into(),
        kind: 3,
        start_time_unix_nano: NOON,
        end_time_unix_nano: NOON + 1_000,
        attributes: attributes.clone(),
        dropped_attributes_count: 2,
        events: vec![Event {
            time_unix_nano: NOON + 10,
            name: "event".into(),
            attributes: attributes.clone(),
            dropped_attributes_count: 3,
        }],
        dropped_events_count: 4,
        links: vec![Link {
            trace_id: vec![4; 16],
            span_id: vec![5; 8],
            trace_state: "c=d".into(),
            attributes: attributes.clone(),
            dropped_attributes_count: 6,
            flags: 7,
        }],
        dropped_links_count: 8,
        status: Some(Status {
            code: 2,
            message: "broken".into(),
        }),
    };
    let plain = (0..plain).map(|n| {
        let random = xxhash_rust::xxh3::xxh3_64(&n.to_le_bytes());
        Span {
            trace_id: vec![10 + (n / 40) as u8; 16],
            span_id: (n + 1).to_be_bytes().to_vec(),
            name: ["read", "write"][(random % 2) as usize].into(),
            kind: 1 + (random % 5) as i32,
            start_time_unix_nano: NOON + n * 1_000,
            end_time_unix_nano: NOON + n * 1_000 + random % 100_000,
            attributes: vec![attribute("size", Some(Value::IntValue((random >> 20) as i64)))],
            ..Span::default()
        }
    });
    let scope = InstrumentationScope {
        name: "scope".into(),
        version: "1".into(),
        attributes: attributes.clone(),
        dropped_attributes_count: 1,
    };
    ExportTraceServiceRequest {
        resource_spans: vec![ResourceSpans {
            resource: Some(Resource {
                attributes: [
                    vec![attribute("service.name", Some(Value::StringValue("shop".into())))],
                    attributes,
                ]
                .concat(),
                ..Resource::default()
            }),
            scope_spans: vec![ScopeSpans {
                scope: Some(scope),
                spans: std::iter::once(full).chain(plain).collect(),
                schema_url: "scope's".into(),
            }],
            schema_url: "resource's".into(),
        }],
    }
}
