//! Tests that joined blocks spare queries the index, and that no way in which a trace is split changes a result.

use super::roots::{canonical_string, expected};
use super::slices::{self, HOUR, count, descendants, longer_than, run_query};
use crate::leaf::query::{LeafQuery, TraceIndex};
use crate::leaf::tests::POOL;
use crate::store::testing::{join_all_blocks, noon, open, restore_adjacency, stop_merges, write_spans};
use crate::store::{BlockFinder, Engine, StoreView};
use common_model::ids::TenantId;
use common_model::span::{Resource, Span, SpanKind};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::Attribute;
use common_plan::contract::QueryContext;
use common_plan::query::graph::ServiceGraphQuery;
use common_plan::query::traces::SpanGroupKey;
use common_plan::query::{QueryPlan, QueryShape, SpanExpr, SpanFilter, TraceField};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;

const SECOND: u64 = 1_000_000_000;
const TRACES_PER_BLOCK: u64 = 200;

/// So many that the ids of the first and the last are not close.
const BLOCKS: u64 = 40;

/// The queries cover the first blocks.
const QUERIED_BLOCKS: u64 = 3;

struct CountingIndex(BlockFinder, AtomicUsize);

impl TraceIndex for CountingIndex {
    fn blocks_of_traces(
        &self,
        view: &StoreView,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        self.1.fetch_add(hashes.len(), Ordering::Relaxed);
        self.0.blocks_of_traces(view, tenant, hashes)
    }

    /// Low, because the blocks are small.
    fn lookups_per_block_scan(&self) -> usize {
        32
    }
}

struct TestStore {
    engine: Arc<Engine>,
    spans: Vec<Span>,
}

impl TestStore {
    /// Stores one block per second. Each has new roots, and a child for half of the roots in the block before.
    async fn with_steady_traffic(path: &std::path::Path) -> Self {
        let engine = open(path, &[]);
        stop_merges(&engine);
        let mut store = Self {
            engine,
            spans: Vec::new(),
        };
        for block in 0..BLOCKS {
            let traces = block * TRACES_PER_BLOCK..(block + 1) * TRACES_PER_BLOCK;
            let roots = traces.clone().map(|trace| span(trace, 1, "order", time(block)));
            let continued = traces.filter_map(|trace| trace.checked_sub(TRACES_PER_BLOCK));
            let children = continued.step_by(2).map(|trace| span(trace, 2, "pay", time(block)));
            store.add_block(roots.chain(children).collect()).await;
        }
        store
    }

    async fn add_block(&mut self, spans: Vec<Span>) {
        write_spans(&self.engine, &spans).await;
        self.engine.force_flush().await.unwrap();
        self.spans.extend(spans);
    }

    /// Compares the results with the reference, and returns the most lookups that a query has needed.
    fn check_queries(&self) -> usize {
        let by_root = SpanGroupKey {
            expr: SpanExpr::Trace(TraceField::RootName),
            bucket: None,
        };
        let queries = [
            (count(Vec::new(), vec![by_root]), SpanFilter::All),
            (count(Vec::new(), Vec::new()), longer_than(1)),
            (count(descendants("order", "pay"), Vec::new()), SpanFilter::All),
        ];
        let lookups = queries.map(|(shape, filter)| self.check_query(shape, filter));
        lookups.into_iter().max().unwrap()
    }

    fn check_query(&self, shape: QueryShape, filter: SpanFilter) -> usize {
        let plan = QueryPlan {
            tenant: TenantId(0),
            range: TimeRange::new(UnixNanos(time(0)), UnixNanos(time(QUERIED_BLOCKS) - 1)),
            filter,
            shape,
        };
        let index = Arc::new(CountingIndex(self.engine.block_finder(), 0.into()));
        let (context, view) = (QueryContext::unlimited(), self.engine.view());
        let mut query = LeafQuery::new(plan.clone(), context, view, index.clone(), POOL.clone()).unwrap();
        query.adjacency = index.0.adjacency();
        let found = canonical_string(run_query(query).unwrap());
        assert_eq!(found, expected(&plan, &self.spans), "{plan:?}");
        index.1.load(Ordering::Relaxed)
    }
}

/// Returns a server span of the service that has the span's name.
fn span(trace: u64, id: u8, name: &str, start: u64) -> Span {
    Span {
        kind: SpanKind::SERVER,
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("service.name", name)],
            ..Resource::default()
        }),
        ..slices::span(trace, id, name, start)
    }
}

fn time(block: u64) -> u64 {
    noon().0 - HOUR + block * SECOND
}

#[tokio::test]
async fn only_scattered_traces_are_looked_up_once_their_blocks_are_joined() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = TestStore::with_steady_traffic(dir.path()).await;
    assert!(store.check_queries() >= (QUERIED_BLOCKS * TRACES_PER_BLOCK) as usize);
    join_all_blocks(&store.engine);
    assert_eq!(store.check_queries(), 0);

    // An earlier root, and a much later child. Neither is visible in the blocks of the range.
    let late = vec![
        span(1, 9, "retry", time(0) - 2 * HOUR),
        span(5, 2, "pay", time(0) + 3 * HOUR),
    ];
    store.add_block(late).await;
    assert_eq!(store.check_queries(), 0, "the new block is scanned");
    join_all_blocks(&store.engine);
    assert_eq!(store.check_queries(), 2);
}

#[tokio::test]
async fn the_service_graph_needs_no_lookups_once_its_blocks_are_joined() {
    let dir = tempfile::tempdir().unwrap();
    let store = TestStore::with_steady_traffic(dir.path()).await;
    let graph = || QueryShape::ServiceGraph(ServiceGraphQuery::summary());
    assert!(store.check_query(graph(), SpanFilter::All) > 0);
    join_all_blocks(&store.engine);
    assert_eq!(store.check_query(graph(), SpanFilter::All), 0);
}

#[tokio::test]
async fn a_distant_block_with_many_late_spans_is_a_neighbor() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = TestStore::with_steady_traffic(dir.path()).await;
    join_all_blocks(&store.engine);
    for (span_id, start) in [(8, time(0) - 2 * HOUR), (9, time(0) - 24 * HOUR)] {
        let earlier_roots = (0..50).map(|trace| span(trace, span_id, "retry", start));
        store.add_block(earlier_roots.collect()).await;
        join_all_blocks(&store.engine);
        assert_eq!(store.check_queries(), 0);
    }
}

#[tokio::test]
async fn roots_in_other_partitions_are_found() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = TestStore::with_steady_traffic(dir.path()).await;
    join_all_blocks(&store.engine);
    for (trace, days) in [(3, 1), (4, 2)] {
        let root = span(trace, 1, "earlier", time(0) - days * 24 * HOUR);
        let others = (0..BLOCKS).map(|other| span(1_000_000 + other, 1, "other", root.start.0));
        store.add_block(others.chain([root.clone()]).collect()).await;
        store.check_queries();
        join_all_blocks(&store.engine);
        store.check_queries();
    }
}

#[tokio::test]
async fn joined_blocks_are_remembered_across_restarts_and_forgotten_when_merged() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = TestStore::with_steady_traffic(dir.path()).await;
    store.add_block(vec![span(1, 9, "retry", time(0) - 2 * HOUR)]).await;
    join_all_blocks(&store.engine);
    let TestStore { engine, spans } = store;
    drop(engine);

    let engine = open(dir.path(), &[]);
    restore_adjacency(&engine);
    let store = TestStore { engine, spans };
    assert!(store.check_queries() <= 1);
    store.engine.force_merge().await.unwrap();
    store.check_queries();
    join_all_blocks(&store.engine);
    let adjacency = store.engine.block_finder().adjacency();
    let view = store.engine.view();
    assert!(view.blocks().count() < BLOCKS as usize);
    assert!(
        view.partitions()
            .all(|partition| adjacency.unjoined(partition).count() == 0)
    );
    store.check_queries();
}
