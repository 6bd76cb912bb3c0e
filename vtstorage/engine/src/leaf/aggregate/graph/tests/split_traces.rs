//! Tests for traces that are split over blocks: results are exact, and reads and memory usage are bounded.

use crate::leaf::aggregate::tests::{comparable, groups};
use crate::leaf::execute;
use crate::leaf::query::{CorruptionFlag, LeafQuery, TraceIndex};
use crate::leaf::testing::{NOON, batch, blocks};
use crate::leaf::tests::{POOL, plan};
use crate::store::{ArrivalIndex, HeadBatch, PartitionCatalog, StoreView};
use common_cluster::{Extent, ExtentRange, Slot, SlotSet};
use common_model::ids::{Epoch, SpanId, TenantId, TraceId};
use common_model::span::{Resource, Span, SpanKind, StatusCode};
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_model::value::Attribute;
use common_plan::contract::{CaveatReason, QueryContext};
use common_plan::query::graph::{CallFunction, PEER_SERVICE_KEYS, ServiceGraphQuery};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter};
use futures::StreamExt as _;
use futures::executor::block_on;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::{BlockId, StoredBlock};
use vtstorage_format::rows::DedupRevision;

const SECOND: u64 = 1_000_000_000;
const HOUR: u64 = 3_600 * SECOND;
const MIDNIGHT: u64 = NOON + NANOS_PER_DAY / 2;
const SLOTS: u16 = 4;

/// Blocks and heads in memory, with the spans that queries should see in them.
#[derive(Default)]
struct FakeStore {
    blocks: Vec<(Arc<StoredBlock>, Vec<Span>)>,
    head: Vec<Span>,
    next_block: u64,
    /// If set, queries run as those of a client.
    arrivals: Option<ArrivalIndex>,
}

/// An exact index that counts its lookups.
#[derive(Default)]
struct CountingIndex {
    blocks: HashMap<u64, Vec<Arc<StoredBlock>>>,
    lookups: AtomicUsize,
}

impl TraceIndex for CountingIndex {
    fn blocks_of_traces(
        &self,
        _: &StoreView,
        _: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        self.lookups.fetch_add(hashes.len(), Ordering::Relaxed);
        let blocks = |hash| self.blocks.get(hash).cloned().unwrap_or_default();
        Ok(hashes.iter().map(blocks).collect())
    }

    fn lookups_per_block_scan(&self) -> usize {
        1
    }
}

#[derive(PartialEq, Eq, Debug)]
struct QueryCost {
    blocks_scanned: u64,
    index_lookups: usize,
}

impl FakeStore {
    /// Stores spans of one day as a block.
    fn flush(&mut self, spans: Vec<Span>) {
        self.flush_under(Epoch(0), spans);
    }

    fn flush_under(&mut self, epoch: Epoch, spans: Vec<Span>) {
        let batch = Arc::new(SpanBatch {
            epoch,
            ..batch(&spans, 1_024)
        });
        let (mut blocks, _) = blocks(&[batch], 1_024, self.next_block);
        assert_eq!(blocks.len(), 1);
        self.next_block += 1;
        self.blocks.push((blocks.remove(0), spans));
    }

    /// Records that the following blocks are written from this time on.
    fn advance_to(&mut self, time: u64) {
        let arrivals = self.arrivals.get_or_insert_default();
        arrivals.restore(UnixNanos(time), BlockId(self.next_block));
    }

    /// Creates one block for each 6 s of traffic. The three services of a trace deliver their spans to three
    /// consecutive blocks.
    fn with_split_traces(block_count: u64, traces_per_block: u64) -> Self {
        let mut arrivals = vec![Vec::new(); block_count as usize];
        for number in 0..(block_count - 2) * traces_per_block {
            let block = number / traces_per_block;
            for (service, part) in (0..).zip(trace(number, NOON + number * 6 * SECOND / traces_per_block, 1)) {
                arrivals[(block + (number + service) % 3) as usize].extend(part);
            }
        }
        let mut store = Self::default();
        arrivals.into_iter().for_each(|spans| store.flush(spans));
        store
    }

    fn check(&self, range: TimeRange) -> QueryCost {
        self.check_with(range, QueryContext::unlimited(), None)
    }

    /// Asserts that the graph equals that of the reference implementation, and returns the cost of the query.
    fn check_with(&self, range: TimeRange, context: QueryContext, slots: Option<SlotSet>) -> QueryCost {
        let plan = plan(
            QueryShape::ServiceGraph(ServiceGraphQuery::summary()),
            SpanFilter::All,
            range,
        );
        let stored = self.blocks.iter().flat_map(|(_, spans)| spans).chain(&self.head);
        let is_requested = |span: &&Span| {
            let slot = Slot::for_trace(span.trace_id, SLOTS);
            slots.as_ref().is_none_or(|slots| slots.contains(slot))
        };
        let spans = common_model::span::dedup::deduplicate(stored.filter(is_requested).cloned().collect());
        let expected = groups(common_memory_store::evaluate_plan(&plan, &spans, &QueryContext::unlimited()).unwrap());
        assert!(!expected.is_empty());

        let index = Arc::new(self.index());
        let result = self.run_query(&plan, context, slots, index.clone());
        let QueryResult::Groups { groups, stats } = result else {
            panic!("{result:?}")
        };
        assert_eq!(comparable(groups), comparable(expected));
        QueryCost {
            blocks_scanned: stats.blocks_scanned,
            index_lookups: index.lookups.load(Ordering::Relaxed),
        }
    }

    fn index(&self) -> CountingIndex {
        let mut index = CountingIndex::default();
        for (block, spans) in &self.blocks {
            for span in spans {
                let blocks = index.blocks.entry(span.trace_id.hash()).or_default();
                if blocks.last().is_none_or(|last| last.id != block.id) {
                    blocks.push(block.clone());
                }
            }
        }
        index
    }

    fn run_query(
        &self,
        plan: &QueryPlan,
        context: QueryContext,
        slots: Option<SlotSet>,
        index: Arc<CountingIndex>,
    ) -> QueryResult {
        let heads = vec![HeadBatch::new(batch(&self.head, 1_024))];
        let blocks = self.blocks.iter().map(|(block, _)| block.clone()).collect();
        let view = StoreView::from_parts(heads, blocks, PartitionCatalog::new(0).into());
        let mut query = LeafQuery::new(plan.clone(), context, view, index, POOL.clone()).unwrap();
        query.max_trace_duration = Some(Duration::from_hours(24));
        query.arrivals.clone_from(&self.arrivals);
        query.is_for_client = self.arrivals.is_some();
        if let Some(slots) = slots {
            let epochs = (Epoch(0), Epoch(1));
            let ranges = vec![ExtentRange { epochs, slots }];
            query = query.restrict(Extent { slots: SLOTS, ranges }, CorruptionFlag::default());
        }
        let mut result = QueryResult::empty_for(plan);
        for part in block_on(execute::start_local(query).unwrap().collect::<Vec<_>>()) {
            result.merge(part.unwrap());
        }
        result.finish(plan);
        result
    }
}

/// Returns the spans of three services that call each other in a chain, grouped by service. Each span starts `gap`
/// nanoseconds after its parent.
fn trace(number: u64, start: u64, gap: u64) -> [Vec<Span>; 3] {
    let span = |depth: u64, service: &str, kind: SpanKind| Span {
        trace_id: TraceId(u128::from(number + 1).to_be_bytes()),
        span_id: SpanId((depth + 1).to_be_bytes()),
        parent_span_id: (depth > 0).then(|| SpanId(depth.to_be_bytes())),
        kind,
        start: UnixNanos(start + depth * gap),
        end: UnixNanos(start + depth * gap + 100 + number % 7),
        // If the query misses the child of a client span, it reports a call to this peer.
        attributes: Vec::from_iter(
            (kind == SpanKind::CLIENT).then(|| Attribute::new(PEER_SERVICE_KEYS[0], "unanswered")),
        ),
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("service.name", service)],
            ..Resource::default()
        }),
        ..Span::default()
    };
    [
        vec![span(0, "shop", SpanKind::SERVER), span(1, "shop", SpanKind::CLIENT)],
        vec![span(2, "cart", SpanKind::SERVER), span(3, "cart", SpanKind::CLIENT)],
        vec![span(4, "stock", SpanKind::SERVER)],
    ]
}

/// Returns the spans of several such traces, grouped by service.
fn traces(numbers: Range<u64>, start: u64, gap: u64) -> [Vec<Span>; 3] {
    let mut services = [const { Vec::new() }; 3];
    for number in numbers {
        for (spans, part) in services.iter_mut().zip(trace(number, start, gap)) {
            spans.extend(part);
        }
    }
    services
}

fn between(start: u64, end: u64) -> TimeRange {
    TimeRange::new(UnixNanos(start), UnixNanos(end))
}

#[test]
fn split_traces_are_joined_once_and_without_the_index() {
    let store = FakeStore::with_split_traces(8, 20);
    let cost = |blocks_scanned| QueryCost {
        blocks_scanned,
        index_lookups: 0,
    };
    assert_eq!(store.check(TimeRange::ALL), cost(8));
    assert_eq!(store.check(TimeRange::ALL), cost(0));
    // The range ends between a client span and its child.
    store.check(between(NOON + 6 * SECOND + 2, NOON + 18 * SECOND + 1));
}

#[test]
fn memory_does_not_grow_with_the_range() {
    // The ids of the 11,400 spans alone exceed the limit.
    let store = FakeStore::with_split_traces(40, 60);
    let context = QueryContext::new(Duration::from_secs(60), 160 << 10);
    let counts = ServiceGraphQuery {
        by: Vec::new(),
        functions: vec![CallFunction::Calls],
    };
    let plan = plan(QueryShape::ServiceGraph(counts), SpanFilter::All, TimeRange::ALL);
    let found = groups(store.run_query(&plan, context.clone(), None, Arc::new(store.index())));
    let calls: Vec<_> = comparable(found).into_iter().map(|(_, states)| states).collect();
    assert_eq!(calls, vec![vec![(38 * 60).to_string()]; 3]);
    assert_eq!(context.memory_used(), 0);
}

#[test]
fn a_late_fragment_invalidates_only_the_blocks_of_its_traces() {
    let mut store = FakeStore::with_split_traces(8, 20);
    let [shop, cart, stock] = traces(1_000..1_005, NOON + SECOND, 1);
    store.flush([shop, stock].concat());
    store.check(TimeRange::ALL);

    store.head = cart;
    assert_eq!(store.check(TimeRange::ALL).blocks_scanned, 1);
    let cart = std::mem::take(&mut store.head);
    store.flush(cart);
    assert_eq!(store.check(TimeRange::ALL).blocks_scanned, 2);
    assert_eq!(store.check(TimeRange::ALL).blocks_scanned, 0);

    // Simulates an erasure of these spans.
    store.blocks.pop();
    store.check(TimeRange::ALL);
}

#[test]
fn a_merge_leaves_the_calls_unchanged() {
    let mut store = FakeStore::with_split_traces(8, 20);
    store.check(TimeRange::ALL);
    let merged: Vec<Span> = store.blocks.drain(..2).flat_map(|(_, spans)| spans).collect();
    store.flush(merged);
    // Only the merged block and the two blocks that share traces with it are scanned.
    assert_eq!(store.check(TimeRange::ALL).blocks_scanned, 3);
}

#[test]
fn superseded_rows_invalidate_the_calls_of_their_children() {
    let mut store = FakeStore::default();
    traces(0..5, NOON, 1).into_iter().for_each(|spans| store.flush(spans));
    store.check(TimeRange::ALL);

    // Rows are ordered by trace and start, so this hides the client span of each trace in the first block.
    let (shop, spans) = &mut store.blocks[0];
    shop.superseded.add(DedupRevision::FIRST, [1, 3, 5, 7, 9]);
    let mut clients: Vec<Span> = spans.extract_if(.., |span| span.kind == SpanKind::CLIENT).collect();
    store.check(TimeRange::ALL);

    for client in &mut clients {
        client.status_code = StatusCode::ERROR;
    }
    store.flush(clients);
    store.check(TimeRange::ALL);
}

#[test]
fn calls_cross_midnight_and_gaps_of_hours() {
    for gap in [SECOND, 3 * HOUR] {
        let mut store = FakeStore::default();
        let start = MIDNIGHT - gap - gap / 2;
        traces(0..5, start, gap)
            .into_iter()
            .for_each(|spans| store.flush(spans));
        store.check(TimeRange::ALL);
        store.check(between(MIDNIGHT, MIDNIGHT + NANOS_PER_DAY));
        store.check(between(start + 4 * gap, start + 4 * gap));
    }
}

#[test]
fn calls_do_not_depend_on_when_each_service_starts() {
    let distances = [-23, -1, 0, 2, 30, 200].map(|hours: i64| hours * HOUR.cast_signed());
    for cart_distance in distances {
        for stock_distance in distances {
            let starts = [0, cart_distance, stock_distance].map(|distance| NOON.saturating_add_signed(distance));
            let mut store = FakeStore::default();
            for (service, start) in starts.into_iter().enumerate() {
                store.flush(traces(0..3, start, 1)[service].clone());
            }
            for start in starts {
                store.check(between(start, start + SECOND));
            }
        }
    }
}

#[test]
fn traces_with_a_recent_root_are_not_looked_up_before_the_horizon() {
    let mut store = FakeStore::default();
    for (day, numbers) in (0..).zip([0..1, 1..2, 2..3, 3..4]) {
        let start = NOON + day * NANOS_PER_DAY;
        store.flush(traces(numbers, start, 1).concat());
    }
    let last_day = NOON + 3 * NANOS_PER_DAY;
    assert_eq!(store.check(between(last_day, last_day + SECOND)).index_lookups, 0);
}

#[test]
fn new_traces_are_searched_for_only_in_the_earlier_blocks_that_are_new_too() {
    let mut store = FakeStore::default();
    // These are too many blocks to scan for three traces.
    for number in 10..20 {
        let start = NOON - (30 - number) * HOUR;
        store.advance_to(start);
        store.flush(trace(number, start, 1).concat());
    }
    store.advance_to(NOON - HOUR);
    // The clock of `stock` is three days behind.
    let [_, _, stock] = traces(0..3, NOON - 3 * NANOS_PER_DAY, 1);
    store.flush(stock);
    store.advance_to(NOON);
    let [shop, cart, _] = traces(0..3, NOON, 1);
    store.head = [shop, cart].concat();
    assert_eq!(store.check(between(NOON, NOON + SECOND)).index_lookups, 0);
}

/// Returns a store in which `earlier` arrived hours before `recent`, which is in the heads or in a block.
fn with_earlier_spans(earlier: Vec<Span>, recent: Vec<Span>, is_flushed: bool) -> FakeStore {
    let mut store = FakeStore::default();
    store.advance_to(NOON - 5 * HOUR);
    store.flush(earlier);
    store.advance_to(NOON - 3 * HOUR);
    store.advance_to(NOON);
    if is_flushed {
        store.flush(recent);
    } else {
        store.head = recent;
    }
    store
}

#[test]
fn a_recent_root_hides_no_earlier_parent_or_child() {
    let [early_shop, early_cart, early_stock] = trace(0, NOON - 5 * HOUR, 1);
    let [shop, cart, stock] = trace(0, NOON, 1);
    let second_root = Span {
        span_id: SpanId([9; 8]),
        ..shop[0].clone()
    };
    let with_second_root = (early_shop, [cart, stock, vec![second_root]].concat());
    let with_clock_ahead = ([early_cart, early_stock].concat(), shop);
    for (earlier, recent) in [with_second_root, with_clock_ahead] {
        for is_flushed in [false, true] {
            with_earlier_spans(earlier.clone(), recent.clone(), is_flushed).check(between(NOON, NOON + SECOND));
        }
    }
}

#[test]
fn a_new_trace_that_ends_in_a_database_is_not_looked_up() {
    let [shop, mut cart, _] = trace(0, NOON, 1);
    cart[1].attributes = vec![Attribute::new("db.system", "redis")];
    for is_flushed in [false, true] {
        let earlier = trace(1, NOON - 5 * HOUR, 1).concat();
        let store = with_earlier_spans(earlier, [shop.clone(), cart.clone()].concat(), is_flushed);
        assert_eq!(store.check(between(NOON, NOON + SECOND)).index_lookups, 0);
    }
}

#[test]
fn new_fragments_that_complete_each_other_are_not_looked_up() {
    let [shop, mut cart, stock] = traces(0..3, NOON, 1);
    cart.extend(stock);
    let mut store = with_earlier_spans(trace(9, NOON - 5 * HOUR, 1).concat(), shop, true);
    let range = between(NOON, NOON + SECOND);
    assert!(store.check(range).index_lookups > 0);

    store.head = cart.clone();
    assert_eq!(store.check(range).index_lookups, 0);
    store.head.clear();
    store.flush(cart);
    assert_eq!(store.check(range).index_lookups, 0);
}

#[test]
fn a_child_shortly_after_the_range_is_paired_with_a_client_at_its_start() {
    let mut store = FakeStore::default();
    let gap = 2 * HOUR;
    traces(0..5, NOON, gap).into_iter().for_each(|spans| store.flush(spans));
    store.check(between(NOON, NOON + 2 * gap - 300 * SECOND));
}

#[test]
fn a_client_in_the_heads_is_paired_with_a_child_hours_later() {
    let mut store = FakeStore::default();
    let [shop, cart, stock] = traces(0..100, NOON, HOUR);
    store.flush([cart, stock].concat());
    store.head = shop;
    store.check(TimeRange::ALL);
}

#[test]
fn a_few_early_traces_are_looked_up_instead_of_widening_the_window() {
    let mut store = FakeStore::default();
    let [shop, cart, stock] = traces(0..1, NOON - 3 * HOUR, 1);
    store.flush([cart, stock].concat());
    store.flush([shop, traces(1..100, NOON, 1).concat()].concat());
    // One lookup is for the early trace, and the others for its fragment without a root.
    assert!(store.check(TimeRange::ALL).index_lookups <= 3);
}

#[test]
fn cached_calls_belong_to_one_extent() {
    let store = FakeStore::with_split_traces(6, 40);
    for slots in [0..2, 2..4, 0..4] {
        let slots = slots.map(Slot).collect();
        store.check_with(TimeRange::ALL, QueryContext::unlimited(), Some(slots));
    }
}

#[test]
fn a_span_stored_under_two_epochs_is_one_call() {
    let mut store = FakeStore::default();
    let [shop, cart, stock] = traces(0..5, NOON, 1);
    store.flush_under(Epoch(1), [cart.clone(), stock].concat());
    store.flush_under(Epoch(0), [shop, cart].concat());
    store.check(TimeRange::ALL);
    store.check(TimeRange::ALL);
}

#[test]
fn the_first_span_with_an_id_is_the_parent_in_a_trace_of_any_size() {
    for padding in [0, 60] {
        let [shop, cart, stock] = trace(0, NOON, 1);
        let internal = |span_id| Span {
            span_id,
            parent_span_id: Some(stock[0].span_id),
            kind: SpanKind::INTERNAL,
            ..stock[0].clone()
        };
        let ids = (0..padding).map(|number| SpanId([100 + number; 8]));
        let others: Vec<Span> = ids.chain([shop[1].span_id]).map(internal).collect();
        let mut store = FakeStore::default();
        store.flush([shop, cart, stock, others].concat());
        store.check(TimeRange::ALL);
    }
}

#[test]
fn a_late_parent_in_the_heads_is_found_long_before_the_range() {
    let mut store = FakeStore::default();
    let gap = HOUR;
    let [shop, cart, stock] = traces(0..100, NOON, gap);
    let (clients, roots) = shop.into_iter().partition(|span| span.kind == SpanKind::CLIENT);
    store.flush([roots, cart, stock].concat());
    store.head = clients;
    store.check(between(NOON + 2 * gap, NOON + 2 * gap));
}

/// Returns a trace in so many blocks. Each has a client span that is answered in the next one, 20 minutes later.
fn long_loop(block_count: u64) -> FakeStore {
    let [shop, cart, _] = trace(0, 0, 1);
    let mut store = FakeStore::default();
    store.flush(vec![trace(0, NOON, 1)[0][0].clone()]);
    for number in 1..block_count {
        let start = UnixNanos(NOON + number * 1_200 * SECOND);
        let client_id = |number: u64| SpanId((10 * number + 1).to_be_bytes());
        let client = Span {
            span_id: client_id(number),
            start,
            end: start,
            ..shop[1].clone()
        };
        let server = Span {
            span_id: SpanId((10 * number + 2).to_be_bytes()),
            parent_span_id: Some(client_id(number - 1)),
            start,
            end: start,
            ..cart[0].clone()
        };
        store.flush(vec![client, server]);
    }
    store
}

#[test]
fn a_trace_in_hundreds_of_blocks_has_exact_calls() {
    let context = QueryContext::unlimited();
    let start = NOON + 280 * 1_200 * SECOND;
    long_loop(300).check_with(between(start, start), context.clone(), None);
    assert!(context.caveats().added().is_empty());
}

#[test]
fn the_calls_of_an_endless_trace_have_a_caveat() {
    let store = long_loop(1_200);
    let start = NOON + 1_199 * 1_200 * SECOND;
    let shape = QueryShape::ServiceGraph(ServiceGraphQuery::summary());
    let plan = plan(shape, SpanFilter::All, between(start, start));
    let context = QueryContext::unlimited();
    store.run_query(&plan, context.clone(), None, Arc::new(store.index()));
    let reasons = Vec::from_iter(context.caveats().added().into_iter().map(|caveat| caveat.reason));
    assert_eq!(reasons, [CaveatReason::LimitReached]);
}
