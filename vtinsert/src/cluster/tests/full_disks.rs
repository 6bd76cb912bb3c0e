//! Tests with storage nodes whose disks are full.

use super::memory::{CallFault, CallKind, MemoryCluster};
use super::{batch, sink};
use common_cluster::{Incarnation, NodeId};
use common_plan::contract::{SpanSink as _, WriteError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

fn disk_full() -> CallFault {
    CallFault::Reject(WriteError::ReadOnly {
        reason: "disk".into(),
        retry_after: Duration::from_secs(30),
    })
}

/// Records in the cluster state that the node's disk is full.
fn set_full_in_state(cluster: &MemoryCluster, id: u64) {
    cluster.update_state(|state| state.members.get_mut(&NodeId(id)).unwrap().full = true);
}

#[tokio::test(start_paused = true)]
async fn hinted_write_is_no_slower_than_a_normal_write() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    let timed_write = async |seed| {
        let started = Instant::now();
        sink.write(batch(seed, 50)).await.unwrap();
        started.elapsed()
    };
    let baseline = timed_write(0).await;
    cluster.mock_node(1).set_fault(disk_full());
    // This write waits for the node's read lease to expire.
    timed_write(1).await;
    set_full_in_state(&cluster, 1);
    assert_eq!(timed_write(2).await, baseline);
}

#[tokio::test(start_paused = true)]
async fn one_full_disk_does_not_block_writes() {
    // Includes cases where the replication factor equals the number of nodes.
    for (nodes, factor, replicas) in [(3, 2, 2), (3, 3, 2), (2, 2, 1)] {
        let cluster = MemoryCluster::new(nodes, factor);
        let sink = sink(&cluster);
        cluster.mock_node(1).set_fault(disk_full());
        for seed in 0..20 {
            let batch = batch(seed, 50);
            let started = Instant::now();
            sink.write(batch.clone()).await.unwrap();
            assert!(cluster.check_acknowledged(batch.request_id, &batch.otlp) >= replicas);
            // Only the first write waits for the node's read lease to expire.
            assert!(seed == 0 || started.elapsed() < Duration::from_millis(50));
            if seed == 1 {
                set_full_in_state(&cluster, 1);
            }
        }
        assert_eq!(cluster.calls(CallKind::Mark), 1);
        let write_calls = cluster.mock_node(1).calls.lock()[&CallKind::Write];
        sink.write(batch(20, 50)).await.unwrap();
        assert_eq!(
            cluster.mock_node(1).calls.lock()[&CallKind::Write],
            write_calls,
            "a node with a full disk must be skipped"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn single_replica_goes_to_the_next_owner_without_a_stale_marker() {
    let cluster = MemoryCluster::new(3, 1);
    cluster.mock_node(1).set_fault(disk_full());
    let sink = Arc::new(sink(&cluster));
    let batch = batch(1, 50);
    let write = tokio::spawn({
        let sink = sink.clone();
        let batch = batch.clone();
        async move { sink.write(batch).await }
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    // All slots of the full node are reassigned.
    cluster.update_state(|state| {
        state.epoch.0 += 1;
        for history in &mut state.placement.slots {
            let mut next = history.last().unwrap().clone();
            next.from = state.epoch;
            if next.replicas == [NodeId(1)] {
                next.replicas = vec![NodeId(2)];
                history.push(next);
            }
        }
    });
    write.await.unwrap().unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
    assert_eq!((cluster.calls(CallKind::Mark), cluster.calls(CallKind::Hint)), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn client_is_told_to_retry_when_all_disks_are_full() {
    for factor in [1, 2] {
        let cluster = MemoryCluster::new(3, factor);
        (1..=3).for_each(|id| cluster.mock_node(id).set_fault(disk_full()));
        let started = Instant::now();
        let error = sink(&cluster).write(batch(1, 200)).await.unwrap_err();
        assert!(matches!(error, WriteError::ReadOnly { .. }), "{error}");
        assert!(error.to_string().contains("storage node node"), "{error}");
        assert!(started.elapsed() < Duration::from_secs(1), "{:?}", started.elapsed());
        assert_eq!((cluster.calls(CallKind::Mark), cluster.calls(CallKind::Hint)), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn last_node_with_free_space_accepts_writes() {
    let cluster = MemoryCluster::new(3, 2);
    for id in [1, 2] {
        cluster.mock_node(id).set_fault(disk_full());
        set_full_in_state(&cluster, id);
    }
    let owned_by_3 = |seed: &u64| {
        let batch = batch(*seed, 1);
        let slot = *super::memory::spans_by_slot(&batch.otlp).first_key_value().unwrap().0;
        cluster.state.lock().placement.owners(slot).contains(&NodeId(3))
    };
    let batch = batch((0..).find(owned_by_3).unwrap(), 1);
    sink(&cluster).write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
}

#[tokio::test(start_paused = true)]
async fn full_disks_never_make_both_replicas_of_a_slot_stale() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    cluster.mock_node(1).set_fault(disk_full());
    sink.write(batch(1, 200)).await.unwrap();
    set_full_in_state(&cluster, 1);
    cluster.mock_node(2).set_fault(disk_full());
    let error = sink.write(batch(2, 200)).await.unwrap_err();
    assert!(matches!(error, WriteError::ReadOnly { .. }), "{error}");
    assert!(cluster.state.lock().in_sync(NodeId(2)));
}

#[tokio::test(start_paused = true)]
async fn request_that_full_disks_would_reject_is_not_sent() {
    for factor in [1, 2] {
        let cluster = MemoryCluster::new(4, factor);
        (1..=2).for_each(|id| set_full_in_state(&cluster, id));
        let error = sink(&cluster).write(batch(1, 200)).await.unwrap_err();
        assert!(matches!(error, WriteError::ReadOnly { .. }), "{error}");
        assert_eq!((cluster.calls(CallKind::Write), cluster.calls(CallKind::Hint)), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn rejection_by_full_disks_is_remembered_briefly() {
    let cluster = MemoryCluster::new(4, 2);
    let sink = sink(&cluster);
    (1..=2).for_each(|id| cluster.mock_node(id).set_fault(disk_full()));
    sink.write(batch(1, 200)).await.unwrap_err();
    let write_calls = cluster.calls(CallKind::Write);
    sink.write(batch(2, 200)).await.unwrap_err();
    assert_eq!(cluster.calls(CallKind::Write), write_calls);

    (1..=2).for_each(|id| cluster.mock_node(id).set_fault(CallFault::None));
    tokio::time::sleep(Duration::from_secs(2)).await;
    sink.write(batch(2, 200)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn late_retry_does_not_send_stored_slots_again() {
    let cluster = MemoryCluster::new(3, 1);
    let sink = sink(&cluster);
    let batch = batch(1, 200);
    cluster.mock_node(1).set_fault(disk_full());
    for _ in 0..5 {
        sink.write(batch.clone()).await.unwrap_err();
        set_full_in_state(&cluster, 1);
        tokio::time::sleep(Duration::from_secs(30)).await;
    }
    cluster.mock_node(1).set_fault(CallFault::None);
    cluster.update_state(|state| {
        state.members.get_mut(&NodeId(1)).unwrap().full = false;
        state.sealed = state.epoch;
    });
    cluster.next_epoch();
    sink.write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
}

#[tokio::test(start_paused = true)]
async fn retry_sends_stored_slots_again_after_a_disk_is_lost() {
    let cluster = MemoryCluster::new(3, 1);
    let sink = sink(&cluster);
    let batch = batch(1, 200);
    cluster.mock_node(1).set_fault(disk_full());
    sink.write(batch.clone()).await.unwrap_err();
    cluster.mock_node(1).set_fault(CallFault::None);
    cluster.mock_node(2).stored.lock().clear();
    cluster.update_state(|state| state.members.get_mut(&NodeId(2)).unwrap().incarnation = Incarnation(1));
    sink.write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
}
