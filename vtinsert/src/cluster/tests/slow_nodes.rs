//! Tests of writes while one storage node is slow.

use super::memory::{CallFault, CallKind, MemoryCluster};
use super::{batch, sink};
use crate::cluster::ReplicatedSink;
use common_cluster::{ClusterCommand, NodeId, NodeOperation, READ_LEASE_EXPIRY_WAIT, SlownessChange};
use common_plan::contract::{SpanSink as _, WriteError};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SLOW: NodeId = NodeId(1);
const DELAY: Duration = Duration::from_millis(500);

fn cluster(nodes: u64) -> Arc<MemoryCluster> {
    let cluster = MemoryCluster::new(nodes, 2);
    cluster.mock_node(SLOW.0).set_fault(CallFault::Delay(DELAY));
    cluster
}

fn begin_bypass(cluster: &MemoryCluster, holders: [u64; 2]) {
    let holders = holders.map(NodeId);
    for change in [
        SlownessChange::Report(NodeOperation::Write),
        SlownessChange::BeginBypass { holders },
    ] {
        cluster
            .state
            .lock()
            .apply(&ClusterCommand::Slowness { node: SLOW, change })
            .unwrap();
    }
}

fn overload() -> CallFault {
    CallFault::Reject(WriteError::Overloaded {
        reason: "busy".into(),
        retry_after: Duration::from_secs(1),
    })
}

/// Sends about one request per second, whether or not it is accepted.
async fn send_load(sink: &ReplicatedSink, seeds: Range<u64>) {
    for seed in seeds {
        let _ = tokio::join!(sink.write(batch(seed, 30)), sleep(Duration::from_secs(1)));
    }
}

/// Writes and verifies a request. Returns true if it waited for the slow node, on the paused clock.
async fn write_waits(cluster: &MemoryCluster, sink: &ReplicatedSink, seed: u64) -> bool {
    let request = batch(seed, 30);
    let started = Instant::now();
    sink.write(batch(seed, 30)).await.unwrap();
    assert!(cluster.check_acknowledged(request.request_id, &request.otlp) >= 2);
    started.elapsed() >= DELAY
}

#[tokio::test(start_paused = true)]
async fn slow_or_overloaded_node_is_reported_and_bypassed_until_it_recovers() {
    for (nodes, fault) in [(3, CallFault::Delay(DELAY)), (6, overload())] {
        let cluster = cluster(nodes);
        cluster.mock_node(SLOW.0).set_fault(fault);
        let sink = sink(&cluster);
        send_load(&sink, 0..12).await;
        assert!(
            cluster.state.lock().members[&SLOW]
                .slowness
                .is_slow(NodeOperation::Write)
        );
        begin_bypass(&cluster, [2, 3]);
        send_load(&sink, 12..35).await;
        assert!(!write_waits(&cluster, &sink, 100).await);

        let reports = cluster.calls(CallKind::ReportSlow);
        cluster.mock_node(SLOW.0).set_fault(CallFault::None);
        send_load(&sink, 35..55).await;
        assert!(
            cluster.calls(CallKind::ReportSlow) > reports,
            "it was still measured as slow"
        );
        let reports = cluster.calls(CallKind::ReportSlow);
        send_load(&sink, 55..65).await;
        assert_eq!(cluster.calls(CallKind::ReportSlow), reports);
        assert_eq!(cluster.calls(CallKind::Mark), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn no_node_is_reported_if_all_are_slow_or_overloaded() {
    for fault in [CallFault::Delay(DELAY), overload()] {
        let cluster = cluster(3);
        (1..=3).for_each(|id| cluster.mock_node(id).set_fault(fault.clone()));
        send_load(&sink(&cluster), 0..15).await;
        assert_eq!(cluster.calls(CallKind::ReportSlow), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn write_waits_for_a_bypassed_node_whenever_hints_are_not_enough() {
    let cluster = cluster(6);
    let sink = sink(&cluster);
    begin_bypass(&cluster, [3, 4]);
    assert!(write_waits(&cluster, &sink, 1).await, "the node may still hold a lease");
    sleep(READ_LEASE_EXPIRY_WAIT).await;
    assert!(!write_waits(&cluster, &sink, 2).await);

    cluster.mock_node(4).set_fault_fn(|call| match call {
        CallKind::Hint => overload(),
        _ => CallFault::None,
    });
    assert!(write_waits(&cluster, &sink, 3).await, "one holder rejects the hints");

    cluster.mock_node(4).set_fault(CallFault::None);
    cluster
        .mock_node(2)
        .set_fault(CallFault::Reject(WriteError::Unavailable("down".into())));
    let hint_count = || {
        cluster
            .mock_node(3)
            .hints
            .lock()
            .keys()
            .filter(|key| key.0 == SLOW)
            .count()
    };
    let before = hint_count();
    assert!(write_waits(&cluster, &sink, 4).await);
    assert_eq!(hint_count(), before, "a partner has failed");
}
