//! Tests of hint storage, including restarts.

use super::{Hint, HintStore};
use crate::store::disk::{families, keys};
use crate::store::testing::{entries, open};
use bytes::Bytes;
use common_cluster::{HintCount, NodeId, ReplicaWrite, RequestPart, SlotSet};
use common_model::ids::{Epoch, RequestId, TenantId};
use common_plan::contract::WriteError;
use rocksdb::WriteBatch;

const NODE_A: NodeId = NodeId(10);
const NODE_B: NodeId = NodeId(3);
const LARGE_LIMIT: u64 = 1 << 30;

fn replica_write(number: u8) -> ReplicaWrite {
    ReplicaWrite {
        tenant: TenantId(1),
        epoch: Epoch(2),
        parts: vec![RequestPart {
            id: RequestId(u128::from(number)),
            slots: SlotSet::all(8),
            bytes: 100,
        }],
        length: 100,
        payload: Bytes::from(vec![number; 100]),
        compressed: false,
    }
}

async fn stored_payload_ids(hints: &HintStore, target: NodeId) -> Vec<u8> {
    let read = hints.read_oldest(target, 0, LARGE_LIMIT).await.unwrap();
    let is_intact = |hint: &Hint| hint.write == replica_write(hint.write.payload[0]);
    assert!(read.iter().all(is_intact) && read.is_sorted_by_key(|hint| hint.number));
    read.iter().map(|hint| hint.write.payload[0]).collect()
}

#[tokio::test]
async fn hints_are_kept_in_order_until_they_are_removed() {
    for flags in [&[][..], &["--storage.walSync=interval"]] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), flags);
        let hints = engine.hints(LARGE_LIMIT);
        let mut stored = hints.subscribe();
        for number in 0..9 {
            hints
                .put(if number % 3 == 0 { NODE_B } else { NODE_A }, replica_write(number))
                .await
                .unwrap();
        }
        assert!(stored.has_changed().unwrap());
        stored.borrow_and_update();
        assert_eq!(stored_payload_ids(&hints, NODE_A).await, [1, 2, 4, 5, 7, 8]);
        assert_eq!(hints.count(NODE_A), HintCount { hints: 6, bytes: 600 });
        let first = hints.read_oldest(NODE_A, 0, 250).await.unwrap();
        assert_eq!(first.len(), 2);
        let next = hints.read_oldest(NODE_A, first[1].number, 1).await.unwrap();
        assert_eq!(next[0].write, replica_write(4));
        hints
            .remove(NODE_A, first.iter().map(|hint| hint.number).collect())
            .await
            .unwrap();
        drop((engine, hints));

        let engine = open(dir.path(), flags);
        let hints = engine.hints(LARGE_LIMIT);
        assert_eq!(stored_payload_ids(&hints, NODE_A).await, [4, 5, 7, 8]);
        assert_eq!(stored_payload_ids(&hints, NODE_B).await, [0, 3, 6]);
        assert_eq!(hints.targets(), [NODE_B, NODE_A]);
        hints.put(NODE_A, replica_write(9)).await.unwrap();
        assert_eq!(stored_payload_ids(&hints, NODE_A).await, [4, 5, 7, 8, 9]);
        let numbers = hints
            .read_oldest(NODE_A, 0, LARGE_LIMIT)
            .await
            .unwrap()
            .iter()
            .map(|hint| hint.number)
            .collect();
        hints.remove(NODE_A, numbers).await.unwrap();
        assert_eq!(
            (hints.count(NODE_A), hints.targets()),
            (HintCount::default(), vec![NODE_B])
        );
        assert_eq!(entries(&engine, families::HINTS).len(), 3);
        drop((engine, hints));
        let hints = open(dir.path(), flags).hints(LARGE_LIMIT);
        assert_eq!(hints.targets(), [NODE_B]);
    }
}

#[tokio::test]
async fn hints_beyond_the_size_limit_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let hints = engine.hints(250);
    hints.put(NODE_A, replica_write(1)).await.unwrap();
    hints.put(NODE_B, replica_write(2)).await.unwrap();
    let rejected = hints.put(NODE_A, replica_write(3)).await;
    assert!(matches!(rejected, Err(WriteError::ReadOnly { .. })), "{rejected:?}");
    let first = hints.read_oldest(NODE_B, 0, 1).await.unwrap();
    hints.remove(NODE_B, vec![first[0].number]).await.unwrap();
    hints.put(NODE_A, replica_write(3)).await.unwrap();
    assert_eq!(stored_payload_ids(&hints, NODE_A).await, [1, 3]);
    engine.shutdown().await.unwrap();
    let rejected = hints.put(NODE_A, replica_write(4)).await;
    assert!(matches!(rejected, Err(WriteError::Unavailable(_))), "{rejected:?}");
}

#[tokio::test]
async fn unreadable_hint_is_kept_and_does_not_block_others() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let hints = engine.hints(LARGE_LIMIT);
    for number in 0..4 {
        hints.put(NODE_A, replica_write(number)).await.unwrap();
    }
    let rocks = &engine.inner.rocks;
    let mut batch = WriteBatch::default();
    let family = rocks.family(families::HINTS).unwrap();
    batch.put_cf(&family, keys::hint(NODE_A, 1), b"\x01nonsense");
    batch.delete_cf(&family, keys::hint(NODE_A, 3));
    rocks.write(batch).unwrap();
    assert_eq!(stored_payload_ids(&hints, NODE_A).await, [1, 3]);
    assert_eq!(
        hints.read_oldest(NODE_A, 0, 1).await.unwrap()[0].write,
        replica_write(1),
        "unreadable hints are skipped"
    );
    assert_eq!(
        hints.count(NODE_A).hints,
        4,
        "unreadable hints still count as undelivered"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn hints_can_be_stored_and_removed_concurrently() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let hints = engine.hints(LARGE_LIMIT);
    let writers = (0..4u8).map(|writer| {
        let hints = hints.clone();
        tokio::spawn(async move {
            for number in 0..50 {
                hints.put(NODE_A, replica_write(writer * 50 + number)).await.unwrap();
            }
        })
    });
    let writers = writers.collect::<Vec<_>>();
    let mut delivered = Vec::new();
    while delivered.len() < 200 {
        let read = hints.read_oldest(NODE_A, 0, 1_000).await.unwrap();
        delivered.extend(read.iter().map(|hint| hint.write.payload[0]));
        hints
            .remove(NODE_A, read.iter().map(|hint| hint.number).collect())
            .await
            .unwrap();
        tokio::task::yield_now().await;
    }
    for writer in writers {
        writer.await.unwrap();
    }
    delivered.sort();
    assert_eq!(delivered, (0..200).collect::<Vec<_>>());
    assert_eq!(hints.count(NODE_A), HintCount::default());
}
