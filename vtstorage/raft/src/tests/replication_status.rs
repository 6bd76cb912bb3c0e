//! Tests of the replication status that nodes learn from the leader and from their own probes.

use super::harness::{RaftTestCluster, TestBackend, wait_until};
use std::sync::atomic::Ordering;

#[tokio::test(start_paused = true)]
async fn node_without_a_quorum_reports_it_and_lists_reachable_members() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    let survivor = cluster.leader().await;
    wait_until("all replicas are complete", async || {
        let status = cluster.node(survivor).verified_replication_status().await;
        status.is_some_and(|status| status.is_fully_replicated())
    })
    .await;
    for other in [(survivor + 1) % 3, (survivor + 2) % 3] {
        cluster.kill(other).await;
    }
    // It still considers itself the leader.
    wait_until("the survivor has no quorum", async || {
        !cluster.node(survivor).has_quorum()
    })
    .await;
    assert_eq!(
        cluster.node(survivor).replication_status(),
        None,
        "the status is unknown without a quorum"
    );
    let own_id = cluster.node(survivor).id();
    assert_eq!(cluster.node(survivor).reachable_members().await, [own_id].into());
    assert!(cluster.node(survivor).time_since_quorum().is_some());
}

/// The leader considers a node alive for two seconds after its last heartbeat.
#[tokio::test(start_paused = true)]
async fn an_empty_disk_is_noticed_before_the_leader_knows_of_it() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    let lost = (cluster.leader().await + 1) % 3;
    cluster.kill(lost).await;
    cluster.hosts[lost].disk = Default::default();
    cluster.start(lost).await;
    let id = cluster.node(lost).id();
    wait_until("the node has rejoined with a new id", async || {
        let observer = cluster.node((lost + 1) % 3);
        let status = observer.verified_replication_status().await;
        assert!(status.is_none_or(|status| !status.is_fully_replicated()));
        observer.state().is_some_and(|state| state.member(id).is_some())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn corruption_on_one_node_is_reported_to_all() {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    let repairs = |index: usize| {
        cluster
            .node(index)
            .replication_status()
            .map(|status| status.items_to_repair())
    };
    cluster.hosts[1].store.corrupt_parts.store(4, Ordering::Relaxed);
    wait_until("all nodes report the corruption", async || {
        (0..3).all(|index| repairs(index) == Some(4))
    })
    .await;
    cluster.hosts[1].store.corrupt_parts.store(0, Ordering::Relaxed);
    wait_until("no node reports corruption", async || {
        (0..3).all(|index| repairs(index) == Some(0))
    })
    .await;
}
