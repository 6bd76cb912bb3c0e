//! Rollups while slots arrive, leave and change their readers.

use super::*;
use crate::leaf::aggregate::rollup::RollupPruning;
use crate::leaf::aggregate::rollup::slot_parts::MAX_PARTS;
use crate::leaf::aggregate::rollup::validity::valid_rollups;
use crate::store::testing::stop_merges;
use common_cluster::{Placement, ReplicaWrite, RequestPart, SlotSet};
use common_model::ids::{Epoch, RequestId};
use common_model::otlp::encode::protobuf;

fn slots(range: Range<u16>) -> Extent {
    Extent::for_slots(SLOTS, range.map(Slot).collect())
}

/// Returns the spans of those traces that are in the extent.
fn spans_in(numbers: Range<u64>, extent: &Extent) -> Vec<Span> {
    let selected = extent.slot_set();
    let numbers = numbers.filter(|number| selected.contains(Slot::for_trace(trace_id(*number), SLOTS)));
    numbers.flat_map(trace).collect()
}

pub(super) async fn write_block(engine: &Engine, epoch: u32, spans: &[Span]) {
    let otlp = protobuf(spans);
    let part = RequestPart {
        id: RequestId::from_body(TenantId(0), &otlp),
        slots: SlotSet::all(SLOTS),
        bytes: otlp.len() as u32,
    };
    let write = ReplicaWrite {
        tenant: TenantId(0),
        epoch: Epoch(epoch),
        length: part.bytes,
        parts: vec![part],
        payload: otlp.into(),
        compressed: false,
    };
    engine.write_replica(write, SLOTS, &Placement::default()).await.unwrap();
    engine.force_flush().await.unwrap();
}

/// Opens a store with two blocks of the first 12 slots, and rollups of the first 6.
async fn node_store(dir: &std::path::Path) -> Arc<Engine> {
    let engine = open(dir, &FLAGS);
    for numbers in [0..600, 600..1_200] {
        write_block(&engine, 1, &spans_in(numbers, &slots(0..12))).await;
    }
    build_rollups(&engine, &slots(0..6)).await;
    engine
}

/// Checks the results, and returns whether the rollups of spans and those of calls were used.
async fn rollup_use(engine: &Engine, extent: &Extent) -> [bool; 2] {
    let spans = compare(engine, &count_plan(), extent).await;
    let calls = compare(engine, &graph_plan(), extent).await;
    [spans > 0, calls > 0]
}

#[tokio::test]
async fn a_rollup_survives_the_discard_of_other_slots_and_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let engine = node_store(dir.path()).await;
    for moved in [10..12, 6..10] {
        assert!(engine.discard(slots(moved)).await.unwrap() > 0);
        assert_eq!(rollup_use(&engine, &slots(0..6)).await, [true; 2]);
    }
    drop(engine);
    let engine = open(dir.path(), &FLAGS);
    assert_eq!(rollup_use(&engine, &slots(0..6)).await, [true; 2]);

    engine.discard(slots(5..6)).await.unwrap();
    assert_eq!(rollup_use(&engine, &slots(0..6)).await, [false; 2]);
}

#[tokio::test]
async fn rollups_of_the_next_readers_are_built_beside_the_current_ones() {
    let dir = tempfile::tempdir().unwrap();
    drop(node_store(dir.path()).await);
    let engine = open(dir.path(), &[FLAGS[0], "--rollups.delay=1h", FLAGS[2]]);
    let old = slots(0..6);
    let new = slots(4..12);
    let mut maintenance = RollupMaintenance::new(engine.clone()).unwrap().unwrap();
    let announced = LocalSources(vec![
        (ReaderRole::Current, old.clone()),
        (ReaderRole::Next, new.clone()),
    ]);
    maintenance.begin_preparation();
    while !maintenance.is_prepared() {
        maintenance.run_round(&announced).await.unwrap();
    }
    let switched = LocalSources(vec![
        (ReaderRole::Previous, old.clone()),
        (ReaderRole::Current, new.clone()),
    ]);
    maintenance.run_round(&switched).await.unwrap();
    assert_eq!(rollup_use(&engine, &old).await, [true; 2]);

    build_rollups(&engine, &new).await;
    assert_eq!(rollup_use(&engine, &old).await, [false; 2]);
    assert_eq!(rollup_use(&engine, &new).await, [true; 2]);
}

#[tokio::test]
async fn a_rollup_survives_a_merge_of_its_own_blocks_only() {
    let dir = tempfile::tempdir().unwrap();
    let engine = node_store(dir.path()).await;
    let index = Arc::new(engine.block_finder());
    let pool = engine.query_pool().clone();
    let earlier = LeafQuery::new(count_plan(), QueryContext::unlimited(), engine.view(), index, pool).unwrap();
    let earlier = earlier.restrict(slots(0..6), CorruptionFlag::default());
    engine.force_merge().await.unwrap();
    let valid = valid_rollups(&earlier, engine.rollups(), RollupKind::Spans);
    assert_eq!(valid.unwrap().len(), 1, "a query that began before the merge");
    drop(earlier);
    assert_eq!(engine.view().blocks().count(), 1);
    assert_eq!(rollup_use(&engine, &slots(0..6)).await, [true; 2]);

    write_block(&engine, 1, &spans_in(1_200..1_300, &slots(0..12))).await;
    engine.force_merge().await.unwrap();
    assert_eq!(rollup_use(&engine, &slots(0..6)).await, [false; 2]);
}

#[tokio::test]
async fn blocks_of_other_slots_leave_a_rollup_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let engine = node_store(dir.path()).await;
    write_block(&engine, 1, &spans_in(0..4_800, &slots(12..16))).await;
    assert_eq!(rollup_use(&engine, &slots(0..6)).await, [true; 2]);
    assert_eq!(engine.rollups().merge_groups(TODAY).len(), 2);
    engine.set_current_epoch(Epoch(1));
    assert!(engine.rollups().merge_groups(TODAY).is_empty());
}

#[tokio::test]
async fn calls_depend_on_the_other_epochs_that_a_query_sees() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let (servers, callers): (Vec<Span>, Vec<Span>) = (0..600)
        .flat_map(trace)
        .partition(|span| span.span_id == SpanId([3; 8]));
    write_block(&engine, 1, &callers).await;
    write_block(&engine, 2, &servers).await;
    let both = slots(0..12);
    let mut first = both.clone();
    first.ranges[0].epochs = (Epoch(1), Epoch(1));
    for (built, queried) in [(&first, &both), (&both, &first)] {
        build_rollups(&engine, built).await;
        assert_eq!(rollup_use(&engine, built).await, [true; 2]);
        assert_eq!(rollup_use(&engine, queried).await, [true, false]);
    }
}

/// Checks the results, and returns the rows that came from the rollups of spans and from those of calls.
async fn rollup_rows(engine: &Engine, extent: &Extent) -> [u64; 2] {
    [
        compare(engine, &count_plan(), extent).await,
        compare(engine, &graph_plan(), extent).await,
    ]
}

#[tokio::test]
async fn a_reader_that_gains_slots_keeps_its_rollups_and_builds_only_for_the_new_slots() {
    let dir = tempfile::tempdir().unwrap();
    let engine = node_store(dir.path()).await;
    let numbers = || RollupKind::ALL.map(|kind| engine.rollups().numbers(TenantId(0), kind));
    let first_numbers = numbers();
    let first_rows = rollup_rows(&engine, &slots(0..6)).await;
    for gained in [slots(0..8), slots(0..SLOTS)] {
        assert_eq!(rollup_rows(&engine, &gained).await, first_rows);
    }

    for last in 8..=12 {
        build_rollups(&engine, &slots(0..last)).await;
        let span_count = spans_in(0..1_200, &slots(0..last)).len() as u64;
        assert_eq!(rollup_rows(&engine, &slots(0..last)).await[0], span_count);
        for (first, now) in first_numbers.iter().zip(numbers()) {
            assert!(first.is_subset(&now) && now.len() <= MAX_PARTS, "{now:?}");
        }
    }

    build_rollups(&engine, &slots(0..6)).await;
    assert_eq!(numbers(), first_numbers, "after the slots have returned");
}

#[tokio::test]
async fn a_late_span_corrects_only_the_rollup_of_its_slot() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    // Blocks that share many traces would be merged.
    stop_merges(&engine);
    let (late, early): (Vec<Span>, Vec<Span>) = (0..600)
        .flat_map(trace)
        .partition(|span| span.span_id == SpanId([3; 8]) && span.start.0.is_multiple_of(7));
    write_block(&engine, 1, &early).await;
    let both = slots(0..12);
    build_rollups(&engine, &slots(0..6)).await;
    build_rollups(&engine, &both).await;
    write_block(&engine, 1, &late).await;
    assert_eq!(rollup_use(&engine, &both).await, [true; 2]);
    build_rollups(&engine, &both).await;
    for extent in [both, slots(0..6), slots(6..12)] {
        assert_eq!(rollup_use(&engine, &extent).await, [true; 2]);
    }
}

#[tokio::test]
async fn rollups_of_some_slots_do_not_rule_out_the_rows_of_others() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let mut spans = spans_in(0..600, &slots(0..12));
    let gained = slots(6..12).slot_set();
    for span in &mut spans {
        if gained.contains(Slot::for_trace(span.trace_id, SLOTS)) {
            span.name = "gained".into();
        }
    }
    write_block(&engine, 1, &spans).await;
    let filter = SpanFilter::Test(
        Column::Field(SpanField::Name),
        Predicate::Field(TextFilter::Exact("gained".into())),
    );
    let may_match = |extent: Extent| {
        let index = Arc::new(engine.block_finder());
        let pool = engine.query_pool().clone();
        let query = LeafQuery::new(count_plan(), QueryContext::unlimited(), engine.view(), index, pool).unwrap();
        let query = query.restrict(extent, CorruptionFlag::default());
        let pruning = RollupPruning::new(engine.rollups().clone(), &filter).unwrap();
        query.view.blocks().any(|block| pruning.may_match(&query, block))
    };
    for built in [slots(0..6), slots(0..12)] {
        build_rollups(&engine, &built).await;
        assert!(!may_match(slots(0..6)) && may_match(slots(0..12)));
    }
}
