//! Tests transferring an extent from one engine to another and dropping it at the source.

use super::*;
use crate::store::Engine;
use crate::store::testing::{TestSpan, message, open, spans, trace_id};
use common_cluster::{ExtentRange, Placement};
use common_model::ids::{Epoch, TenantId};
use futures::StreamExt;

const SLOTS: u16 = 16;

fn write_for_all_slots(epoch: u32, id: u128, spans: impl IntoIterator<Item = TestSpan>) -> ReplicaWrite {
    let otlp = message("shop", spans);
    let length = otlp.len() as u32;
    ReplicaWrite {
        tenant: TenantId(7),
        epoch: Epoch(epoch),
        parts: vec![RequestPart {
            id: RequestId(id),
            slots: SlotSet::all(SLOTS),
            bytes: length,
        }],
        length,
        payload: otlp,
        compressed: false,
    }
}

fn extent(epochs: (u32, u32), slots: Range<u16>) -> Extent {
    Extent {
        slots: SLOTS,
        ranges: vec![ExtentRange {
            epochs: (Epoch(epochs.0), Epoch(epochs.1)),
            slots: slots.map(Slot).collect(),
        }],
    }
}

/// Writes two epochs to blocks and one to the head.
async fn fill(engine: &Engine) {
    for (epoch, first) in [(1, 0), (2, 400), (3, 800)] {
        let write = write_for_all_slots(epoch, u128::from(first), spans(first, 400, 4));
        engine.write_replica(write, SLOTS, &Placement::default()).await.unwrap();
        if epoch < 3 {
            engine.force_flush().await.unwrap();
        }
    }
}

async fn move_to(target: &Engine, from: &Engine, extent: Extent) -> usize {
    let mut exports = Leaf(from).export_day(extent, None);
    let mut messages = 0;
    while let Some(write) = exports.next().await {
        let mut write = write.unwrap();
        messages += 1;
        write.parts[0].id = RequestId(1_000_000 + messages as u128);
        target.write_replica(write, SLOTS, &Placement::default()).await.unwrap();
    }
    messages
}

#[tokio::test]
async fn transferred_spans_are_identical_and_dropped_spans_stay_deleted() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let mut from = open(a.path(), &[]);
    let to = open(b.path(), &[]);
    fill(&from).await;
    let everything = Leaf(&from).digest(Extent::all(SLOTS)).await.unwrap();
    let moved = extent((1, 3), 3..9);
    assert!(move_to(&to, &from, moved.clone()).await > 0);
    let digest = Leaf(&from).digest(moved.clone()).await.unwrap();
    assert_eq!(Leaf(&to).digest(Extent::all(SLOTS)).await.unwrap(), digest);
    assert_eq!(digest.len(), 6);

    let rows: u64 = digest.values().map(|digest| digest.spans).sum();
    let before = from.view();
    assert_eq!(from.discard(moved.clone()).await.unwrap(), rows);
    assert_eq!(from.discard(moved.clone()).await.unwrap(), 0);
    assert_eq!(
        before
            .blocks()
            .map(|block| block.open().unwrap().header.rows)
            .sum::<u32>() as u64,
        800,
        "an older view stays readable"
    );
    drop(before);
    let rest: Vec<_> = everything
        .into_iter()
        .filter(|(slot, _)| !(3..9).contains(&slot.0))
        .collect();
    for _ in 0..2 {
        let left: Vec<_> = Leaf(&from)
            .digest(Extent::all(SLOTS))
            .await
            .unwrap()
            .into_iter()
            .collect();
        assert_eq!(left, rest);
        from.force_merge().await.unwrap();
        drop(from);
        from = open(a.path(), &[]);
    }
    let gone = (0..1_200u64)
        .map(trace_id)
        .find(|id| (3..9).contains(&Slot::for_trace(*id, SLOTS).0))
        .unwrap();
    let found = from
        .block_finder()
        .blocks_of_traces(&from.view(), TenantId(7), &[gone.hash()])
        .unwrap();
    assert!(found.concat().is_empty(), "the index entries must be deleted");
}

#[tokio::test]
async fn fully_discarded_block_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    fill(&engine).await;
    engine.discard(extent((1, 1), 0..SLOTS)).await.unwrap();
    let epochs: Vec<u32> = engine.view().blocks().map(|block| block.epoch().0).collect();
    assert_eq!(epochs, [2]);
    assert_eq!(engine.view().spans_by_day().values().sum::<u64>(), 800);
}

#[test]
fn chunks_contain_all_rows_in_order() {
    let cut = |ranges: &[Range<u32>]| -> Vec<Vec<(u32, u32)>> {
        let pairs = |chunk: Vec<Range<u32>>| chunk.iter().map(|range| (range.start, range.end)).collect();
        chunk_ranges(ranges, 4).into_iter().map(pairs).collect()
    };
    assert_eq!(cut(&[0..3, 5..9]), [vec![(0, 3), (5, 6)], vec![(6, 9)]]);
    let one = 0..9;
    assert_eq!(cut(std::slice::from_ref(&one)), [[(0, 4)], [(4, 8)], [(8, 9)]]);
    assert!(chunk_ranges(&[], 4).is_empty());
}
