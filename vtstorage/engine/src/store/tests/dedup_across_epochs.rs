//! Tests that a span resent under another epoch counts once, if both epochs are in the same entry of its slot's
//! placement history.

use super::Engine;
use crate::leaf::{DuplicateSearch, Leaf};
use crate::replicas::ReplicaStore as _;
use crate::store::StepFilter;
use crate::store::testing::*;
use common_cluster::{
    ClusterState, DownsamplingRecord, DownsamplingStage, Extent, ExtentRange, NodeId, Placement, PlacementEntry,
    ReadOnlyBoundary, ReplicaWrite, RequestPart, Slot, SlotSet,
};
use common_model::date::Date;
use common_model::ids::{Epoch, RequestId, TenantId};
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::span::dedup::deduplicate;
use futures::TryStreamExt as _;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use vtstorage_raft::testing::state_with_members;

const SLOT_COUNT: u16 = 16;

/// Returns a cluster at epoch 3 whose slots have always had the same replica.
fn state_with_unchanged_owners() -> ClusterState {
    let mut state = state_with_members(1..=2);
    state.placement = Placement::new(vec![vec![NodeId(1)]; usize::from(SLOT_COUNT)]);
    state.epoch = Epoch(3);
    state
}

fn complete_span(number: u64) -> Span {
    parts_and_whole(number)[2].clone()
}

fn request_id() -> RequestId {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    RequestId(NEXT.fetch_add(1, Ordering::Relaxed).into())
}

/// Writes records as a new request, on a node whose cluster state is `state`.
async fn send(engine: &Engine, state: &ClusterState, epoch: u32, records: &[Span]) {
    let payload = protobuf(records);
    let part = RequestPart {
        id: request_id(),
        slots: SlotSet::all(SLOT_COUNT),
        bytes: payload.len() as u32,
    };
    let write = ReplicaWrite {
        tenant: TenantId(0),
        epoch: Epoch(epoch),
        length: part.bytes,
        parts: vec![part],
        payload: payload.into(),
        compressed: false,
    };
    engine.apply_state(state);
    engine.write_replica(write, SLOT_COUNT, &state.placement).await.unwrap();
}

fn extent(first: u32, last: u32) -> Extent {
    let range = ExtentRange {
        epochs: (Epoch(first), Epoch(last)),
        slots: SlotSet::all(SLOT_COUNT),
    };
    Extent {
        slots: SLOT_COUNT,
        ranges: vec![range],
    }
}

async fn spans_in_epoch(engine: &Engine, epoch: u32) -> u64 {
    let digests = Leaf(engine).digest(extent(epoch, epoch)).await.unwrap();
    digests.values().map(|digest| digest.spans).sum()
}

#[derive(Clone, Debug)]
enum EpochDedupTestStep {
    /// Writes records under an epoch, each given as a span number and an index into `parts_and_whole`: first part,
    /// second part or complete span.
    Write(u32, Vec<(u64, usize)>),
    Flush,
    Merge,
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<EpochDedupTestStep>> {
    let records = prop::collection::vec((0..12u64, 0..3usize), 1..8);
    let write = (1..=3u32, records).prop_map(|(epoch, records)| EpochDedupTestStep::Write(epoch, records));
    let step = prop_oneof![6 => write, 2 => Just(EpochDedupTestStep::Flush), 1 => Just(EpochDedupTestStep::Merge), 2 => Just(EpochDedupTestStep::Restart)];
    prop::collection::vec(step, 1..16)
}

async fn run_steps(steps: Vec<EpochDedupTestStep>) {
    let dir = tempfile::tempdir().unwrap();
    let mut engine = open(dir.path(), &[]);
    let mut sent: Vec<Span> = Vec::new();
    let mut earliest_epochs: BTreeMap<u64, u32> = BTreeMap::new();
    for step in steps {
        match step {
            EpochDedupTestStep::Write(epoch, parts) => {
                let mut records = Vec::new();
                for (number, part) in parts {
                    records.push(parts_and_whole(number)[part].clone());
                    let earliest = earliest_epochs.entry(number).or_insert(epoch);
                    *earliest = epoch.min(*earliest);
                }
                send(&engine, &state_with_unchanged_owners(), epoch, &records).await;
                sent.extend(records);
            }
            EpochDedupTestStep::Flush => engine.force_flush().await.unwrap(),
            EpochDedupTestStep::Merge => engine.force_merge().await.unwrap(),
            EpochDedupTestStep::Restart => {
                drop(engine);
                engine = open(dir.path(), &[]);
            }
        }
        assert_eq!(visible_spans(&engine.view()), sorted_spans(deduplicate(sent.clone())));
    }
    // This does not depend on the order of arrival, so replicas agree epoch by epoch.
    for epoch in 1..=3 {
        let expected = earliest_epochs.values().filter(|earliest| **earliest == epoch).count();
        assert_eq!(spans_in_epoch(&engine, epoch).await, expected as u64, "epoch {epoch}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn records_in_any_order_make_one_span_under_their_earliest_epoch(steps in steps()) {
        tokio::runtime::Runtime::new().unwrap().block_on(run_steps(steps));
    }
}

#[tokio::test]
async fn a_slot_with_new_owners_keeps_its_spans_when_the_old_epoch_is_dropped() {
    let moved = |span: &Span| Slot::for_trace(span.trace_id, SLOT_COUNT).0 < SLOT_COUNT / 2;
    let mut state = state_with_unchanged_owners();
    for history in &mut state.placement.slots[..usize::from(SLOT_COUNT / 2)] {
        history.push(PlacementEntry {
            from: Epoch(2),
            replicas: vec![NodeId(1), NodeId(2)],
            last_day_of_earlier_epochs: Date::MIN,
            lost: 0,
        });
    }
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let spans: Vec<Span> = (0..100).map(complete_span).collect();
    for epoch in 1..=3 {
        send(&engine, &state, epoch, &spans).await;
    }
    let in_moved_slots: Vec<Span> = spans.iter().filter(|span| moved(span)).cloned().collect();
    assert!(!in_moved_slots.is_empty() && in_moved_slots.len() < spans.len());
    assert_eq!(visible_spans(&engine.view()).len(), spans.len() + in_moved_slots.len());
    engine.discard(extent(1, 1)).await.unwrap();
    assert_eq!(visible_spans(&engine.view()), sorted_spans(in_moved_slots));
}

#[tokio::test]
async fn transfer_includes_a_span_merged_across_epochs() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let source = open(dirs[0].path(), &[]);
    let target = open(dirs[1].path(), &[]);
    let [start, end, span] = parts_and_whole(0);
    send(&source, &state_with_unchanged_owners(), 1, &[start]).await;
    source.force_flush().await.unwrap();
    send(&source, &state_with_unchanged_owners(), 2, &[end]).await;
    let writes: Vec<ReplicaWrite> = Leaf(&source)
        .export_day(extent(1, 2), None)
        .try_collect()
        .await
        .unwrap();
    for mut write in writes {
        write.parts.iter_mut().for_each(|part| part.id = request_id());
        target.write_transferred(write, SLOT_COUNT).await.unwrap();
    }
    assert_eq!(visible_spans(&target.view()), [span]);
}

#[tokio::test]
async fn verification_merges_an_import_into_a_reopened_downsampled_partition() {
    let span = complete_span(0);
    let day = span.start.day();
    let mut rebalanced = state_with_unchanged_owners();
    let downsampling = Arc::make_mut(&mut rebalanced.downsampling);
    let record = DownsamplingRecord {
        stage: DownsamplingStage::Final,
        one_in: 1,
        spans_before: 1,
        spans_after: 1,
        epoch: Epoch(1),
    };
    downsampling.days.insert(day, record);
    downsampling.reopened.insert(day, Epoch(2));
    let mut split = rebalanced.clone();
    split.version += 1;
    rebalanced.version += 2;
    for history in &mut split.placement.slots {
        history.push(PlacementEntry {
            from: Epoch(3),
            ..history[0].clone()
        });
    }
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for epoch in [Epoch(1).downsampled(), Epoch(3)] {
        send(&engine, &split, epoch.0, std::slice::from_ref(&span)).await;
    }
    assert_eq!(visible_spans(&engine.view()).len(), 2);

    engine.apply_state(&rebalanced);
    let search = DuplicateSearch::FromEpoch(Epoch(3));
    let filter = StepFilter {
        extent: extent(0, 3),
        starts: day.time_range(),
    };
    let merged = Leaf(&engine).merge_duplicates(filter, search).await;
    assert_eq!(merged.unwrap().merged_spans, 1);
    assert_eq!(visible_spans(&engine.view()), [span]);
}

/// A hint can arrive before the cluster state that contains its epoch, and that epoch may have different owners.
#[tokio::test]
async fn records_of_an_unknown_epoch_are_not_merged() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for epoch in [3, 4] {
        send(&engine, &state_with_unchanged_owners(), epoch, &[complete_span(0)]).await;
    }
    assert_eq!(spans_in_epoch(&engine, 4).await, 1);
}

#[test]
fn spans_of_read_only_partitions_and_downsampled_copies_are_not_merged() {
    use crate::store::policy::epoch_groups::EpochGroups;
    let span = complete_span(0);
    let mut state = state_with_unchanged_owners();
    Arc::make_mut(&mut state.downsampling)
        .read_only_boundaries
        .push(ReadOnlyBoundary {
            from: Epoch(3),
            before: span.start.day() + 1,
        });
    let groups = EpochGroups::from_state(&state);
    assert!(groups.may_join(&span, Epoch(1), Epoch(2)));
    assert!(!groups.may_join(&span, Epoch(1), Epoch(3)));
    assert!(!groups.may_join(&span, Epoch(1).downsampled(), Epoch(1)));
}
