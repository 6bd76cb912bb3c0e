//! Tests of how the leader handles nodes that are reported as slow.

use super::harness::{RaftTestCluster, TestBackend, wait_for_state, wait_until};
use common_cluster::{NodeOperation, SLOW_REPORT_INTERVAL};
use tokio::time::sleep;

/// Starts three nodes. Returns the indexes of the leader and the two followers.
async fn start() -> (RaftTestCluster, [usize; 3]) {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    let leader = cluster.leader().await;
    (cluster, [leader, (leader + 1) % 3, (leader + 2) % 3])
}

#[tokio::test(start_paused = true)]
async fn slow_node_keeps_one_stale_marker_until_the_reports_end() {
    let (cluster, [_, slow, holder]) = start().await;
    let slow = cluster.node(slow).id();
    let holder = cluster.node(holder);
    holder.report_slow(slow, NodeOperation::Write).await.unwrap();
    let generation = wait_for_state(holder, |state| !state.in_sync(slow)).await.members[&slow].generation;
    for _ in 0..4 {
        holder.report_slow(slow, NodeOperation::Write).await.unwrap();
        sleep(SLOW_REPORT_INTERVAL).await;
        assert!(holder.admit_mirrored_hint(slow, generation).is_ok());
    }
    let version = holder.newest_state().await.unwrap().version;
    holder.report_slow(slow, NodeOperation::Write).await.unwrap();
    assert_eq!(
        holder.newest_state().await.unwrap().version,
        version,
        "a renewal would disturb backups"
    );
    let is_redundant = || {
        holder.state().unwrap().members[&slow]
            .slowness
            .is_redundant_holder(holder.id())
    };
    assert!(is_redundant());
    assert!(holder.admit_hint(slow, generation).await.is_ok());
    assert!(!is_redundant(), "this hint is on no other node");
    let state = wait_for_state(holder, |state| state.in_sync(slow)).await;
    assert_eq!(state.members[&slow].slowness, Default::default());
    assert!(holder.admit_mirrored_hint(slow, generation).is_err());
}

#[tokio::test(start_paused = true)]
async fn bypassed_node_gets_in_sync_when_a_partner_fails_with_its_hints() {
    let (mut cluster, [leader, slow, partner]) = start().await;
    let slow = cluster.node(slow).id();
    cluster
        .node(leader)
        .report_slow(slow, NodeOperation::Write)
        .await
        .unwrap();
    wait_for_state(cluster.node(leader), |state| !state.in_sync(slow)).await;
    cluster.hosts[partner].store.hints.lock().insert(slow, 1);
    cluster.kill(partner).await;
    let state = wait_for_state(cluster.node(leader), |state| state.in_sync(slow)).await;
    assert!(state.members[&slow].slowness.is_slow(NodeOperation::Write));
}

#[tokio::test(start_paused = true)]
async fn slow_leader_hands_over() {
    let (cluster, [leader, follower, _]) = start().await;
    let slow = cluster.node(leader).id();
    let follower = cluster.node(follower);
    follower.report_slow(slow, NodeOperation::Read).await.unwrap();
    wait_until("another node is the leader", async || {
        follower.consensus().leader.is_some_and(|id| id != slow)
    })
    .await;
    assert!(
        follower.state().unwrap().in_sync(slow),
        "slow reads need no stale marker"
    );
}
