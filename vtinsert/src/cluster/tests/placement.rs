//! Tests of writes during membership and placement changes.

use super::faults::{busy, down};
use super::memory::{CallFault, CallKind, MemoryCluster};
use super::{batch, sink};
use common_cluster::{DownsamplingState, Incarnation, NodeId};
use common_model::date::Date;
use common_model::ids::Epoch;
use common_plan::contract::{SpanSink as _, WriteError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn write_to_a_closed_epoch_is_retried_under_the_next() {
    let cluster = MemoryCluster::new(3, 2);
    *cluster.frozen.lock() = Some(Arc::new(cluster.state.lock().clone()));
    let next = cluster.next_epoch();
    cluster
        .nodes
        .values()
        .for_each(|node| *node.closed_epoch.lock() = Epoch(1));
    let batch = batch(1, 50);
    sink(&cluster).write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
    let epochs = |id: u64| {
        cluster
            .mock_node(id)
            .stored
            .lock()
            .values()
            .map(|(epoch, _)| *epoch)
            .collect::<Vec<_>>()
    };
    assert!((1..=3).flat_map(epochs).all(|epoch| epoch == next));
    assert_eq!(cluster.calls(CallKind::Mark), 0);
}

#[tokio::test(start_paused = true)]
async fn spans_are_not_sent_under_an_epoch_in_which_their_partition_is_read_only() {
    for is_view_outdated in [false, true] {
        let cluster = MemoryCluster::new(3, 2);
        *cluster.frozen.lock() = is_view_outdated.then(|| Arc::new(cluster.state.lock().clone()));
        cluster.next_epoch();
        cluster.update_state(|state| state.downsampling = DownsamplingState::with_closed_before(Date(1)).into());
        for node in cluster.nodes.values() {
            *node.closed_epoch.lock() = Epoch(1);
        }
        let rejected = sink(&cluster).write(batch(1, 50)).await;
        assert!(
            matches!(&rejected, Err(WriteError::Unavailable(reason)) if reason.contains("read-only")),
            "{rejected:?}"
        );
        assert!(cluster.nodes.values().all(|node| node.stored.lock().is_empty()));
        assert_eq!(cluster.calls(CallKind::Hint), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_after_a_placement_change_is_stored_once() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    cluster.mock_node(2).set_fault(CallFault::Reject(busy()));
    let batch = batch(1, 100);
    sink.write(batch.clone()).await.unwrap_err();
    cluster.mock_node(2).set_fault(CallFault::None);
    let next = cluster.next_epoch();
    sink.write(self::batch(2, 100)).await.unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;
    let new = self::batch(3, 100);
    for batch in [&batch, &new] {
        sink.write(batch.clone()).await.unwrap();
        assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
    }
    let stored = cluster.mock_node(1).stored.lock().clone();
    let epoch = |id| {
        stored
            .iter()
            .find(|((request_id, _), _)| *request_id == id)
            .map(|(_, (epoch, _))| *epoch)
    };
    assert_eq!(
        (epoch(batch.request_id), epoch(new.request_id)),
        (Some(Epoch(1)), Some(next))
    );
}

#[tokio::test(start_paused = true)]
async fn slots_accepted_by_one_owner_are_completed_under_the_same_epoch() {
    let cluster = MemoryCluster::new(3, 2);
    *cluster.frozen.lock() = Some(Arc::new(cluster.state.lock().clone()));
    cluster.next_epoch();
    // Node 3 has not closed the old epoch yet, so the spans it accepts stay under that epoch.
    *cluster.mock_node(1).closed_epoch.lock() = Epoch(1);
    *cluster.mock_node(2).closed_epoch.lock() = Epoch(1);
    let batch = batch(1, 100);
    sink(&cluster).write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
    let stored = cluster.mock_node(3).stored.lock().clone();
    assert!(stored.values().any(|(epoch, _)| *epoch == Epoch(1)));
    assert!(stored.values().any(|(epoch, _)| *epoch == Epoch(2)));
}

#[tokio::test(start_paused = true)]
async fn rejecting_hints_of_a_sealed_epoch_does_not_mark_the_holder() {
    let cluster = MemoryCluster::new(3, 2);
    let stale = || CallFault::Reject(WriteError::StaleEpoch(1));
    for id in [1, 2] {
        cluster.mock_node(id).set_fault_fn(move |call| match call {
            CallKind::Write | CallKind::Hint => stale(),
            _ => CallFault::None,
        });
    }
    // Node 3 learns that the epoch is sealed just after it has accepted the write.
    cluster.mock_node(3).set_fault_fn(move |call| match call {
        CallKind::Hint => stale(),
        _ => CallFault::None,
    });
    let error = sink(&cluster).write(batch(1, 100)).await.unwrap_err();
    assert!(matches!(error, WriteError::Unavailable(_)), "{error}");
    assert!(cluster.state.lock().in_sync(NodeId(3)), "the node missed no write");
}

#[tokio::test(start_paused = true)]
async fn immediate_retry_after_a_sealed_epoch_uses_the_next() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    *cluster.frozen.lock() = Some(Arc::new(cluster.state.lock().clone()));
    *cluster.frozen_until.lock() = Some(Instant::now() + Duration::from_millis(500));
    cluster.next_epoch();
    cluster.update_state(|state| state.sealed = Epoch(1));
    for node in cluster.nodes.values() {
        *node.closed_epoch.lock() = Epoch(1);
    }
    // This node may have stored its slots, so the first attempt cannot route them again.
    cluster.mock_node(3).set_fault(down());
    let batch = batch(1, 100);
    sink.write(batch.clone()).await.unwrap_err();
    sink.write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
}

#[tokio::test(start_paused = true)]
async fn removed_owner_needs_no_hints() {
    for (factor, is_stored) in [(2, true), (1, false)] {
        let cluster = MemoryCluster::new(3, factor);
        let sink = sink(&cluster);
        cluster.mock_node(1).set_fault(down());
        cluster.update_state(|state| drop(state.members.remove(&NodeId(1))));
        let outcome = sink.write(batch(1, 50)).await;
        assert_eq!(outcome.is_ok(), is_stored, "{outcome:?}");
        assert_eq!((cluster.calls(CallKind::Mark), cluster.calls(CallKind::Hint)), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn retry_sends_rerouted_slots_again_after_a_new_node_loses_its_disk() {
    let cluster = MemoryCluster::new(3, 1);
    // The first attempt begins before node 3 is known.
    *cluster.frozen.lock() = Some(Arc::new(super::memory::state(2, 1)));
    cluster.next_epoch();
    (1..=2).for_each(|id| *cluster.mock_node(id).closed_epoch.lock() = Epoch(1));
    let mut next_fault = CallFault::None;
    cluster
        .mock_node(1)
        .set_fault_fn(move |_| std::mem::replace(&mut next_fault, CallFault::Reject(busy())));
    let sink = sink(&cluster);
    let batch = batch(1, 200);
    sink.write(batch.clone()).await.unwrap_err();

    let lost = std::mem::take(&mut *cluster.mock_node(3).stored.lock());
    assert!(!lost.is_empty());
    cluster.update_state(|state| state.members.get_mut(&NodeId(3)).unwrap().incarnation = Incarnation(1));
    cluster.mock_node(1).set_fault(CallFault::None);
    sink.write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
}
