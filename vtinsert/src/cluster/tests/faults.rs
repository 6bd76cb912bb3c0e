//! Tests that inject one fault at a time.

use super::memory::{CallFault, CallKind, MemoryCluster};
use super::{batch, sink, sized_batch};
use crate::cluster::{ReplicatedSink, ReplicationConfig};
use common_cluster::{ClusterState, NodeId};
use common_plan::contract::{SpanSink, WriteError};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

pub(super) fn down() -> CallFault {
    CallFault::Reject(WriteError::Unavailable("connection refused".into()))
}

pub(super) fn busy() -> WriteError {
    WriteError::Overloaded {
        reason: "busy".into(),
        retry_after: Duration::from_secs(2),
    }
}

/// Makes the node's stale marker stop accepting hints.
fn close_stale_marker(state: &mut ClusterState, node: NodeId) {
    let mark = state.members.get_mut(&node).unwrap().stale_marker.as_mut();
    mark.unwrap().closing = true;
}

#[tokio::test(start_paused = true)]
async fn all_owners_get_their_spans() {
    for (nodes, factor) in [(1, 1), (3, 1), (3, 2), (3, 3), (12, 2)] {
        let cluster = MemoryCluster::new(nodes, factor);
        let sink = sink(&cluster);
        let batch = batch(1, 200);
        sink.write(batch.clone()).await.unwrap();
        assert_eq!(
            cluster.check_acknowledged(batch.request_id, &batch.otlp),
            usize::from(factor)
        );
        assert_eq!((cluster.calls(CallKind::Hint), cluster.calls(CallKind::Mark)), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_requests_are_coalesced() {
    let cluster = MemoryCluster::new(3, 1);
    let sink = sink(&cluster);
    let batches: Vec<_> = (0..50).map(|seed| batch(seed, 20)).collect();
    let started = Instant::now();
    futures::future::try_join_all(batches.iter().map(|batch| sink.write(batch.clone())))
        .await
        .unwrap();
    assert_eq!(cluster.calls(CallKind::Write), 3);
    assert!(started.elapsed() < Duration::from_millis(10));
    for batch in &batches {
        cluster.check_acknowledged(batch.request_id, &batch.otlp);
    }
}

#[tokio::test(start_paused = true)]
async fn large_requests_are_split_into_several_messages() {
    let cluster = MemoryCluster::new(3, 2);
    // The request has 20 MiB, and the mock nodes assert that each message is below 3 MiB.
    let sink = sink(&cluster);
    let batch = sized_batch(1, 1000, 10_000);
    sink.write(batch.clone()).await.unwrap();
    assert!(cluster.calls(CallKind::Write) >= 2 * 8);
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_pauses_writes_once() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    cluster.mock_node(1).set_fault(down());
    for seed in 0..20 {
        let batch = batch(seed, 50);
        let started = Instant::now();
        sink.write(batch.clone()).await.unwrap();
        assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
        let elapsed = started.elapsed();
        if seed == 0 {
            // The write is not acknowledged until the node's read lease has expired.
            assert!(
                (Duration::from_millis(2200)..Duration::from_secs(3)).contains(&elapsed),
                "{elapsed:?}"
            );
        } else {
            assert!(elapsed < Duration::from_millis(50), "{elapsed:?}");
        }
    }
    assert_eq!(cluster.calls(CallKind::Mark), 1);
}

#[tokio::test(start_paused = true)]
async fn gracefully_stopped_node_does_not_delay_writes() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    let batch = batch(1, 50);
    cluster.update_state(|state| state.members.get_mut(&NodeId(1)).unwrap().stopped = true);
    cluster.mock_node(1).set_fault(down());
    let started = Instant::now();
    sink.write(batch.clone()).await.unwrap();
    assert!(
        started.elapsed() < Duration::from_millis(200),
        "{:?}",
        started.elapsed()
    );
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
    assert_eq!(cluster.calls(CallKind::Mark), 1);
}

#[tokio::test(start_paused = true)]
async fn writes_do_not_wait_for_the_lease_of_an_exited_process() {
    let cluster = MemoryCluster::new(3, 2);
    let sinks = [sink(&cluster), sink(&cluster)];
    cluster.mock_node(1).set_fault(down());
    cluster.mock_node(1).exited.store(true, Ordering::Relaxed);
    for sink in &sinks {
        let started = Instant::now();
        let batches: Vec<_> = (0..20).map(|seed| batch(seed, 50)).collect();
        let writes = batches.iter().map(|batch| sink.write(batch.clone()));
        futures::future::try_join_all(writes).await.unwrap();
        assert!(
            started.elapsed() < Duration::from_millis(300),
            "{:?}",
            started.elapsed()
        );
    }
    assert_eq!(cluster.calls(CallKind::Mark), 1);
}

#[tokio::test(start_paused = true)]
async fn unresponsive_node_times_out_and_is_then_skipped() {
    for fault in [CallFault::Hang, CallFault::StoreAndHang] {
        let cluster = MemoryCluster::new(3, 2);
        let sink = sink(&cluster);
        cluster.mock_node(2).set_fault(fault);
        let first = batch(1, 50);
        let second = batch(2, 50);
        sink.write(first.clone()).await.unwrap();
        assert_eq!(cluster.check_acknowledged(first.request_id, &first.otlp), 2);
        let started = Instant::now();
        sink.write(second.clone()).await.unwrap();
        assert!(started.elapsed() < Duration::from_millis(50));
        assert_eq!(cluster.check_acknowledged(second.request_id, &second.otlp), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn recovered_node_receives_writes_within_a_second() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    cluster.mock_node(1).set_fault(down());
    for seed in 0..100 {
        sink.write(batch(seed, 10)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.mock_node(1).set_fault(CallFault::None);
    let hints = cluster.calls(CallKind::Hint);
    let recovered_at = Instant::now();
    let mut seed = 100;
    while cluster.mock_node(1).stored.lock().is_empty() {
        sink.write(batch(seed, 10)).await.unwrap();
        seed += 1;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(
        recovered_at.elapsed() <= Duration::from_millis(1200),
        "{:?}",
        recovered_at.elapsed()
    );
    assert!(cluster.calls(CallKind::Hint) > hints);
    let hints = cluster.calls(CallKind::Hint);
    // The node is still marked as stale, but receives the writes for its slots.
    let batch = batch(1000, 50);
    sink.write(batch.clone()).await.unwrap();
    assert_eq!(cluster.calls(CallKind::Hint), hints);
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
}

#[tokio::test(start_paused = true)]
async fn recovered_node_is_not_marked_again_for_earlier_failures() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    cluster.mock_node(1).set_fault(down());
    sink.write(batch(1, 50)).await.unwrap();
    let mark_calls = cluster.calls(CallKind::Mark);
    assert!(mark_calls > 0);
    // The node recovers and its marker is cleared while there are no writes.
    cluster.mock_node(1).set_fault(CallFault::None);
    cluster.update_state(|state| state.members.values_mut().for_each(|member| member.stale_marker = None));
    let batch = batch(2, 50);
    sink.write(batch.clone()).await.unwrap();
    assert_eq!(cluster.calls(CallKind::Mark), mark_calls);
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
}

#[tokio::test(start_paused = true)]
async fn broken_connection_does_not_mark_the_node() {
    let cluster = MemoryCluster::new(3, 2);
    let mut broken = true;
    cluster.mock_node(1).set_fault_fn(move |_| {
        if std::mem::take(&mut broken) {
            down()
        } else {
            CallFault::None
        }
    });
    let batch = batch(1, 50);
    sink(&cluster).write(batch.clone()).await.unwrap();
    assert_eq!(cluster.calls(CallKind::Mark), 0);
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
}

#[tokio::test(start_paused = true)]
async fn back_pressure_reaches_the_client_and_is_never_hinted() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    cluster.mock_node(1).set_fault(CallFault::Reject(busy()));
    let rejection = sink.write(batch(1, 50)).await.unwrap_err();
    let rejection = rejection.to_string();
    let error = busy().to_string();
    let (kind, reason) = error.split_once(": ").unwrap();
    assert_eq!(rejection, format!("{kind}: storage node node1:1: {reason}"));
    assert_eq!((cluster.calls(CallKind::Hint), cluster.calls(CallKind::Mark)), (0, 0));
    // Spans that the other nodes stored are not stored twice when the client retries.
    cluster.mock_node(1).set_fault(CallFault::None);
    let batch = batch(1, 50);
    sink.write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
}

#[tokio::test(start_paused = true)]
async fn overloaded_hint_holder_causes_back_pressure() {
    let cluster = MemoryCluster::new(3, 2);
    cluster.mock_node(1).set_fault(down());
    for id in [2, 3] {
        cluster.mock_node(id).set_fault_fn(|call| match call {
            CallKind::Hint => CallFault::Reject(busy()),
            _ => CallFault::None,
        });
    }
    let error = sink(&cluster).write(batch(1, 50)).await.unwrap_err();
    assert!(matches!(error, WriteError::Overloaded { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn missed_write_is_not_acknowledged_without_a_stale_marker() {
    let cluster = MemoryCluster::new(3, 2);
    cluster.mock_node(1).set_fault(down());
    for id in [2, 3] {
        cluster.mock_node(id).set_fault_fn(|call| match call {
            CallKind::Mark => CallFault::Reject(WriteError::Unavailable("no leader".into())),
            _ => CallFault::None,
        });
    }
    let started = Instant::now();
    let error = sink(&cluster).write(batch(1, 50)).await.unwrap_err();
    assert!(matches!(error, WriteError::Unavailable(_)));
    assert_eq!((started.elapsed().as_secs(), cluster.calls(CallKind::Hint)), (10, 0));
}

#[tokio::test(start_paused = true)]
async fn single_replica_is_stored_as_a_hint() {
    let cluster = MemoryCluster::new(3, 1);
    cluster.mock_node(1).set_fault(down());
    let batch = batch(1, 50);
    sink(&cluster).write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
}

#[tokio::test(start_paused = true)]
async fn fewer_replicas_suffice_once_down_nodes_are_marked() {
    let cluster = MemoryCluster::new(3, 2);
    cluster.mock_node(1).set_fault(down());
    cluster.mock_node(2).set_fault(down());
    let batch = batch(1, 50);
    sink(&cluster).write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
    let state = cluster.state.lock().clone();
    assert!(!state.in_sync(NodeId(1)) && !state.in_sync(NodeId(2)) && state.in_sync(NodeId(3)));
}

#[tokio::test(start_paused = true)]
async fn down_hint_holder_is_marked_before_fewer_replicas_are_accepted() {
    let cluster = MemoryCluster::new(3, 2);
    // One trace owned by nodes 1 and 2, so only the hint reveals that node 3 is down.
    let owned_by_1_and_2 = |seed: &u64| {
        let batch = batch(*seed, 1);
        let slot = *super::memory::spans_by_slot(&batch.otlp).first_key_value().unwrap().0;
        cluster.state.lock().placement.owners(slot) == [NodeId(1), NodeId(2)]
    };
    let batch = batch((0..).find(owned_by_1_and_2).unwrap(), 1);
    cluster.mock_node(1).set_fault(down());
    cluster.mock_node(3).set_fault(down());
    sink(&cluster).write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
    assert!(!cluster.state.lock().in_sync(NodeId(3)));
}

#[tokio::test(start_paused = true)]
async fn min_copies_is_enforced() {
    let cluster = MemoryCluster::new(2, 2);
    let config = ReplicationConfig {
        write_min_copies: 2,
        ..ReplicationConfig::default()
    };
    let strict = ReplicatedSink::new(cluster.clone(), &config);
    let lenient = sink(&cluster);
    cluster.mock_node(1).set_fault(down());
    let error = strict.write(batch(1, 10)).await.unwrap_err();
    assert!(error.to_string().contains("too few storage nodes"), "{error}");
    let batch = batch(2, 10);
    lenient.write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 1);
}

#[tokio::test(start_paused = true)]
async fn closing_marker_is_replaced_by_a_new_generation() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    cluster.mock_node(1).set_fault(down());
    sink.write(batch(1, 50)).await.unwrap();
    // This process has not seen yet that the marker is being cleared.
    *cluster.frozen.lock() = Some(Arc::new(cluster.state.lock().clone()));
    cluster.update_state(|state| close_stale_marker(state, NodeId(1)));
    let batch = batch(2, 50);
    sink.write(batch.clone()).await.unwrap();
    cluster.check_acknowledged(batch.request_id, &batch.otlp);
    let member = cluster.state.lock().member(NodeId(1)).unwrap().clone();
    assert_eq!((member.generation, member.stale_marker.unwrap().closing), (2, false));
}

#[tokio::test(start_paused = true)]
async fn node_with_a_closing_marker_counts_as_recovered() {
    for state_is_current in [true, false] {
        let cluster = MemoryCluster::new(3, 2);
        let sink = sink(&cluster);
        cluster.mock_node(1).set_fault(down());
        sink.write(batch(1, 50)).await.unwrap();
        cluster.mock_node(1).set_fault(CallFault::None);
        if !state_is_current {
            *cluster.frozen.lock() = Some(Arc::new(cluster.state.lock().clone()));
        }
        cluster.update_state(|state| close_stale_marker(state, NodeId(1)));
        let batch = batch(2, 50);
        let started = Instant::now();
        sink.write(batch.clone()).await.unwrap();
        assert!(
            started.elapsed() < Duration::from_millis(200),
            "{state_is_current}: {:?}",
            started.elapsed()
        );
        assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
        assert_eq!(cluster.calls(CallKind::Mark), 1, "{state_is_current}");
    }
}

#[tokio::test(start_paused = true)]
async fn node_whose_marker_closes_while_it_is_skipped_counts_as_recovered() {
    let cluster = MemoryCluster::new(2, 2);
    let sink = sink(&cluster);
    cluster.mock_node(1).set_fault(down());
    sink.write(batch(1, 50)).await.unwrap();
    cluster.mock_node(1).set_fault(CallFault::None);
    // Node 1 is skipped. Its marker closes while node 2 stores the same message.
    let weak = Arc::downgrade(&cluster);
    cluster.mock_node(2).set_fault_fn(move |_| {
        let cluster = weak.upgrade().unwrap();
        cluster.update_state(|state| close_stale_marker(state, NodeId(1)));
        CallFault::None
    });
    let batch = batch(2, 50);
    let started = Instant::now();
    sink.write(batch.clone()).await.unwrap();
    assert!(
        started.elapsed() < Duration::from_millis(200),
        "{:?}",
        started.elapsed()
    );
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
    assert_eq!(cluster.calls(CallKind::Mark), 1);
}

#[tokio::test(start_paused = true)]
async fn lease_is_also_awaited_for_markers_from_other_processes() {
    let cluster = MemoryCluster::new(3, 2);
    cluster.mock_node(1).set_fault(down());
    cluster.mark(NodeId(1));
    let started = Instant::now();
    sink(&cluster).write(batch(1, 50)).await.unwrap();
    assert!(started.elapsed() >= Duration::from_millis(2200));
    assert_eq!(cluster.calls(CallKind::Mark), 0);
}

#[tokio::test(start_paused = true)]
async fn idle_insert_node_tracks_the_age_of_markers() {
    let cluster = MemoryCluster::new(3, 2);
    let busy = sink(&cluster);
    let idle = sink(&cluster);
    cluster.mock_node(1).set_fault(down());
    busy.write(batch(1, 50)).await.unwrap();
    let started = Instant::now();
    idle.write(batch(2, 50)).await.unwrap();
    assert!(
        started.elapsed() < Duration::from_millis(500),
        "{:?}",
        started.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn in_flight_limit_causes_back_pressure() {
    let cluster = MemoryCluster::new(1, 1);
    let config = ReplicationConfig {
        insert_max_inflight_bytes_per_node: common_base::config::ByteSize::kib(1),
        ..ReplicationConfig::default()
    };
    let sink = Arc::new(ReplicatedSink::new(cluster.clone(), &config));
    cluster
        .mock_node(1)
        .set_fault(CallFault::Delay(Duration::from_millis(3900)));
    let writes: Vec<_> = (0..4)
        .map(|seed| {
            let sink = sink.clone();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(seed * 10)).await;
                sink.write(batch(seed, 50)).await
            })
        })
        .collect();
    let outcomes: Vec<_> = futures::future::join_all(writes)
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    assert!(outcomes[0].is_ok(), "{outcomes:?}");
    assert!(
        matches!(outcomes[3], Err(WriteError::Overloaded { .. })),
        "{outcomes:?}"
    );
    assert_eq!((cluster.calls(CallKind::Hint), cluster.calls(CallKind::Mark)), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn error_explains_why_down_nodes_cannot_be_marked() {
    let cluster = MemoryCluster::new(3, 2);
    for id in [1, 2] {
        cluster.mock_node(id).set_fault(down());
        cluster.mock_node(id).exited.store(true, Ordering::Relaxed);
    }
    cluster.mock_node(3).set_fault_fn(|call| match call {
        CallKind::Mark => CallFault::Reject(WriteError::Unavailable("there is no majority".into())),
        _ => CallFault::None,
    });
    let error = sink(&cluster).write(batch(1, 50)).await.unwrap_err().to_string();
    assert!(error.contains("there is no majority"), "{error}");
}
