//! Generates random spans, filters and plans, from domains small enough that filters match some of the spans.

mod filtered_group;
mod filters;

pub(crate) use filtered_group::FilteredGroup;
pub(crate) use filters::{filter, filter_or_search, single_column};

use bytes::Bytes;
use common_model::date::Date;
use common_model::ids::{Epoch, SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::{InstrumentationScope, Resource, Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use common_plan::query::regexp::FilterRegexp;
use common_plan::query::text_filter::{PatternAnchor, TextFilter, ValueType};
use common_plan::query::{
    ArithmeticOp, AttrLevel, Column, CompareOp, EventField, LinkField, Predicate, SpanExpr, SpanField, SpanFilter,
    TextMatch,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::HashMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{DecodeLimits, SpanBatch};
use vtstorage_format::block::{
    Block, BlockId, BlockOptions, CachePolicy, CatalogEntry, ChunkId, ChunkSource, PageCache, StoredBlock, encode,
};

pub(crate) const TENANT: TenantId = TenantId(7);

/// Noon of a fixed day. Generated spans start within one second of it.
pub(crate) const NOON: u64 = 20_000 * 86_400_000_000_000 + 43_200_000_000_000;

/// Returns the spans as the batch of a single request.
pub(crate) fn batch(spans: &[Span], max_columns: usize) -> SpanBatch {
    SpanBatch::decode(TENANT, Epoch(0), protobuf(spans), DecodeLimits { max_columns }).unwrap()
}

/// Returns a batch of another tenant that uses the same trace ids.
pub(crate) fn other_tenant_batch() -> SpanBatch {
    let attributes = vec![Attribute::new("stranger", "a"), Attribute::new("code", 500i64)];
    let span = |n: u8| Span {
        trace_id: trace_id(n),
        span_id: span_id(n),
        parent_span_id: Some(span_id(n + 1)),
        name: "stranger".into(),
        start: UnixNanos(NOON + u64::from(n)),
        end: UnixNanos(NOON + 10_000_000_000),
        attributes: attributes.clone(),
        resource: Arc::new(Resource {
            attributes: [vec![Attribute::new("service.name", "stranger")], attributes.clone()].concat(),
            ..Resource::default()
        }),
        scope: Arc::new(InstrumentationScope {
            attributes: attributes.clone(),
            ..InstrumentationScope::default()
        }),
        ..Span::default()
    };
    let spans: Vec<Span> = (1..8).map(span).collect();
    SpanBatch::decode(TenantId(3), Epoch(0), protobuf(&spans), DecodeLimits::default()).unwrap()
}

/// In-memory chunks with a page cache.
struct InMemoryChunks(HashMap<ChunkId, Bytes>, PageCache);

impl ChunkSource for InMemoryChunks {
    fn chunk(&self, _: Date, block: BlockId, chunk: ChunkId, _: CachePolicy) -> Result<Bytes, StorageError> {
        let missing = || StorageError::MissingChunk {
            block: block.0,
            chunk: chunk.to_string(),
        };
        self.0.get(&chunk).cloned().ok_or_else(missing)
    }

    fn page_cache(&self) -> Option<&PageCache> {
        Some(&self.1)
    }
}

/// Encodes the batches as in-memory blocks with ids starting at `first_id`. Also returns their catalog entries.
pub(crate) fn blocks(
    batches: &[Arc<SpanBatch>],
    max_columns: usize,
    first_id: u64,
) -> (Vec<Arc<StoredBlock>>, Vec<CatalogEntry>) {
    let options = BlockOptions {
        max_columns,
        ..BlockOptions::default()
    };
    let mut blocks = Vec::new();
    let mut catalog = Vec::new();
    for (number, block) in (first_id..).zip(encode(batches, &options).unwrap()) {
        let chunks = block.chunks.into_iter().map(|(id, bytes)| (id, bytes.into())).collect();
        catalog.extend(block.catalog);
        blocks.push(Arc::new(StoredBlock::from(Block {
            id: BlockId(number),
            day: block.day,
            header: Arc::new(block.header),
            chunks: Arc::new(InMemoryChunks(chunks, PageCache::new(1 << 20))),
        })));
    }
    (blocks, catalog)
}

const STRINGS: [&str; 10] = [
    "",
    "a",
    "ab",
    "aba",
    "a shop.500",
    "shop",
    "500",
    "0.5",
    "true",
    "/api/orders/17",
];
const KEYS: [&str; 4] = ["k", "code", "service.name", "http.route"];

fn text() -> impl Strategy<Value = Arc<str>> {
    select(&STRINGS[..]).prop_map(Arc::from)
}

fn int() -> impl Strategy<Value = i64> {
    select(vec![0, 1, -1, 500, (1 << 53) + 1, i64::MIN, i64::MAX])
}

fn double() -> impl Strategy<Value = f64> {
    select(vec![0.0, -0.0, 0.5, 500.0, -1.0, f64::NAN, f64::INFINITY, 1e300])
}

fn value() -> impl Strategy<Value = AttrValue> {
    prop_oneof![
        8 => text().prop_map(AttrValue::Str),
        4 => int().prop_map(AttrValue::Int),
        2 => double().prop_map(AttrValue::Double),
        1 => any::<bool>().prop_map(AttrValue::Bool),
        1 => Just(AttrValue::Empty),
        1 => Just(AttrValue::Bytes(Arc::from(&b"ab"[..]))),
        1 => text().prop_map(|t| AttrValue::Array(vec![AttrValue::Str(t), AttrValue::Int(1)])),
        1 => text().prop_map(|t| AttrValue::Map(vec![Attribute { key: "k".into(), value: AttrValue::Str(t) }])),
    ]
}

/// Generates attributes whose type is usually the same for a given key.
fn attributes() -> impl Strategy<Value = Vec<Attribute>> {
    let typed = prop_oneof![
        text().prop_map(|t| Attribute {
            key: "k".into(),
            value: AttrValue::Str(t)
        }),
        int().prop_map(|i| Attribute {
            key: "code".into(),
            value: AttrValue::Int(i)
        }),
        text().prop_map(|t| Attribute {
            key: "service.name".into(),
            value: AttrValue::Str(t)
        }),
    ];
    let any = (select(&KEYS[..]), value()).prop_map(|(key, value)| Attribute { key: key.into(), value });
    vec(prop_oneof![4 => typed, 1 => any], 0..4)
}

fn small_id() -> impl Strategy<Value = u8> {
    0..6u8
}

fn trace_id(n: u8) -> TraceId {
    TraceId([n; 16])
}

fn span_id(n: u8) -> SpanId {
    SpanId([n; 8])
}

fn count() -> impl Strategy<Value = u32> {
    select(vec![0, 0, 0, 1, u32::MAX])
}

fn nanos() -> impl Strategy<Value = u64> {
    prop_oneof![0..20u64, (0..1_000u64).prop_map(|ms| ms * 1_000_000)]
}

prop_compose! {
    fn event()(
        name in text(), time in nanos(), attributes in attributes(), dropped in count(),
    ) -> SpanEvent {
        SpanEvent { time: UnixNanos(NOON + time), name, attributes, dropped_attributes_count: dropped }
    }
}

prop_compose! {
    fn link()(
        trace in small_id(), span in small_id(), trace_state in text(), attributes in attributes(),
        dropped in count(), flags in count(),
    ) -> SpanLink {
        SpanLink {
            trace_id: trace_id(trace), span_id: span_id(span), trace_state, attributes,
            dropped_attributes_count: dropped, flags,
        }
    }
}

prop_compose! {
    fn origins()(
        resource in attributes(), scope in attributes(), name in text(), version in text(),
    ) -> (Arc<Resource>, Arc<InstrumentationScope>) {
        let resource = Resource { attributes: resource, ..Resource::default() };
        let scope = InstrumentationScope { name, version, attributes: scope, ..InstrumentationScope::default() };
        (Arc::new(resource), Arc::new(scope))
    }
}

prop_compose! {
    fn span()(
        ids in (1..6u8, 1..40u8, 0..40u8),
        texts in (text(), text(), text()),
        numbers in (0..7i32, 0..4i32, nanos(), -5..1_000i64, count()),
        lists in (attributes(), vec(event(), 0..3), vec(link(), 0..3)),
        dropped in (count(), count(), count()),
        origins in origins(),
    ) -> Span {
        let start = NOON + numbers.2;
        Span {
            trace_id: trace_id(ids.0),
            span_id: span_id(ids.1),
            parent_span_id: (ids.2 != 0).then(|| span_id(ids.2)),
            name: texts.0,
            trace_state: texts.1,
            status_message: texts.2,
            kind: SpanKind(numbers.0),
            status_code: StatusCode(numbers.1),
            start: UnixNanos(start),
            end: UnixNanos(start.saturating_add_signed(numbers.3)),
            flags: numbers.4,
            attributes: lists.0,
            events: lists.1,
            links: lists.2,
            dropped_attributes_count: dropped.0,
            dropped_events_count: dropped.1,
            dropped_links_count: dropped.2,
            resource: origins.0,
            scope: origins.1,
        }
    }
}

/// Generates sampling weights, indexed by trace number. Usually there are none.
fn weights() -> impl Strategy<Value = Vec<Option<u32>>> {
    let some = vec(select(vec![None, Some(1), Some(3), Some(20)]), 6);
    prop_oneof![2 => Just(Vec::new()), 1 => some]
}

/// Generates spans of a few traces, some of which share a resource.
pub(crate) fn spans(max_spans: usize) -> BoxedStrategy<Vec<Span>> {
    (vec(span(), 1..max_spans), vec(origins(), 1..4), weights())
        .prop_map(|(mut spans, origins, weights)| {
            for (i, span) in spans.iter_mut().enumerate() {
                if let Some(Some(weight)) = weights.get(usize::from(span.trace_id.0[0])) {
                    span.set_weight(*weight);
                }
                if i % 4 != 0 {
                    (span.resource, span.scope) = origins[i % origins.len()].clone();
                }
            }
            spans
        })
        .boxed()
}
