//! Rollups of calls whose spans are far apart in time, or become visible at different moments.

use super::rebalancing::write_block;
use super::*;
use crate::store::testing::{join_all_blocks, stop_merges};
use common_model::ids::Epoch;
use common_model::time::NANOS_PER_DAY;
use common_plan::contract::CaveatReason;
use vtstorage_format::rollup::{MergeLimits, RollupCorrection, merge_rollups};

const SECONDS_PER_DAY: u64 = 86_400;

/// Returns the spans of `web` and those of `cart`. Each side starts so many minutes before [`first_start`].
fn sides(numbers: Range<u64>, minutes_earlier: [u64; 2]) -> [Vec<Span>; 2] {
    let mut sides = [Vec::new(), Vec::new()];
    for (index, mut span) in numbers.flat_map(|number| trace(number).into_iter().enumerate()) {
        let side = usize::from(index == 2);
        span.start.0 -= minutes_earlier[side] * MINUTE;
        span.end.0 -= minutes_earlier[side] * MINUTE;
        sides[side].push(span);
    }
    sides
}

/// Asserts that a scan and the rollups give the calls that the reference store finds in `spans`. Returns the number of
/// calls that came from rollups.
async fn check(engine: &Engine, extent: &Extent, spans: &[Span]) -> u64 {
    let calls = ServiceGraphQuery {
        by: Vec::new(),
        functions: vec![CallFunction::Calls, CallFunction::ClientOnly],
    };
    let plan = QueryPlan {
        range: TimeRange::ALL,
        ..plan(SpanFilter::All, QueryShape::ServiceGraph(calls))
    };
    let expected = common_memory_store::evaluate_plan(&plan, spans, &QueryContext::unlimited()).unwrap();
    let expected = groups_by_key(&expected);
    let (scanned, _) = run(engine, &plan, extent, QueryContext::unlimited(), false).await;
    assert_eq!(scanned, expected);
    let (rolled_up, rollup_rows) = run(engine, &plan, extent, QueryContext::unlimited(), true).await;
    assert_eq!(rolled_up, expected);
    rollup_rows
}

/// Returns the extent with all slots from this epoch on.
fn since_epoch(epoch: u32) -> Extent {
    let mut extent = Extent::all(SLOTS);
    extent.ranges[0].epochs.0 = Epoch(epoch);
    extent
}

async fn check_late_side(traces: u64, minutes_earlier: [u64; 2], late_side: usize) {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    stop_merges(&engine);
    let extent = Extent::all(SLOTS);
    let sides = sides(0..traces, minutes_earlier);
    let all = sides.concat();
    write_spans(&engine, &sides[1 - late_side]).await;
    engine.force_flush().await.unwrap();
    build_rollups(&engine, &extent).await;

    write_spans(&engine, &sides[late_side]).await;
    check(&engine, &extent, &all).await;
    engine.force_flush().await.unwrap();
    check(&engine, &extent, &all).await;
    join_all_blocks(&engine);
    build_rollups(&engine, &extent).await;
    assert!(check(&engine, &extent, &all).await >= traces);
}

#[tokio::test]
async fn late_parents_and_children_are_found_at_any_distance() {
    // In the last two cases, the clock of `cart` is wrong.
    for minutes_earlier in [[45, 0], [3 * 24 * 60, 0], [0, 20 * 60], [0, 3 * 24 * 60]] {
        for late_side in [0, 1] {
            check_late_side(100, minutes_earlier, late_side).await;
        }
    }
}

#[tokio::test]
async fn parents_that_arrive_in_bulk_complete_the_calls_of_a_later_rollup() {
    check_late_side(1_100, [45, 0], 0).await;
}

#[tokio::test]
async fn parents_that_are_stored_before_their_epoch_is_queried_count_once_it_is() {
    for is_built_first in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &FLAGS);
        stop_merges(&engine);
        let [callers, servers] = sides(0..100, [45, 0]);
        let others = sides(100..200, [0, 0]).concat();
        let new_epoch = [servers, others].concat();
        write_block(&engine, 2, &new_epoch).await;
        if is_built_first {
            build_rollups(&engine, &since_epoch(2)).await;
        }
        write_block(&engine, 1, &callers).await;
        build_rollups(&engine, &since_epoch(2)).await;
        assert!(check(&engine, &since_epoch(2), &new_epoch).await > 0);

        let all = [callers, new_epoch].concat();
        check(&engine, &since_epoch(1), &all).await;
        build_rollups(&engine, &since_epoch(1)).await;
        assert_eq!(check(&engine, &since_epoch(1), &all).await, 400);
    }
}

#[tokio::test]
async fn an_epoch_without_the_traces_of_a_rollup_leaves_it_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let [old, new] = [0..100, 100..200].map(|numbers| sides(numbers, [0, 0]).concat());
    write_block(&engine, 1, &old).await;
    write_block(&engine, 2, &new).await;
    build_rollups(&engine, &since_epoch(2)).await;
    assert_eq!(check(&engine, &since_epoch(1), &[old, new].concat()).await, 200);
}

#[tokio::test]
async fn a_rewrite_that_drops_superseded_parents_changes_no_call() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    stop_merges(&engine);
    let [kept, moved] = [0..8, 8..SLOTS].map(|slots| Extent::for_slots(SLOTS, slots.map(Slot).collect()));
    let mut spans = sides(0..200, [0, 0]).concat();
    write_block(&engine, 0, &spans).await;
    let kept_slots = kept.slot_set();
    spans.retain(|span| kept_slots.contains(Slot::for_trace(span.trace_id, SLOTS)));
    let mut updated = Vec::new();
    for client in spans.iter_mut().filter(|span| span.kind == SpanKind::CLIENT).take(20) {
        client.attributes.push(Attribute::new("result", "cached"));
        updated.push(client.clone());
    }
    write_spans(&engine, &updated).await;
    build_rollups(&engine, &kept).await;
    assert!(check(&engine, &kept, &spans).await > 0);

    assert!(engine.discard(moved).await.unwrap() > 0);
    check(&engine, &kept, &spans).await;
    engine.force_flush().await.unwrap();
    build_rollups(&engine, &kept).await;
    assert!(check(&engine, &kept, &spans).await > 0);
}

#[tokio::test]
async fn parents_that_return_from_the_trash_complete_calls_on_later_days() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let extent = Extent::all(SLOTS);
    let [callers, servers] = sides(0..100, [3 * NANOS_PER_DAY / MINUTE, 0]);
    let recent = [servers, sides(100..200, [0, 0]).concat()].concat();
    let all = [callers, recent.clone()].concat();
    write_spans(&engine, &all).await;
    engine.force_flush().await.unwrap();
    engine.set_retention(SECONDS_PER_DAY).await.unwrap();
    build_rollups(&engine, &extent).await;
    assert_eq!(check(&engine, &extent, &recent).await, 200);

    drop(engine);
    let engine = open(dir.path(), &FLAGS);
    assert_eq!(check(&engine, &extent, &recent).await, 200);
    engine.set_retention(7 * SECONDS_PER_DAY).await.unwrap();
    check(&engine, &extent, &all).await;
    build_rollups(&engine, &extent).await;
    assert_eq!(check(&engine, &extent, &all).await, 400);
}

#[tokio::test]
async fn a_rollup_with_an_endless_trace_has_the_caveat_of_a_scan() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let extent = Extent::all(SLOTS);
    write_block(&engine, 0, &sides(0..100, [0, 0]).concat()).await;
    build_rollups(&engine, &extent).await;
    let store = engine.rollups();
    let index = store.index();
    let rollup = index
        .all()
        .find(|rollup| rollup.scope.kind == RollupKind::Calls)
        .unwrap();
    let mut scope = rollup.scope.clone();
    scope.context.as_mut().unwrap().has_endless_trace = true;
    let inputs = [(store.open_file(rollup).unwrap(), rollup.contents.as_ref().unwrap())];
    let limits = MergeLimits {
        series: 100,
        file_bytes: usize::MAX,
        level_memory_bytes: 1 << 20,
    };
    let (header, file) = merge_rollups(&inputs, &RollupCorrection::default(), scope, limits).unwrap();
    store.publish(store.build_ticket(), header, &file).unwrap();

    let context = QueryContext::unlimited();
    run(&engine, &graph_plan(), &extent, context.clone(), true).await;
    assert_eq!(context.caveats().added()[0].reason, CaveatReason::LimitReached);
}
