//! Tests that whole-trace queries run in slices and within a window, so that memory does not grow with the time range
//! and cost does not grow with the retention.

use super::roots::{self, canonical_string, expected, grouped, root_is};
use crate::leaf::execute;
use crate::leaf::query::{LeafQuery, TraceIndex};
use crate::leaf::summaries::PreparedSpanGroups;
use crate::leaf::summaries::slices::SourceSlice;
use crate::leaf::testing::{NOON, TENANT, batch, blocks, filter};
use crate::leaf::tests::{POOL, layouts, plan, query, ranges, view};
use crate::store::{PartitionCatalog, StoreView};
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::traces::{
    RelationMode, SpanGroupKey, SpanGroupsQuery, SpanRelation, SpanSelector, SpanSetStage, SummariesQuery,
};
use common_plan::query::{
    Column, CompareOp, QueryPlan, QueryResult, QueryShape, ScanStats, SpanExpr, SpanField, SpanFilter, TraceField,
    TraceOrder,
};
use futures::StreamExt as _;
use futures::executor::block_on;
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{MemoryChunks, StoredBlock};

pub(super) const HOUR: u64 = 3_600_000_000_000;

/// Longer than any trace of [`hourly_traces`].
const MAX_TRACE_DURATION: Duration = Duration::from_secs(8 * 3_600);

/// Runs a span groups plan with one slice per block.
pub(super) fn groups_block_by_block(
    plan: &QueryPlan,
    view: &StoreView,
    max_trace_duration: Option<Duration>,
) -> QueryResult {
    let QueryShape::SpanGroups(shape) = &plan.shape else {
        panic!("{plan:?}")
    };
    let prepared = PreparedSpanGroups::new(plan, shape, None).unwrap();
    let context = QueryContext::unlimited();
    let mut query = query(plan, view, context.clone()).unwrap();
    query.max_trace_duration = max_trace_duration;
    let query = Arc::new(query);
    let (sender, receiver) = mpsc::channel();
    POOL.spawn(TENANT, &context, move || {
        let slices = SourceSlice::split_sources(&query, 0).unwrap();
        sender.send(prepared.group_slices(&query, &slices)).unwrap();
    });
    let (groups, _) = receiver.recv().unwrap().unwrap();
    let mut result = QueryResult::empty_for(plan);
    let stats = ScanStats::default();
    result.merge(QueryResult::Groups { groups, stats });
    result.finish(plan);
    result
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(32, 512)))]

    #[test]
    fn each_span_counts_in_exactly_one_slice(
        spans in roots::rooted_spans(), spread in layouts(), filter in prop_oneof![roots::condition(), filter()],
        stages in vec(prop_oneof![roots::stage(), super::stage()], 0..2), by in vec(roots::key(), 0..3),
        range in ranges(),
    ) {
        let plan = plan(grouped(stages, by), filter, range);
        let found = groups_block_by_block(&plan, &view(&spans, spread), None);
        prop_assert_eq!(canonical_string(found), expected(&plan, &spans), "{:?}", plan);
    }
}

pub(super) fn span(trace: u64, id: u8, name: &str, start: u64) -> Span {
    Span {
        trace_id: TraceId(u128::from(trace + 1).to_be_bytes()),
        span_id: SpanId([id; 8]),
        parent_span_id: (id > 1).then(|| SpanId([id - 1; 8])),
        name: name.into(),
        start: UnixNanos(start),
        end: UnixNanos(start + 1_000),
        ..Span::default()
    }
}

/// Returns traces that start in each of 60 hours. Each is a chain of three spans in three different hours. The first
/// trace of each hour lasts seven hours and ends in a span named `slow`. The others last two hours.
pub(super) fn hourly_traces(per_hour: u64) -> Vec<Span> {
    let trace = |number: u64| {
        let start = NOON + number / per_hour * HOUR + number % per_hour;
        let root = if number.is_multiple_of(3) { "checkout" } else { "browse" };
        let last = if number.is_multiple_of(per_hour) {
            span(number, 3, "slow", start + 7 * HOUR)
        } else {
            span(number, 3, "fast", start + 2 * HOUR)
        };
        [
            span(number, 1, root, start),
            span(number, 2, "call", start + HOUR),
            last,
        ]
    };
    (0..60 * per_hour).flat_map(trace).collect()
}

/// Returns a view with one block per hour. Opening a block outside `readable` fails the query.
pub(super) fn hourly_view(spans: &[Span], readable: RangeInclusive<u64>) -> StoreView {
    let mut hours: BTreeMap<u64, Vec<Span>> = BTreeMap::new();
    for span in spans {
        hours
            .entry((span.start.0 - NOON) / HOUR)
            .or_default()
            .push(span.clone());
    }
    let mut stored = Vec::new();
    for (hour, spans) in hours {
        let (encoded, _) = blocks(&[Arc::new(batch(&spans, 1_024))], 1_024, stored.len() as u64);
        for block in encoded {
            if readable.contains(&hour) {
                stored.push(block);
            } else {
                let no_chunks = Arc::new(MemoryChunks::new(Vec::new()));
                let summary = block.summary.clone();
                stored.push(Arc::new(StoredBlock::from_summary(
                    block.id, block.day, summary, no_chunks,
                )));
            }
        }
    }
    StoreView::from_parts(Vec::new(), stored, PartitionCatalog::new(1_000).into())
}

/// Finds the blocks of traces by the start times of their spans, without opening any.
struct StartTimeIndex(HashMap<u64, Vec<UnixNanos>>);

impl TraceIndex for StartTimeIndex {
    fn blocks_of_traces(
        &self,
        view: &StoreView,
        _: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        let blocks_of_trace = |hash| {
            let starts = &self.0[hash];
            let has_trace =
                |block: &&Arc<StoredBlock>| starts.iter().any(|start| block.summary.starts().contains(*start));
            view.blocks().filter(has_trace).cloned().collect()
        };
        Ok(hashes.iter().map(blocks_of_trace).collect())
    }

    fn lookups_per_block_scan(&self) -> usize {
        1
    }
}

pub(super) fn indexed_query(plan: &QueryPlan, spans: &[Span], view: &StoreView, context: &QueryContext) -> LeafQuery {
    let mut starts: HashMap<u64, Vec<UnixNanos>> = HashMap::new();
    for span in spans {
        starts.entry(span.trace_id.hash()).or_default().push(span.start);
    }
    let mut query = query(plan, view, context.clone()).unwrap();
    query.index = Arc::new(StartTimeIndex(starts));
    query
}

pub(super) fn run(
    plan: &QueryPlan,
    spans: &[Span],
    view: &StoreView,
    context: &QueryContext,
    max_trace_duration: Option<Duration>,
) -> Result<QueryResult, QueryError> {
    let mut query = indexed_query(plan, spans, view, context);
    query.max_trace_duration = max_trace_duration;
    run_query(query)
}

pub(super) fn run_query(query: LeafQuery) -> Result<QueryResult, QueryError> {
    let plan = &query.plan.clone();
    let mut result = QueryResult::empty_for(plan);
    for part in block_on(execute::start_local(query)?.collect::<Vec<_>>()) {
        result.merge(part?);
    }
    result.finish(plan);
    Ok(result)
}

pub(super) fn hours(first: u64, last: u64) -> TimeRange {
    TimeRange::new(UnixNanos(NOON + first * HOUR), UnixNanos(NOON + last * HOUR + HOUR / 2))
}

pub(super) fn named(name: &str) -> SpanFilter {
    SpanFilter::text_equals(Column::Field(SpanField::Name), name)
}

pub(super) fn descendants(ancestor: &str, descendant: &str) -> Vec<SpanSetStage> {
    vec![SpanSetStage::Select(SpanSelector::Related {
        relation: SpanRelation::Descendant,
        mode: RelationMode::Related,
        sides: Box::new((
            SpanSelector::Spans(named(ancestor)),
            SpanSelector::Spans(named(descendant)),
        )),
    })]
}

pub(super) fn longer_than(hours: u64) -> SpanFilter {
    let limit = SpanExpr::Value((hours * HOUR).cast_signed().into());
    SpanFilter::compare(SpanExpr::Trace(TraceField::Duration), CompareOp::Greater, limit)
}

pub(super) fn search(stages: Vec<SpanSetStage>, order: TraceOrder) -> QueryShape {
    QueryShape::Summaries(SummariesQuery {
        stages,
        ..SummariesQuery::new(20, order, 3, Vec::new())
    })
}

pub(super) fn count(stages: Vec<SpanSetStage>, by: Vec<SpanGroupKey>) -> QueryShape {
    QueryShape::SpanGroups(SpanGroupsQuery {
        stages,
        by,
        functions: vec![super::count_function()],
        per_field: Vec::new(),
    })
}

/// Returns searches with and without results, and groupings by root and by structure.
fn plans(range: TimeRange) -> Vec<QueryPlan> {
    let by_root = || {
        vec![SpanGroupKey {
            expr: SpanExpr::Trace(TraceField::RootName),
            bucket: None,
        }]
    };
    vec![
        plan(search(Vec::new(), TraceOrder::Newest), longer_than(6), range),
        plan(search(Vec::new(), TraceOrder::Slowest), longer_than(6), range),
        plan(search(Vec::new(), TraceOrder::Newest), root_is("checkout"), range),
        plan(
            search(descendants("checkout", "slow"), TraceOrder::Newest),
            SpanFilter::All,
            range,
        ),
        plan(
            search(descendants("fast", "call"), TraceOrder::Newest),
            SpanFilter::All,
            range,
        ),
        plan(count(Vec::new(), by_root()), SpanFilter::All, range),
        plan(
            count(descendants("checkout", "fast"), by_root()),
            SpanFilter::All,
            range,
        ),
    ]
}

#[test]
fn memory_does_not_grow_with_the_range() {
    // A list of the 18,000 trace parts alone would exceed the limit.
    let spans = hourly_traces(100);
    let view = hourly_view(&spans, 0..=u64::MAX);
    for plan in plans(TimeRange::ALL) {
        let context = QueryContext::new(Duration::from_secs(600), 640 << 10);
        let found = run(&plan, &spans, &view, &context, Some(MAX_TRACE_DURATION)).unwrap();
        assert_eq!(canonical_string(found), expected(&plan, &spans), "{plan:?}");
        assert_eq!(context.memory_used(), 0, "{plan:?}");
    }
}

#[test]
fn blocks_outside_the_window_are_not_opened() {
    // With one trace per hour the index is used, and with ten the blocks are scanned.
    for per_hour in [1, 10] {
        let spans = hourly_traces(per_hour);
        let view = hourly_view(&spans, 26..=46);
        // Hour 36 begins at midnight.
        for plan in plans(hours(35, 37)) {
            let found = run(
                &plan,
                &spans,
                &view,
                &QueryContext::unlimited(),
                Some(MAX_TRACE_DURATION),
            )
            .unwrap();
            assert_eq!(canonical_string(found), expected(&plan, &spans), "{plan:?}");
        }
        let plan = plan(search(Vec::new(), TraceOrder::Newest), longer_than(6), hours(35, 37));
        // Without a window and a selective index, the unreadable blocks are opened.
        assert!(run_query(query(&plan, &view, QueryContext::unlimited()).unwrap()).is_err());
    }
}

#[test]
fn a_found_trace_is_summarized_with_a_parent_outside_the_window() {
    let mut spans = hourly_traces(1);
    spans.push(span(1_000, 1, "order", NOON));
    spans.push(span(1_000, 2, "refund", NOON + 50 * HOUR));
    let plan = plan(search(Vec::new(), TraceOrder::Newest), named("refund"), hours(50, 50));
    let view = hourly_view(&spans, 0..=u64::MAX);
    let found = run(
        &plan,
        &spans,
        &view,
        &QueryContext::unlimited(),
        Some(MAX_TRACE_DURATION),
    )
    .unwrap();
    assert!(
        matches!(&found, QueryResult::Summaries { found, .. } if found.len() == 1 && found[0].root.is_some()),
        "{found:?}"
    );
    assert_eq!(canonical_string(found), expected(&plan, &spans));
}

#[test]
fn split_traces_are_ruled_out_without_being_loaded() {
    let spans = hourly_traces(10);
    let view = hourly_view(&spans, 0..=u64::MAX);
    let range = hours(35, 37);
    for plan in [
        plan(search(Vec::new(), TraceOrder::Newest), longer_than(8), range),
        plan(
            search(descendants("absent", "call"), TraceOrder::Newest),
            SpanFilter::All,
            range,
        ),
    ] {
        let result = run(
            &plan,
            &spans,
            &view,
            &QueryContext::unlimited(),
            Some(MAX_TRACE_DURATION),
        )
        .unwrap();
        let QueryResult::Summaries { found, stats } = result else {
            panic!("{result:?}")
        };
        assert!(found.is_empty());
        // The three blocks of the range are searched for candidates. Loading traces would count more.
        assert_eq!(stats.blocks_scanned, 3, "{plan:?}");
    }
}

#[test]
fn a_query_that_exceeds_its_memory_releases_what_it_reserved() {
    let spans = hourly_traces(10);
    let view = hourly_view(&spans, 0..=u64::MAX);
    let plan = plan(
        count(descendants("checkout", "fast"), Vec::new()),
        SpanFilter::All,
        TimeRange::ALL,
    );
    let context = QueryContext::new(Duration::from_secs(600), 1_000);
    let result = run(&plan, &spans, &view, &context, Some(MAX_TRACE_DURATION));
    assert!(matches!(result, Err(QueryError::OverBudget { .. })), "{result:?}");
    assert_eq!(context.memory_used(), 0);
}
