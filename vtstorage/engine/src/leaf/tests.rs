//! Compares complete plans over heads and blocks with the reference implementation.

mod huge_traces;

use super::query::LeafQuery;
use super::testing::{NOON, TENANT, batch, blocks, filter, other_tenant_batch, spans};
use super::*;
use crate::store::{HeadBatch, PartitionCatalog, StoreView};
use common_model::ids::{Epoch, TenantId, TraceId};
use common_model::span::{Span, SpanKind};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{
    CatalogQuery, Column, Predicate, QueryPlan, QueryResult, QueryShape, SpanFilter, TextMatch, TraceOrder,
};
use common_plan::schedule::QueryThreadPool;
use futures::StreamExt;
use futures::executor::block_on;
use proptest::prelude::*;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::StoredBlock;

/// A trace index that returns every block for every trace.
pub(super) struct AllBlocksIndex;

impl TraceIndex for AllBlocksIndex {
    fn blocks_of_traces(
        &self,
        view: &StoreView,
        _: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        Ok(vec![view.blocks().cloned().collect(); hashes.len()])
    }

    /// Low, because tests have few traces.
    fn lookups_per_block_scan(&self) -> usize {
        1
    }
}

pub(super) static POOL: LazyLock<Arc<QueryThreadPool>> =
    LazyLock::new(|| Arc::new(QueryThreadPool::new("test", 3).unwrap()));

/// Describes how spans are distributed over head batches and blocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpanLayout {
    pub(super) heads: usize,
    pub(super) blocks: usize,
    /// If true, each batch or block gets consecutive spans. Otherwise spans are assigned round-robin.
    pub(super) consecutive: bool,
    /// Column limit of blocks. Further attributes are spilled, and are read back after the others.
    pub(super) max_columns: usize,
}

pub(super) fn layouts() -> impl Strategy<Value = SpanLayout> {
    (0..4usize, 0..5usize, any::<bool>()).prop_map(|(heads, blocks, consecutive)| {
        let heads = if blocks == 0 { heads.max(1) } else { heads };
        SpanLayout {
            heads,
            blocks,
            consecutive,
            max_columns: 1_024,
        }
    })
}

pub(super) fn view(spans: &[Span], layout: SpanLayout) -> StoreView {
    view_with_epochs(spans, layout, |_| Epoch(0))
}

/// Like [`view`], with `epoch` giving the epoch of each head batch and block.
pub(super) fn view_with_epochs(spans: &[Span], layout: SpanLayout, epoch: impl Fn(usize) -> Epoch) -> StoreView {
    let parts = layout.heads + layout.blocks;
    let part = |number: usize| -> Vec<Span> {
        let belongs = |i: usize| {
            if layout.consecutive {
                i * parts / spans.len() == number
            } else {
                i % parts == number
            }
        };
        spans
            .iter()
            .enumerate()
            .filter(|(i, _)| belongs(*i))
            .map(|(_, span)| span.clone())
            .collect()
    };
    let other_tenant = Arc::new(other_tenant_batch());
    let batch_for_part = |number: usize| SpanBatch {
        epoch: epoch(number),
        ..batch(&part(number), 1_024)
    };
    let heads = (0..layout.heads).map(|number| HeadBatch::new(batch_for_part(number)));
    let heads = std::iter::once(HeadBatch::new(other_tenant_batch())).chain(heads);
    let catalog = PartitionCatalog::new(1_000);
    let mut stored = Vec::new();
    for number in layout.heads..parts {
        let mut batches = vec![Arc::new(batch_for_part(number))];
        if number % 2 == 0 {
            batches.push(Arc::new(SpanBatch {
                epoch: epoch(number),
                ..(*other_tenant).clone()
            }));
        }
        let (blocks, entries) = blocks(&batches, layout.max_columns, stored.len() as u64);
        stored.extend(blocks);
        catalog.apply(catalog.compute_change(entries.iter()));
    }
    StoreView::from_parts(heads.collect(), stored, catalog.into())
}

pub(super) fn query(plan: &QueryPlan, view: &StoreView, context: QueryContext) -> Result<LeafQuery, QueryError> {
    LeafQuery::new(
        plan.clone(),
        context,
        view.clone(),
        Arc::new(AllBlocksIndex),
        POOL.clone(),
    )
}

pub(super) fn start(
    plan: &QueryPlan,
    view: &StoreView,
    context: QueryContext,
) -> Result<common_plan::contract::QueryResultStream, QueryError> {
    execute::start_local(query(plan, view, context)?)
}

pub(super) fn run_plan(plan: &QueryPlan, view: &StoreView, context: QueryContext) -> Result<QueryResult, QueryError> {
    let mut merged = QueryResult::empty_for(plan);
    let mut parts = start(plan, view, context)?;
    block_on(async {
        while let Some(part) = parts.next().await {
            merged.merge(part?);
        }
        merged.finish(plan);
        Ok(merged)
    })
}

/// Formats a result without its scan statistics. Strings are compared because NaN does not equal itself.
pub(super) fn comparable(result: QueryResult) -> String {
    match result {
        QueryResult::Traces { found, .. } => format!("{found:#?}"),
        QueryResult::Summaries { found, .. } => format!("{found:#?}"),
        other => format!("{other:#?}"),
    }
}

fn check(plan: &QueryPlan, spans: &[Span], layout: SpanLayout) -> Result<(), TestCaseError> {
    let context = QueryContext::unlimited();
    let expected = common_memory_store::evaluate_plan(plan, spans, &context).unwrap();
    let found = run_plan(plan, &view(spans, layout), context).unwrap();
    prop_assert_eq!(comparable(found), comparable(expected), "{:?}", plan);
    Ok(())
}

pub(super) fn plan(shape: QueryShape, filter: SpanFilter, range: TimeRange) -> QueryPlan {
    QueryPlan {
        tenant: TENANT,
        range,
        filter,
        shape,
    }
}

pub(super) fn ranges() -> impl Strategy<Value = TimeRange> {
    let within = (0..1_000u64, 0..1_000u64)
        .prop_map(|(from, to)| TimeRange::new(UnixNanos(NOON + from * 1_000_000), UnixNanos(NOON + to * 1_000_000)));
    prop_oneof![Just(TimeRange::ALL), within]
}

/// Removes duplicate spans, as a store does.
pub(super) fn distinct(spans: Vec<Span>) -> Vec<Span> {
    let mut spans = common_model::span::dedup::deduplicate(spans);
    // Repeated keys are removed too, because a store moves them after the other attributes.
    for span in &mut spans {
        let lists = [&mut span.attributes].into_iter();
        let lists = lists.chain(span.events.iter_mut().map(|e| &mut e.attributes));
        for list in lists.chain(span.links.iter_mut().map(|l| &mut l.attributes)) {
            let mut keys = std::collections::HashSet::new();
            list.retain(|attribute| keys.insert(attribute.key.clone()));
        }
    }
    spans
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 512)))]

    #[test]
    fn search_results_match_the_reference(
        spans in spans(60).prop_map(distinct),
        filters in proptest::collection::vec((filter(), ranges()), 1..4),
        layout in layouts(),
        limit in 0..7usize,
        order in prop_oneof![Just(TraceOrder::Newest), Just(TraceOrder::Slowest)],
        with_duplicates in any::<bool>(),
    ) {
        let mut spans = spans;
        if with_duplicates {
            spans.extend(spans.clone());
        }
        for (filter, range) in filters {
            check(&plan(QueryShape::Ranking { limit, order }, filter.clone(), range), &spans, layout)?;
            check(&plan(QueryShape::Search { limit, order }, filter, range), &spans, layout)?;
        }
    }

    #[test]
    fn traces_are_complete_in_any_layout(
        spans in spans(60).prop_map(distinct),
        layout in layouts(),
        ids in proptest::collection::vec(0..8u8, 0..6),
    ) {
        let ids = ids.into_iter().map(|n| TraceId([n; 16])).collect();
        check(&QueryPlan::traces_by_id(TENANT, ids), &spans, layout)?;
    }

    #[test]
    fn catalog_covers_heads_and_blocks(
        spans in spans(40),
        layout in layouts(),
        max_columns in 0..6usize,
        service in proptest::sample::select(vec!["", "a", "ab", "shop", "nobody"]),
        kind in proptest::option::of(0..6i32),
    ) {
        let layout = SpanLayout { max_columns, ..layout };
        let operations = CatalogQuery::Operations { service: service.into(), kind: kind.map(SpanKind) };
        for request in [CatalogQuery::Services, operations, CatalogQuery::AttributeNames] {
            check(&QueryPlan::catalog(TENANT, request), &spans, layout)?;
        }
    }
}

pub(super) fn some_spans() -> Vec<Span> {
    let span = |n: u8| Span {
        trace_id: TraceId([n; 16]),
        span_id: common_model::ids::SpanId([n; 8]),
        start: UnixNanos(NOON),
        ..Span::default()
    };
    (1..50).map(span).collect()
}

fn search_all_plan() -> QueryPlan {
    plan(
        QueryShape::Search {
            limit: 1_000,
            order: TraceOrder::Newest,
        },
        SpanFilter::All,
        TimeRange::ALL,
    )
}

pub(super) const DEFAULT_LAYOUT: SpanLayout = SpanLayout {
    heads: 1,
    blocks: 2,
    consecutive: true,
    max_columns: 1_024,
};

/// A span with an implausible end time has no duration, in both heads and blocks.
#[test]
fn a_span_that_ends_centuries_later_is_not_the_slowest() {
    let mut spans = some_spans();
    spans[0].end = UnixNanos::MAX;
    spans[7].end = UnixNanos(NOON + 1_000);
    let slowest = QueryShape::Ranking {
        limit: 1,
        order: TraceOrder::Slowest,
    };
    let slowest = plan(slowest, SpanFilter::All, TimeRange::ALL);
    for (heads, blocks) in [(1, 0), (0, 1)] {
        let layout = SpanLayout {
            heads,
            blocks,
            ..DEFAULT_LAYOUT
        };
        let found = run_plan(&slowest, &view(&spans, layout), QueryContext::unlimited()).unwrap();
        assert!(
            matches!(&found, QueryResult::Traces { found, .. } if found.len() == 1 && found[0].rank == 1_000),
            "{layout:?}: {found:?}"
        );
    }
}

#[test]
fn query_respects_its_limits() {
    let view = view(&some_spans(), DEFAULT_LAYOUT);
    let complete = run_plan(&search_all_plan(), &view, QueryContext::unlimited()).unwrap();
    assert!(matches!(&complete, QueryResult::Traces { found, stats } if found.len() == 49 && stats.rows_scanned >= 49));
    let small = QueryContext::new(Duration::from_secs(60), 100);
    assert!(matches!(
        run_plan(&search_all_plan(), &view, small),
        Err(QueryError::OverBudget { .. })
    ));
    // Found traces use memory before any of their spans is read.
    let ranking = QueryShape::Ranking {
        limit: 1_000,
        order: TraceOrder::Newest,
    };
    let tight = QueryContext::new(Duration::from_secs(60), 1_000);
    assert!(matches!(
        run_plan(&plan(ranking, SpanFilter::All, TimeRange::ALL), &view, tight),
        Err(QueryError::OverBudget { .. })
    ));
    let expired = QueryContext::new(Duration::ZERO, usize::MAX);
    assert!(matches!(
        run_plan(&search_all_plan(), &view, expired),
        Err(QueryError::DeadlineExceeded(_))
    ));
    let cancelled = QueryContext::unlimited();
    cancelled.cancel();
    assert!(matches!(
        run_plan(&search_all_plan(), &view, cancelled),
        Err(QueryError::Cancelled)
    ));
}

#[test]
fn dropping_a_stream_cancels_and_draining_it_releases_memory() {
    let view = view(&some_spans(), DEFAULT_LAYOUT);
    let context = QueryContext::new(Duration::from_secs(60), 1 << 20);
    drop(start(&search_all_plan(), &view, context.clone()).unwrap());
    assert!(matches!(context.check(), Err(QueryError::Cancelled)));
    let context = QueryContext::new(Duration::from_secs(60), 1 << 20);
    run_plan(&search_all_plan(), &view, context.clone()).unwrap();
    context.reserve(1 << 20, "testing").unwrap();
}

#[test]
fn invalid_regex_is_rejected_before_execution() {
    let bad = SpanFilter::Test(Column::span("k"), Predicate::Text(TextMatch::Regex("(".into())));
    let plan = plan(
        QueryShape::Search {
            limit: 1,
            order: TraceOrder::Newest,
        },
        bad,
        TimeRange::ALL,
    );
    let view = view(
        &[],
        SpanLayout {
            heads: 1,
            blocks: 0,
            consecutive: false,
            max_columns: 1_024,
        },
    );
    assert!(matches!(
        start(&plan, &view, QueryContext::unlimited()),
        Err(QueryError::Invalid(_))
    ));
}
