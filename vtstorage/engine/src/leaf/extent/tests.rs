//! Checks that the merged results for extents that together cover all data equal the unrestricted result.

use crate::leaf::stream::LeafResultPart;
use crate::leaf::testing::{filter, single_column, spans};
use crate::leaf::tests::{
    DEFAULT_LAYOUT, SpanLayout, distinct, layouts, plan, ranges, run_plan, some_spans, view, view_with_epochs,
};
use crate::leaf::{CorruptionFlag, aggregate, execute, rows, tests};
use crate::store::StoreView;
use bytes::Bytes;
use common_cluster::{Extent, ExtentRange, Slot, SlotSet};
use common_model::date::Date;
use common_model::ids::{Epoch, TraceId};
use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{AggregateFunction, AggregateQuery, FunctionKind, GroupKey};
use common_plan::query::{
    Column, QueryPlan, QueryResult, QueryShape, RowOrder, RowProjection, SpanField, SpanFilter, TraceOrder,
};
use common_plan::wire::{WireSchema, decode_result};
use futures::StreamExt;
use futures::executor::block_on;
use proptest::collection::vec;
use proptest::prelude::*;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{Block, BlockId, CachePolicy, ChunkId, ChunkSource, StoredBlock};

const SLOTS: u16 = 16;
const EPOCHS: u32 = 3;

/// A random assignment of the data to nodes: `assigned[epoch][slot]` is the node that is queried, and `epochs` has the
/// epoch of each head batch and block.
#[derive(Clone, Debug)]
struct ExtentAssignment {
    nodes: usize,
    assigned: Vec<Vec<usize>>,
    epochs: Vec<Epoch>,
}

fn assignments() -> impl Strategy<Value = ExtentAssignment> {
    (1..4usize).prop_flat_map(|nodes| {
        let assigned = vec(vec(0..nodes, usize::from(SLOTS)), EPOCHS as usize);
        let epochs = vec((0..EPOCHS).prop_map(Epoch), 10);
        (assigned, epochs).prop_map(move |(assigned, epochs)| ExtentAssignment {
            nodes,
            assigned,
            epochs,
        })
    })
}

impl ExtentAssignment {
    fn view(&self, spans: &[Span], layout: SpanLayout) -> StoreView {
        view_with_epochs(spans, layout, |part| self.epochs[part])
    }

    fn extent(&self, node: usize) -> Extent {
        let range = |(epoch, assigned): (u32, &Vec<usize>)| ExtentRange {
            epochs: (Epoch(epoch), Epoch(if epoch + 1 == EPOCHS { u32::MAX } else { epoch })),
            slots: (0..SLOTS)
                .map(Slot)
                .filter(|slot| assigned[usize::from(slot.0)] == node)
                .collect(),
        };
        Extent {
            slots: SLOTS,
            ranges: (0..).zip(&self.assigned).map(range).collect(),
        }
    }

    /// Returns the merged result of all nodes.
    fn merged_result(&self, plan: &QueryPlan, view: &StoreView) -> QueryResult {
        let mut merged = QueryResult::empty_for(plan);
        for node in 0..self.nodes {
            let (parts, corruption) = query_extent(plan, self.extent(node), view).unwrap();
            parts.into_iter().for_each(|part| merged.merge(part));
            assert!(!corruption.is_set());
        }
        merged.finish(plan);
        merged
    }
}

fn query_extent(
    plan: &QueryPlan,
    extent: Extent,
    view: &StoreView,
) -> Result<(Vec<QueryResult>, CorruptionFlag), QueryError> {
    let corruption = CorruptionFlag::default();
    let query = tests::query(plan, view, QueryContext::unlimited())?;
    let parts = execute::start(query.restrict(extent, corruption.clone()))?;
    let parts = block_on(parts.collect::<Vec<_>>()).into_iter().map(|part| {
        part.map(|part| match part {
            LeafResultPart::Decoded(result) => result,
            LeafResultPart::Encoded(part) => decode_result(&part, WireSchema::V5).unwrap(),
        })
    });
    let parts = parts.collect::<Result<_, _>>()?;
    Ok((parts, corruption))
}

fn unrestricted(plan: &QueryPlan, view: &StoreView) -> QueryResult {
    run_plan(plan, view, QueryContext::unlimited()).unwrap()
}

/// Makes span ids unique, because the result for a duplicated span depends on which node holds it.
fn with_unique_ids(spans: Vec<Span>) -> Vec<Span> {
    let mut ids = std::collections::HashSet::new();
    distinct(spans)
        .into_iter()
        .filter(|span| ids.insert((span.trace_id, span.span_id)))
        .collect()
}

fn filters() -> impl Strategy<Value = SpanFilter> {
    prop_oneof![2 => Just(SpanFilter::All), 1 => filter()]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(32, 192)))]

    #[test]
    fn merged_traces_match_unrestricted_query(
        spans in spans(60).prop_map(with_unique_ids),
        filters in vec((filters(), ranges()), 1..4),
        layout in layouts(),
        assignment in assignments(),
        limit in 0..7usize,
        order in prop_oneof![Just(TraceOrder::Newest), Just(TraceOrder::Slowest)],
        ids in vec(0..8u8, 0..6),
    ) {
        let view = assignment.view(&spans, layout);
        let mut plans = vec![QueryPlan::traces_by_id(crate::leaf::testing::TENANT, ids.into_iter().map(|n| TraceId([n; 16])).collect())];
        for (filter, range) in filters {
            plans.push(plan(QueryShape::Search { limit, order }, filter.clone(), range));
            plans.push(plan(QueryShape::Ranking { limit, order }, filter, range));
        }
        for plan in plans {
            let (found, expected) = (assignment.merged_result(&plan, &view), unrestricted(&plan, &view));
            prop_assert_eq!(tests::comparable(found), tests::comparable(expected), "{:?}", plan);
        }
    }

    #[test]
    fn merged_rows_match_unrestricted_query(
        spans in spans(60).prop_map(distinct),
        columns in vec(single_column(), 0..6),
        filters in vec((filters(), ranges()), 1..4),
        order in rows::tests::order(),
        limit in 0..12usize,
        layout in layouts(),
        assignment in assignments(),
    ) {
        let view = assignment.view(&spans, layout);
        for (filter, range) in filters {
            let shape = rows::tests::query(RowProjection::Columns(columns.clone()), order.clone(), None);
            let all = plan(shape, filter.clone(), range);
            let (found, expected) = (assignment.merged_result(&all, &view), unrestricted(&all, &view));
            let strings = |result| rows::tests::comparable(rows::tests::parts(result), &columns);
            prop_assert_eq!(strings(found), strings(expected));
            // Each node returns its own top rows, so the merged result must contain every expected rank.
            let first = plan(rows::tests::query(RowProjection::Spans, order.clone(), Some(limit)), filter, range);
            let (found, expected) = (assignment.merged_result(&first, &view), unrestricted(&first, &view));
            let mut found = rows::tests::ranks(rows::tests::parts(found), &order);
            for rank in rows::tests::ranks(rows::tests::parts(expected), &order) {
                let index = found.iter().position(|found| *found == rank);
                prop_assert!(index.is_some(), "{} is missing", rank);
                index.map(|index| found.swap_remove(index));
            }
        }
    }

    #[test]
    fn merged_groups_match_unrestricted_query(
        spans in spans(60).prop_map(distinct),
        queries in vec((aggregate::tests::query(), filters(), ranges()), 1..4),
        layout in layouts(),
        assignment in assignments(),
    ) {
        let view = assignment.view(&spans, layout);
        let count = AggregateFunction { kind: FunctionKind::Count, columns: Vec::new(), condition: None };
        let by_minute = GroupKey {
            column: Column::Field(SpanField::Start),
            bucket: Some(common_plan::query::scalar::BucketSpec {
                size: common_plan::query::scalar::BucketSize::Number(60e9), offset: 0.0,
            }),
        };
        let counts = [Vec::new(), vec![by_minute]]
            .map(|by| (AggregateQuery { by, functions: vec![count.clone()] }, SpanFilter::All, TimeRange::ALL));
        for (query, filter, range) in queries.into_iter().chain(counts) {
            let plan = plan(QueryShape::Aggregate(query), filter, range);
            let (found, expected) = (assignment.merged_result(&plan, &view), unrestricted(&plan, &view));
            let groups = |result| aggregate::tests::comparable(aggregate::tests::groups(result));
            prop_assert_eq!(groups(found), groups(expected), "{:?}", plan);
            let plan = QueryPlan { shape: QueryShape::Columns, ..plan };
            let columns = |result| match result {
                QueryResult::Columns { spans, .. } => spans,
                other => panic!("expected columns, got {other:?}"),
            };
            let (found, expected) = (assignment.merged_result(&plan, &view), unrestricted(&plan, &view));
            prop_assert_eq!(columns(found), columns(expected), "{:?}", plan);
        }
    }
}

fn full_extent() -> Extent {
    let range = ExtentRange {
        epochs: (Epoch(0), Epoch(u32::MAX)),
        slots: SlotSet::all(SLOTS),
    };
    Extent {
        slots: SLOTS,
        ranges: vec![range],
    }
}

fn all_rows() -> QueryPlan {
    plan(
        rows::tests::query(RowProjection::Spans, RowOrder::Any, None),
        SpanFilter::All,
        TimeRange::ALL,
    )
}

fn number_of_rows(results: Vec<QueryResult>) -> usize {
    let parts = results.into_iter().flat_map(rows::tests::parts);
    parts.map(|part| part.len()).sum()
}

#[test]
fn extent_without_data_finds_and_scans_nothing() {
    let view = view(&some_spans(), DEFAULT_LAYOUT);
    let (results, _) = query_extent(&all_rows(), full_extent(), &view).unwrap();
    assert_eq!(number_of_rows(results), 49);
    let mut other_epoch = full_extent();
    other_epoch.ranges[0].epochs = (Epoch(1), Epoch(9));
    let no_slot = Extent {
        slots: SLOTS,
        ranges: Vec::new(),
    };
    for extent in [other_epoch, no_slot] {
        let (results, _) = query_extent(&all_rows(), extent, &view).unwrap();
        let [QueryResult::Rows { parts, stats }] = results.as_slice() else {
            panic!("{results:?}")
        };
        assert!(parts.is_empty() && stats.rows_scanned == 0, "{stats:?}");
    }
}

/// Simulates a broken disk: every chunk is missing.
struct MissingChunks;

impl ChunkSource for MissingChunks {
    fn chunk(&self, _: Date, block: BlockId, chunk: ChunkId, _: CachePolicy) -> Result<Bytes, StorageError> {
        Err(StorageError::MissingChunk {
            block: block.0,
            chunk: chunk.to_string(),
        })
    }
}

#[test]
fn unreadable_blocks_are_skipped_and_reported() {
    let mut spans = some_spans();
    // Names that do not fit in the header.
    for (number, span) in (0u64..).zip(&mut spans) {
        let word = |i: u64| {
            (number * 64 + i + 1)
                .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                .rotate_left(29)
        };
        span.name = (0..64).map(|i| format!("{:x}", word(i))).collect::<String>().into();
    }
    let view = view(&spans, DEFAULT_LAYOUT);
    let intact = view.blocks().next().unwrap().clone();
    let broken = Arc::new(StoredBlock::from(Block {
        chunks: Arc::new(MissingChunks),
        ..intact.open().unwrap()
    }));
    let heads = view.batches().cloned().collect();
    let catalog = view.partitions().next().unwrap().catalog.clone();
    let blocks = vec![broken, view.blocks().nth(1).unwrap().clone()];
    let corrupt_view = StoreView::from_parts(heads, blocks, catalog);
    let by_name = GroupKey {
        column: Column::Field(SpanField::Name),
        bucket: None,
    };
    let plans = [
        all_rows(),
        plan(
            QueryShape::Search {
                limit: 1_000,
                order: TraceOrder::Newest,
            },
            SpanFilter::All,
            TimeRange::ALL,
        ),
        plan(
            QueryShape::Aggregate(AggregateQuery {
                by: vec![by_name],
                functions: Vec::new(),
            }),
            SpanFilter::All,
            TimeRange::ALL,
        ),
    ];
    for plan in plans {
        assert!(
            run_plan(&plan, &corrupt_view, QueryContext::unlimited()).is_err(),
            "{plan:?}"
        );
        let (results, corruption) = query_extent(&plan, full_extent(), &corrupt_view).unwrap();
        assert!(corruption.is_set(), "{plan:?}");
        let found = results.into_iter().map(|result| match result {
            QueryResult::Rows { parts, .. } => parts.iter().map(|part| part.len()).sum::<usize>(),
            QueryResult::Traces { found, .. } => found.len(),
            QueryResult::Groups { groups, .. } => groups.len(),
            other => panic!("{other:?}"),
        });
        let rows = intact
            .open()
            .unwrap()
            .header
            .tenant_rows(crate::leaf::testing::TENANT)
            .len();
        assert_eq!(found.sum::<usize>(), 49 - rows, "{plan:?}");
    }
}
