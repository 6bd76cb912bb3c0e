//! Tests that group filters skip blocks, and never one with a match.

use super::*;
use crate::leaf::execute::start_local;
use crate::leaf::testing::{FilteredGroup, TENANT, batch, blocks, filter_or_search, spans};
use crate::leaf::tests::query;
use crate::store::{Engine, PartitionCatalog, StoreView, testing as store};
use bytes::Bytes;
use common_model::ids::SpanId;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::QueryContext;
use common_plan::query::{
    Column, CompareOp, FieldSearch, Predicate, QueryPlan, QueryShape, SpanField, SpanFilter, TraceOrder,
};
use futures::StreamExt as _;
use proptest::prelude::*;
use std::collections::BTreeSet;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockHeader, BlockId, CachePolicy, ChunkId, ChunkSource};
use vtstorage_format::rows::RowSource as _;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 512)))]

    #[test]
    fn no_block_with_a_match_is_skipped(
        spans in spans(40),
        filters in proptest::collection::vec(filter_or_search(), 1..32),
        spans_per_block in 1..6usize,
        max_columns in prop_oneof![3 => Just(1_024usize), 1 => 0..3usize],
    ) {
        let mut opened = Vec::new();
        for chunk in spans.chunks(spans_per_block) {
            for block in blocks(&[Arc::new(batch(chunk, 1_024))], max_columns, opened.len() as u64).0 {
                opened.push(block.open().unwrap());
            }
        }
        let group = FilteredGroup::new(opened.iter().collect());
        for filter in &filters {
            let compiled = RowFilter::compile(filter).unwrap();
            for (position, block) in opened.iter().enumerate() {
                let found = compiled.select(&mut block.rows(CachePolicy::Fill), TENANT, &[]).unwrap();
                let expected: Vec<u32> = found.map_or_else(Vec::new, |rows| rows.iter().collect());
                prop_assert_eq!(group.select(&compiled, position), expected, "{:?}", filter);
            }
        }
    }
}

/// Records which blocks are opened.
struct RecordingSource {
    inner: Arc<dyn ChunkSource>,
    opened: Arc<Mutex<BTreeSet<BlockId>>>,
}

impl ChunkSource for RecordingSource {
    fn chunk(&self, day: Date, block: BlockId, chunk: ChunkId, policy: CachePolicy) -> Result<Bytes, StorageError> {
        self.inner.chunk(day, block, chunk, policy)
    }

    fn header(&self, day: Date, block: BlockId) -> Result<Arc<BlockHeader>, StorageError> {
        self.opened.lock().insert(block);
        self.inner.header(day, block)
    }
}

fn anywhere(text: &str) -> SpanFilter {
    SpanFilter::AnyField(FieldSearch::everywhere(TextFilter::Phrase(text.into())).into())
}

/// Returns the number of blocks that a plan opens.
async fn count_opened_blocks(engine: &Engine, plan: &QueryPlan) -> usize {
    let opened: Arc<Mutex<BTreeSet<BlockId>>> = Arc::default();
    let stored = engine.view();
    let recording = stored.blocks().map(|block| {
        let source = Arc::new(RecordingSource {
            inner: block.chunks().clone(),
            opened: opened.clone(),
        });
        Arc::new(StoredBlock::from_summary(
            block.id,
            block.day,
            block.summary.clone(),
            source,
        ))
    });
    let view = StoreView::from_parts(Vec::new(), recording.collect(), PartitionCatalog::new(1).into());
    let mut query = query(plan, &view, QueryContext::unlimited()).unwrap();
    query.group_filters = GroupFilterProbe::new(engine.block_finder().group_filters(), &query.filter);
    let mut parts = start_local(query).unwrap();
    while let Some(part) = parts.next().await {
        part.unwrap();
    }
    opened.lock().len()
}

#[tokio::test]
async fn queries_open_only_the_blocks_that_have_a_value() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store::open(dir.path(), &[]);
    // Too few to be merged.
    for block in 0..7 {
        let message = store::message(&format!("shop {block}"), store::spans(block * 10, 10, 2));
        store::write(&engine, message).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    store::cover_all_blocks(&engine);
    drop(engine);
    let engine = store::open(dir.path(), &[]);

    let number = |text: &str| SpanFilter::text_equals(Column::span("number"), text);
    let service = |text: &str| SpanFilter::text_equals(Column::resource("service.name"), text);
    for (filter, expected) in [
        (number("25"), 1),
        (number("70"), 0),
        (service("shop 6"), 1),
        (SpanFilter::text_equals(Column::resource("absent"), "25"), 0),
        (SpanFilter::Or(vec![number("5"), service("shop 4")]), 2),
        (SpanFilter::And(vec![number("5"), service("shop 4")]), 0),
        (SpanFilter::Not(number("5").into()), 7),
    ] {
        let rows = store::all_spans_query();
        let ranking = QueryShape::Ranking {
            limit: 100,
            order: TraceOrder::Newest,
        };
        for shape in [rows.shape.clone(), ranking, QueryShape::Columns] {
            let plan = QueryPlan {
                filter: filter.clone(),
                shape,
                ..rows.clone()
            };
            assert_eq!(count_opened_blocks(&engine, &plan).await, expected, "{plan:?}");
        }
    }
}

#[tokio::test]
async fn integers_words_and_durations_rule_out_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store::open(dir.path(), &[]);
    for block in 0..7u64 {
        let span = |number: u64| Span {
            trace_id: store::trace_id(number),
            span_id: SpanId([1; 8]),
            start: store::noon(),
            end: UnixNanos(store::noon().0 + number),
            status_message: format!("order n{number} failed").into(),
            attributes: vec![
                Attribute::new("id", number as i64),
                match number % 2 {
                    0 => Attribute::new("mixed", number as i64),
                    _ => Attribute::new("mixed", number.to_string()),
                },
            ],
            ..Span::default()
        };
        let spans: Vec<Span> = (0..10)
            .map(|row| span(row * 10 + block))
            .chain([span(101 + block)])
            .collect();
        store::write(&engine, protobuf(&spans).into()).await.unwrap();
        engine.force_flush().await.unwrap();
    }
    store::cover_all_blocks(&engine);

    let test = |key: &str, predicate| SpanFilter::Test(Column::span(key), predicate);
    let equals = |number: i64| Predicate::Compare(CompareOp::Equal, number.into());
    let phrase = |text: &str| Predicate::Field(TextFilter::Phrase(text.into()));
    let message = |text| SpanFilter::Test(Column::Field(SpanField::StatusMessage), phrase(text));
    let at_least = |min| SpanFilter::Test(Column::Field(SpanField::Duration), Predicate::Int { min, max: 999 });
    for (filter, limit, expected) in [
        (test("id", equals(42)), 100, 1),
        (test("id", equals(49)), 100, 0),
        (test("id", phrase("42")), 100, 1),
        (test("id", Predicate::Exists), 100, 7),
        (test("mixed", equals(42)), 100, 1),
        (message("n42 failed"), 100, 1),
        (message("nowhere"), 100, 0),
        (message("failed"), 100, 7),
        (anywhere("n42"), 100, 1),
        (anywhere("nowhere"), 100, 0),
        // A duration or a time may be any number.
        (anywhere("49"), 100, 7),
        (at_least(106), 100, 2),
        (at_least(108), 100, 0),
        (SpanFilter::All, 1, 1),
    ] {
        let order = TraceOrder::Slowest;
        let plan = QueryPlan {
            filter,
            shape: QueryShape::Ranking { limit, order },
            ..store::all_spans_query()
        };
        assert_eq!(count_opened_blocks(&engine, &plan).await, expected, "{plan:?}");
    }
}

/// Returns a span whose values end with `digit`. It lasts as many nanoseconds as the next digit's order number.
fn customer_span(digit: u64) -> Span {
    Span {
        trace_id: store::trace_id(digit),
        span_id: SpanId([1; 8]),
        start: store::noon(),
        end: UnixNanos(store::noon().0 + 9_001 + digit),
        attributes: vec![
            Attribute::new("user", format!("user-471102{digit}")),
            Attribute::new("session", format!("550e8400-e29b-41d4-a716-44665544000{digit}")),
            Attribute::new("address", format!("203.0.113.7{digit}")),
            Attribute::new("commit", format!("b8b66c{digit}")),
            Attribute::new("order", 9_000 + digit as i64),
            Attribute::new("price", 120.25 + digit as f64),
            Attribute::new("is_first", digit == 0),
        ],
        ..Span::default()
    }
}

#[tokio::test]
async fn pasted_ids_open_only_the_blocks_that_have_them() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store::open(dir.path(), &[]);
    for block in 0..7 {
        store::write(&engine, protobuf(&[customer_span(block)]).into())
            .await
            .unwrap();
        engine.force_flush().await.unwrap();
    }
    store::cover_all_blocks(&engine);

    let plan_for = |text: &str| QueryPlan {
        filter: anywhere(text),
        ..store::all_spans_query()
    };
    for (text, expected) in [
        ("user-4711023", 1),
        ("user-4711029", 0),
        ("550e8400-e29b-41d4-a716-446655440003", 1),
        ("550e8400-e29b-41d4-a716-446655440009", 0),
        ("203.0.113.73", 1),
        ("203.0.113.79", 0),
        ("b8b66c3", 1),
        ("123.25", 1),
        ("true", 1),
        // Only digits and signs, but no integer.
        ("4711023-9003", 1),
        // A span id or a duration may be these.
        ("0101010101010101", 7),
        ("9003", 7),
    ] {
        assert_eq!(count_opened_blocks(&engine, &plan_for(text)).await, expected, "{text}");
    }

    // One block has the number as an attribute, and another as a duration.
    let view = engine.view();
    let mut query = query(&plan_for("9003"), &view, QueryContext::unlimited()).unwrap();
    query.group_filters = GroupFilterProbe::new(engine.block_finder().group_filters(), &query.filter);
    let text = TextFilter::Phrase("9003".into());
    let (mut with_text, mut with_match) = (0, 0);
    for block in view.blocks() {
        let read = query.read_block(block, |rows| {
            with_text += usize::from(rows.may_have_text(&text));
            query.matching_rows(rows)
        });
        with_match += usize::from(read.unwrap().is_some_and(|rows| !rows.is_empty()));
    }
    assert_eq!((with_text, with_match), (1, 2));
}

#[test]
fn a_search_that_is_ruled_out_reads_only_fixed_fields() {
    let spans = [customer_span(2), customer_span(3)];
    let block = blocks(&[Arc::new(batch(&spans, 1_024))], 1_024, 1).0.remove(0);
    let block = block.open().unwrap();
    let filter = RowFilter::compile(&anywhere("9003")).unwrap();
    let count = |rows: &mut BlockRows<'_>| filter.select(rows, TENANT, &[]).unwrap().unwrap().count();
    let mut rows = block.rows(CachePolicy::Fill);
    assert_eq!(count(&mut rows), 2);
    // This is untrue, so the result shows that the attribute is not read.
    rows.rule_out_text(TextFilter::Phrase("9003".into()).into());
    assert_eq!(count(&mut rows), 1);
}
