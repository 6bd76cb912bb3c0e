//! Tests of nodes that miss writes, and of when they may serve reads.

use super::harness::{POLL_INTERVAL, RaftTestCluster, TEST_TIMEOUT, TestBackend, wait_for_state, wait_until};
use super::set_replication_factor;
use crate::{ClusterNode, HintPermit};
use common_cluster::{ClusterState, NewMember, NodeId};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Marks `target` as stale and admits a hint for it on `holder`. Retries, because a marker without hints is soon
/// cleared and must then be set again.
pub(super) async fn mark_stale_with_hint(target: NodeId, holder: &ClusterNode) -> (u64, HintPermit) {
    let admitted = async {
        loop {
            let generation = holder.mark_stale(target).await.unwrap();
            if let Ok(permit) = holder.admit_hint(target, generation).await {
                return (generation, permit);
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(TEST_TIMEOUT, admitted)
        .await
        .expect("timed out waiting for a hint permit")
}

#[tokio::test(start_paused = true)]
async fn stale_marker_is_cleared_when_no_node_holds_hints() {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_until_in_sync().await;
    let target = cluster.node(0);
    let holder = cluster.node(1);
    let (generation, permit) = mark_stale_with_hint(target.id(), holder).await;
    cluster.hosts[1].store.hints.lock().insert(target.id(), 2);
    wait_for_state(target, |state| !state.in_sync(target.id())).await;
    assert!(!target.in_sync());
    drop(permit);
    // The leader checks the marker more than once in this time, and leaves it in place.
    sleep(Duration::from_secs(2)).await;
    let others_version = cluster
        .node(2)
        .propose(set_replication_factor(1))
        .await
        .unwrap()
        .applied
        .version;
    wait_for_state(holder, |state| state.version >= others_version).await;
    assert!(!holder.state().unwrap().in_sync(target.id()));
    cluster.hosts[1].store.hints.lock().clear();
    wait_for_state(holder, |state| state.in_sync(target.id())).await;
    assert!(holder.admit_hint(target.id(), generation).await.is_err());
    wait_until("the target is in sync again", async || target.in_sync()).await;
    assert_eq!(holder.mark_stale(target.id()).await.unwrap(), generation + 1);
}

#[tokio::test(start_paused = true)]
async fn hint_in_flight_keeps_the_stale_marker() {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    let target = cluster.node(0);
    let holder = cluster.node(1);
    let (_, permit) = mark_stale_with_hint(target.id(), holder).await;
    assert_eq!(holder.peer().hints_for(target.id()).await, Ok(1));
    drop(permit);
    wait_for_state(holder, |state| state.in_sync(target.id())).await;
}

#[tokio::test(start_paused = true)]
async fn hints_are_abandoned_only_if_their_holder_is_down_or_leaving() {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_until_in_sync().await;
    wait_for_state(cluster.node(0), |_| true).await;
    let target = cluster.node(0);
    let holder = cluster.node(1);
    let coordinator = cluster.node(2);
    let (_, permit) = mark_stale_with_hint(target.id(), holder).await;
    cluster.hosts[1].store.hints.lock().insert(target.id(), 1);
    drop(permit);
    let is_waited_for = |state: &ClusterState| state.members[&target.id()].may_have_hints_on(holder.id());
    wait_for_state(coordinator, |state| !state.in_sync(target.id()) && is_waited_for(state)).await;
    wait_until("the coordinator knows the live nodes", async || {
        coordinator.live_nodes().len() == 3
    })
    .await;
    coordinator.abandon_hints(holder.id(), false).await.unwrap();
    assert!(is_waited_for(&coordinator.newest_state().await.unwrap()));
    coordinator.abandon_hints(holder.id(), true).await.unwrap();
    assert!(!is_waited_for(&coordinator.newest_state().await.unwrap()));
}

#[tokio::test(start_paused = true)]
async fn hints_are_not_abandoned_without_a_list_of_live_nodes() {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    // A sole voter would remain the leader when it is partitioned.
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    let coordinator = cluster.node(2);
    cluster.net.isolate(&cluster.hosts[2].addr, true);
    wait_until("the coordinator sees no live peer", async || {
        coordinator.live_nodes().is_empty()
    })
    .await;
    assert!(coordinator.abandon_hints(cluster.node(0).id(), false).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn partitioned_leader_loses_its_lease_and_is_marked_stale() {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    let old = cluster.leader().await;
    cluster.net.isolate(&cluster.hosts[old].addr, true);
    wait_until("the lease has expired", async || !cluster.node(old).in_sync()).await;
    let majority = (old + 1) % 3;
    let elected = |view: &crate::ConsensusView| view.leader.is_some_and(|id| id != cluster.node(old).id());
    timeout(TEST_TIMEOUT, cluster.node(majority).wait_for_consensus(elected))
        .await
        .unwrap()
        .unwrap();
    let generation = cluster.node(majority).mark_stale(cluster.node(old).id()).await.unwrap();
    assert_eq!(generation, 1);
    assert!(cluster.node(old).propose(set_replication_factor(1)).await.is_err());
    assert!(cluster.node(majority).wait_in_sync(TEST_TIMEOUT).await);
    cluster.net.isolate(&cluster.hosts[old].addr, false);
    cluster.wait_until_in_sync().await;
}

#[tokio::test(start_paused = true)]
async fn stopping_node_notifies_the_cluster_and_has_no_lease_until_restart() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    let stopping = cluster.leader().await;
    let id = cluster.node(stopping).id();
    let other = (stopping + 1) % 3;
    cluster.node(stopping).relinquish_lease().await;
    assert!(!cluster.node(stopping).in_sync());
    wait_until("the node has applied its own shutdown notice", async || {
        // The notification may time out before the cluster has received it.
        cluster.node(stopping).relinquish_lease().await;
        cluster.node(stopping).state().unwrap().member(id).unwrap().stopped
    })
    .await;
    wait_for_state(cluster.node(other), |state| state.member(id).unwrap().stopped).await;
    cluster.kill(stopping).await;
    cluster.start(stopping).await;
    cluster.wait_until_in_sync().await;
    let state = cluster.node(stopping).state().unwrap();
    assert!(
        state
            .members
            .values()
            .all(|member| !member.stopped && member.generation == 0)
    );
}

#[tokio::test(start_paused = true)]
async fn lost_data_directory_is_a_new_incarnation() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    let lost = (cluster.leader().await + 1) % 3;
    let id = cluster.node(lost).id();
    let epoch = cluster.node(lost).state().unwrap().epoch;
    cluster.kill(lost).await;
    cluster.hosts[lost].incarnation = 77;
    cluster.start(lost).await;
    let state = wait_for_state(cluster.node(lost), |state| state.epoch > epoch).await;
    assert_eq!(state.member(id).unwrap().generation, 1);
    cluster.wait_until_in_sync().await;
}

#[tokio::test(start_paused = true)]
async fn node_with_an_empty_disk_replaces_its_former_member() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    let lost = (cluster.leader().await + 1) % 3;
    let old_id = cluster.node(lost).id();
    // A member cannot be replaced while it is running.
    let impostor = NewMember {
        id: NodeId(99),
        ..cluster.node(lost).introduction().member
    };
    let error = cluster.node((lost + 1) % 3).peer().join(impostor).await.unwrap_err();
    assert!(error.to_string().contains("has the address"), "{error}");
    cluster.kill(lost).await;
    cluster.hosts[lost].disk = Default::default();
    cluster.start(lost).await;
    let new_id = cluster.node(lost).id();
    let state = wait_for_state(cluster.node((lost + 1) % 3), |state| state.member(old_id).is_none()).await;
    assert_ne!(new_id, old_id);
    assert!(state.member(new_id).is_some() && state.members.len() == 3);
    assert!(state.placement.references(new_id) && !state.placement.references(old_id));
    cluster.wait_until_in_sync().await;
}

#[tokio::test(start_paused = true)]
async fn standalone_node_owns_the_first_epoch_of_a_new_cluster() {
    let mut cluster = RaftTestCluster::new(TestBackend::Memory, 3, 3);
    cluster.hosts[1].standalone = true;
    for index in 0..3 {
        cluster.start(index).await;
    }
    let state = wait_for_state(cluster.node(0), |_| true).await;
    let first = cluster.node(1).id();
    assert!(
        state
            .placement
            .slots
            .iter()
            .all(|history| history[0].from.0 == 0 && history[0].replicas == [first])
    );
    assert_eq!(state.epoch.0, 1);
}

#[tokio::test(start_paused = true)]
async fn full_disk_is_reported() {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    let id = cluster.node(1).id();
    cluster.hosts[1].store.full.store(true, Ordering::Relaxed);
    wait_for_state(cluster.node(0), |state| state.members[&id].full).await;
    cluster.hosts[1].store.full.store(false, Ordering::Relaxed);
    wait_for_state(cluster.node(0), |state| !state.members[&id].full).await;
}

#[tokio::test(start_paused = true)]
async fn disk_failure_stops_the_node() {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    let broken = (cluster.leader().await + 1) % 3;
    cluster.hosts[broken].disk.set_failing(true);
    cluster
        .node((broken + 1) % 3)
        .propose(set_replication_factor(3))
        .await
        .unwrap();
    let reason = timeout(TEST_TIMEOUT, cluster.node(broken).failed()).await.unwrap();
    assert!(reason.contains("made to fail"), "{reason}");
}
