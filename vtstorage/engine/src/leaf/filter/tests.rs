//! Compares columnar filter evaluation with the reference semantics, on random spans.

mod pasted_values;

use super::*;
use crate::leaf::testing::{NOON, TENANT, batch, blocks, filter_or_search, other_tenant_batch, spans};
use common_model::ids::SpanId;
use common_model::otlp::decode;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_plan::contract::QueryContext;
use common_plan::query::{Column, CompareOp, eval};
use common_plan::schedule::QueryThreadPool;
use proptest::prelude::*;
use std::sync::Arc;
use vtstorage_format::batch::{BatchRows, SpanBatch, SpanReader};
use vtstorage_format::block::CachePolicy;

/// Returns the rows that match `filter` and `bounds` according to the reference evaluator.
fn expected(filter: &SpanFilter, bounds: &[FieldBound], spans: &[Span]) -> Vec<u32> {
    let compiled = filter.compile().unwrap();
    let within = |span: &Span| {
        bounds.iter().all(|bound| {
            let number = if bound.field == SpanField::Start {
                span.start.0
            } else {
                span.duration_nanos()
            };
            bound.min <= number && number <= bound.max
        })
    };
    let rows = spans.iter().enumerate();
    rows.filter(|(_, span)| within(span) && eval::matches(&compiled, span))
        .map(|(row, _)| row as u32)
        .collect()
}

fn read_spans(batch: &SpanBatch) -> Vec<Span> {
    let mut reader = SpanReader::new(batch);
    (0..batch.rows.len()).map(|row| reader.span(row).unwrap()).collect()
}

fn row_numbers(found: Option<RowSet>) -> Vec<u32> {
    found.map(|rows| rows.iter().collect()).unwrap_or_default()
}

fn bounds() -> impl Strategy<Value = Vec<FieldBound>> {
    let start = (0..1_000u64, 0..1_000u64).prop_map(|(from, to)| FieldBound {
        field: SpanField::Start,
        min: NOON + from * 1_000_000,
        max: NOON + to * 1_000_000,
    });
    let duration = (0..500u64).prop_map(|min| FieldBound {
        field: SpanField::Duration,
        min,
        max: u64::MAX,
    });
    prop_oneof![
        Just(Vec::new()),
        start.prop_map(|b| vec![b]),
        duration.prop_map(|b| vec![b])
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 512)))]

    #[test]
    fn head_batch_filtering_matches_the_reference(
        spans in spans(90),
        filters in proptest::collection::vec(filter_or_search(), 1..12),
        bounds in bounds(),
        max_columns in prop_oneof![Just(1_024usize), 0..3usize],
    ) {
        let batch = batch(&spans, max_columns);
        for filter in &filters {
            let compiled = RowFilter::compile(filter).unwrap();
            let found = compiled.select(&mut BatchRows::new(&batch), TENANT, &bounds).unwrap();
            prop_assert_eq!(row_numbers(found), expected(filter, &bounds, &spans), "{:?}", filter);
            let other = compiled.select(&mut BatchRows::new(&batch), TenantId(8), &bounds).unwrap();
            prop_assert_eq!(other, None);
        }
    }

    #[test]
    fn block_filtering_matches_the_reference(
        spans in spans(90),
        filters in proptest::collection::vec(filter_or_search(), 1..12),
        bounds in bounds(),
        max_columns in prop_oneof![Just(1_024usize), 0..3usize],
    ) {
        for block in blocks(&[Arc::new(batch(&spans, 1_024))], max_columns, 1).0 {
            let block = block.open().unwrap();
            let stored = read_spans(&block.to_batches().unwrap().remove(0));
            for filter in &filters {
                let compiled = RowFilter::compile(filter).unwrap();
                let found = compiled.select(&mut block.rows(CachePolicy::Fill), TENANT, &bounds).unwrap();
                prop_assert_eq!(row_numbers(found), expected(filter, &bounds, &stored), "{:?}", filter);
                let other = compiled.select(&mut block.rows(CachePolicy::NoFill), TenantId(8), &bounds).unwrap();
                prop_assert_eq!(other, None);
            }
        }
    }

    #[test]
    fn generated_spans_round_trip_through_a_batch(spans in spans(10), max_columns in 0..1_024usize) {
        let decoded = decode::spans(&protobuf(&spans)).unwrap();
        let batch = batch(&spans, max_columns);
        let mut reader = SpanReader::new(&batch);
        for (row, (span, decoded)) in spans.iter().zip(&decoded).enumerate() {
            // Compares `Debug` output, because NaN does not equal itself.
            prop_assert_eq!(format!("{span:?}"), format!("{decoded:?}"));
            if max_columns >= 16 && !has_repeated_keys(span) {
                prop_assert_eq!(format!("{span:?}"), format!("{:?}", reader.span(row).unwrap()));
            }
        }
    }
}

#[tokio::test]
async fn row_by_row_comparison_stops_when_the_query_is_cancelled() {
    let pool = QueryThreadPool::new("test", 1).unwrap();
    let context = QueryContext::unlimited();
    context.cancel();
    let compared = SpanFilter::compare(
        Column::Field(SpanField::Duration),
        CompareOp::Less,
        Column::span("code"),
    );
    let found = pool.execute(TENANT, &context, move || {
        let batch = other_tenant_batch();
        let filter = RowFilter::compile(&compared).unwrap();
        filter.select(&mut BatchRows::new(&batch), batch.tenant, &[])
    });
    let found = found.await.unwrap();
    assert!(
        matches!(found, Err(StorageError::Query(QueryError::Cancelled))),
        "{found:?}"
    );
}

/// A batch moves repeated keys after the other attributes, which changes their order.
fn has_repeated_keys(span: &Span) -> bool {
    let lists = [&span.attributes].into_iter();
    let lists = lists
        .chain(span.events.iter().map(|e| &e.attributes))
        .chain(span.links.iter().map(|l| &l.attributes));
    lists.into_iter().any(|list| {
        list.iter()
            .enumerate()
            .any(|(i, a)| list.iter().take(i).any(|b| a.key == b.key))
    })
}

#[test]
fn blocks_that_end_too_early_are_ruled_out_by_their_statistics() {
    let span = Span {
        trace_id: TraceId([1; 16]),
        span_id: SpanId([1; 8]),
        start: UnixNanos(NOON),
        end: UnixNanos(NOON + 1_000_000),
        ..Span::default()
    };
    let block = blocks(&[Arc::new(batch(&[span], 1_024))], 1_024, 1).0.remove(0);
    let block = block.open().unwrap();
    for (min_end, expected_rows) in [(NOON + 1_000_000, Some(1)), (NOON + 2_000_000, None)] {
        let ends_since = Predicate::Int {
            min: min_end.into(),
            max: i64::MAX.into(),
        };
        let filter = RowFilter::compile(&SpanFilter::Test(Column::Field(SpanField::End), ends_since)).unwrap();
        let summary = vtstorage_format::block::BlockSummary::from_header(&block.header);
        assert_eq!(filter.may_match_summary(&summary), expected_rows.is_some());
        let found = filter.select(&mut block.rows(CachePolicy::Fill), TENANT, &[]).unwrap();
        assert_eq!(found.map(|rows| rows.count()), expected_rows);
    }
}
