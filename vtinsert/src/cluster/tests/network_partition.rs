//! Tests with a storage node that the other nodes can reach but this process cannot.

use super::faults::down;
use super::memory::{CallFault, CallKind, MemoryCluster};
use super::{batch, sink};
use common_cluster::NodeId;
use common_plan::contract::SpanSink as _;
use std::time::Duration;
use tokio::time::Instant;

/// Makes node 1 respond only to relayed writes.
fn partition_node_1(cluster: &MemoryCluster) {
    cluster.mock_node(1).set_fault_fn(|call| match call {
        CallKind::Relayed => CallFault::None,
        _ => CallFault::Hang,
    });
}

fn clear_stale_markers(cluster: &MemoryCluster) {
    cluster.update_state(|state| state.members.values_mut().for_each(|member| member.stale_marker = None));
}

#[tokio::test(start_paused = true)]
async fn partitioned_node_is_marked_once_and_receives_relayed_writes() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    partition_node_1(&cluster);
    sink.write(batch(0, 50)).await.unwrap();
    clear_stale_markers(&cluster);
    for seed in 1..200 {
        let batch = batch(seed, 50);
        let started = Instant::now();
        sink.write(batch.clone()).await.unwrap();
        assert!(
            started.elapsed() < Duration::from_millis(50),
            "{seed}: {:?}",
            started.elapsed()
        );
        assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(cluster.calls(CallKind::Mark), 1);
    // The network partition heals.
    cluster.mock_node(1).set_fault(CallFault::None);
    tokio::time::sleep(Duration::from_secs(2)).await;
    sink.write(batch(200, 50)).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let relayed = cluster.calls(CallKind::Relay);
    sink.write(batch(201, 50)).await.unwrap();
    assert_eq!(cluster.calls(CallKind::Relay), relayed);
}

#[tokio::test(start_paused = true)]
async fn falls_back_to_direct_writes_if_relaying_is_unsupported() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    cluster.mock_node(1).set_fault(down());
    sink.write(batch(0, 50)).await.unwrap();
    clear_stale_markers(&cluster);
    for id in 1..=3 {
        cluster.mock_node(id).set_fault_fn(|call| match call {
            CallKind::Relay => down(),
            _ => CallFault::None,
        });
    }
    let batches: Vec<_> = (1..20).map(|seed| batch(seed, 50)).collect();
    let writes = batches.iter().map(|batch| sink.write(batch.clone()));
    futures::future::try_join_all(writes).await.unwrap();
    assert_eq!(cluster.calls(CallKind::Mark), 1);
    assert!(!cluster.mock_node(1).stored.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn node_that_is_down_after_its_marker_was_cleared_is_marked_again() {
    let cluster = MemoryCluster::new(3, 2);
    let sink = sink(&cluster);
    cluster.mock_node(1).set_fault(CallFault::Hang);
    sink.write(batch(0, 50)).await.unwrap();
    clear_stale_markers(&cluster);
    let batch = batch(1, 50);
    sink.write(batch.clone()).await.unwrap();
    assert_eq!(cluster.check_acknowledged(batch.request_id, &batch.otlp), 2);
    assert!(!cluster.state.lock().in_sync(NodeId(1)));
}
