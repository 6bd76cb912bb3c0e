//! Tests of forced recovery: most voters have lost their disks, and the cluster continues from the remaining nodes.

use super::harness::{RaftTestCluster, TEST_TIMEOUT, TestBackend, wait_for_state, wait_until};
use super::set_replication_factor;
use crate::ClusterNode;
use common_cluster::{ClusterCommand, ClusterState, HeartbeatReports, NodeId, Slot, replication_status};
use std::sync::Arc;
use tokio::time::timeout;

/// Waits until the node exits by itself, and returns the reason.
async fn wait_for_exit(node: &ClusterNode) -> String {
    timeout(TEST_TIMEOUT, node.failed())
        .await
        .expect("the node should stop before the timeout")
}

/// Waits until the node exits to switch to a new Raft group, then restarts it as a supervisor would.
async fn restart_into_new_group(cluster: &mut RaftTestCluster, index: usize) {
    let reason = wait_for_exit(cluster.node(index)).await;
    assert!(reason.contains("new Raft group"), "{reason}");
    cluster.kill(index).await;
    cluster.start(index).await;
}

/// Returns the indexes of the voters, and those of the learners.
fn voters_and_learners(cluster: &RaftTestCluster) -> (Vec<usize>, Vec<usize>) {
    let voters = cluster.node(0).consensus().voters;
    (0..cluster.hosts.len()).partition(|index| voters.contains(&cluster.node(*index).id()))
}

fn replace_disk(cluster: &mut RaftTestCluster, index: usize) {
    let host = &mut cluster.hosts[index];
    host.disk = Arc::default();
    host.incarnation += 100;
}

async fn wait_for_same_version(cluster: &RaftTestCluster) {
    // This is one of the last changes that a new cluster commits.
    wait_for_state(cluster.node(0), |_| true).await;
    let version = |node: &ClusterNode| node.state().map(|state| state.version);
    let first = || version(cluster.node(0));
    wait_until("all nodes have the same state", async || {
        cluster.running().all(|node| version(node) == first())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn learner_recovers_a_two_node_cluster_without_the_voter() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 2).await;
    cluster.wait_for_voters(1).await;
    cluster.wait_until_in_sync().await;
    let (voters, learners) = voters_and_learners(&cluster);
    let lost = voters[0];
    let survivor = learners[0];
    let error = cluster.node(survivor).lost_voters().await.unwrap_err().to_string();
    assert!(error.contains("no forced recovery is needed"), "{error}");
    let id = cluster.node(survivor).cluster();
    let before = cluster.node(survivor).state().unwrap();
    cluster.kill(lost).await;

    let lost_addrs = cluster.node(survivor).lost_voters().await.unwrap();
    assert_eq!(lost_addrs, [cluster.hosts[lost].addr.clone()]);
    cluster.node(survivor).request_forced_recovery().await.unwrap();
    restart_into_new_group(&mut cluster, survivor).await;
    let result = cluster.node(survivor).propose(set_replication_factor(1)).await.unwrap();
    assert_eq!(cluster.node(survivor).cluster(), id);
    assert!(
        result.applied.version > before.version + 100,
        "clients must see the recovered state as newer"
    );
    let excluded_members =
        |cluster: &RaftTestCluster| cluster.node(survivor).state().unwrap().tiering.excluded_members.len();
    assert_eq!(excluded_members(&cluster), 1, "the lost node may still use the bucket");

    replace_disk(&mut cluster, lost);
    cluster.start(lost).await;
    cluster.wait_until_in_sync().await;
    assert_eq!(excluded_members(&cluster), 0);
    let members: Vec<NodeId> = cluster
        .node(survivor)
        .state()
        .unwrap()
        .members
        .keys()
        .copied()
        .collect();
    let running: Vec<NodeId> = cluster.running().map(|node| node.id()).collect();
    assert!(members.len() == 2 && running.iter().all(|id| members.contains(id)));

    // The one-time recovery steps must not be repeated at each start.
    for index in [survivor, lost] {
        cluster.kill(index).await;
        cluster.start(index).await;
    }
    cluster.wait_until_in_sync().await;
}

#[tokio::test(start_paused = true)]
async fn surviving_and_returning_nodes_join_the_new_group() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 4).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    wait_for_same_version(&cluster).await;
    let (voters, learners) = voters_and_learners(&cluster);
    // The learner keeps requesting leases from the leader.
    let survivor = cluster.leader().await;
    let other = learners[0];
    let followers: Vec<usize> = voters.into_iter().filter(|index| *index != survivor).collect();
    let [returning, lost] = followers[..].try_into().unwrap();
    for index in [returning, lost] {
        cluster.kill(index).await;
    }
    let redirect_error = cluster.node(other).lost_voters().await.unwrap_err().to_string();
    assert!(
        redirect_error.contains(&cluster.hosts[survivor].addr),
        "{redirect_error}"
    );
    cluster.node(survivor).request_forced_recovery().await.unwrap();
    let remaining = [survivor, other].map(|index| cluster.node(index).id());
    restart_into_new_group(&mut cluster, survivor).await;
    let owners = cluster.node(survivor).state().unwrap().placement.all_owners();
    assert!(
        owners.iter().flatten().all(|owner| remaining.contains(owner)),
        "the placement must exclude lost nodes immediately"
    );
    restart_into_new_group(&mut cluster, other).await;
    cluster.node(other).propose(set_replication_factor(3)).await.unwrap();

    // It returns with its old disk, on which it is a voter of the old Raft group.
    cluster.start(returning).await;
    restart_into_new_group(&mut cluster, returning).await;
    replace_disk(&mut cluster, lost);
    cluster.start(lost).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    for node in cluster.running() {
        wait_for_state(node, |state| state.settings.replication_factor == 3).await;
    }
    wait_until("all nodes agree on the leader", async || {
        let leaders: Vec<_> = cluster.running().map(|node| node.consensus().leader).collect();
        leaders.iter().all(|leader| leader.is_some() && *leader == leaders[0])
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn voter_with_an_outdated_state_cannot_force_a_recovery() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 4).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    let (voters, learners) = voters_and_learners(&cluster);
    let [behind, first, second] = voters[..].try_into().unwrap();
    let other = learners[0];
    cluster.kill(behind).await;
    // It may have been the leader.
    cluster.leader().await;
    cluster.node(first).propose(set_replication_factor(3)).await.unwrap();
    wait_for_state(cluster.node(other), |state| state.settings.replication_factor == 3).await;
    for index in [first, second] {
        cluster.kill(index).await;
    }
    cluster.start(behind).await;
    let redirect_error = cluster.node(behind).lost_voters().await.unwrap_err().to_string();
    assert!(redirect_error.contains(&cluster.hosts[other].addr), "{redirect_error}");
    assert_eq!(cluster.node(other).lost_voters().await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn forced_recovery_is_canceled_once_the_voters_are_back() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 2).await;
    cluster.wait_for_voters(1).await;
    cluster.wait_until_in_sync().await;
    let (voters, learners) = voters_and_learners(&cluster);
    let voter = voters[0];
    let survivor = learners[0];
    cluster.kill(voter).await;
    cluster.node(survivor).request_forced_recovery().await.unwrap();
    cluster.kill(survivor).await;

    cluster.start(voter).await;
    let result = cluster.node(voter).propose(set_replication_factor(1)).await.unwrap();
    cluster.start(survivor).await;
    let state = wait_for_state(cluster.node(survivor), |state| state.settings.replication_factor == 1).await;
    assert!(
        state.version < result.applied.version + 100,
        "the forced recovery must be canceled: {state:?}"
    );
    cluster.wait_until_in_sync().await;
}

/// Three of five voters are lost, and each of the other two performs a forced recovery without seeing the other.
/// Returns their indexes, the node with the lower id first.
async fn force_recover_two_nodes(cluster: &mut RaftTestCluster) -> [usize; 2] {
    cluster.wait_for_voters(5).await;
    cluster.wait_until_in_sync().await;
    let has_reported_flags = |state: &ClusterState| state.members.values().all(|member| member.flags.is_some());
    wait_for_state(cluster.node(0), has_reported_flags).await;
    wait_for_same_version(cluster).await;
    let mut survivors = [0, 1];
    survivors.sort_by_key(|index| cluster.node(*index).id());
    for lost in 2..5 {
        cluster.kill(lost).await;
    }
    assert_eq!(cluster.node(survivors[0]).lost_voters().await.unwrap().len(), 3);
    let redirect_error = cluster.node(survivors[1]).lost_voters().await.unwrap_err().to_string();
    assert!(
        redirect_error.contains(&cluster.hosts[survivors[0]].addr),
        "{redirect_error}"
    );

    cluster.net.isolate(&cluster.hosts[survivors[0]].addr, true);
    for index in survivors {
        cluster.node(index).request_forced_recovery().await.unwrap();
    }
    for index in survivors {
        restart_into_new_group(cluster, index).await;
    }
    wait_until("each node is a leader", async || {
        cluster.running().all(ClusterNode::has_quorum)
    })
    .await;
    survivors
}

#[tokio::test(start_paused = true)]
async fn one_of_two_simultaneous_recoveries_yields() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 5).await;
    let [first, second] = force_recover_two_nodes(&mut cluster).await;
    cluster.net.isolate(&cluster.hosts[first].addr, false);
    restart_into_new_group(&mut cluster, second).await;
    assert_eq!(cluster.leader().await, first);
    let result = cluster.node(second).propose(set_replication_factor(1)).await.unwrap();
    wait_for_state(cluster.node(first), |state| state.version >= result.applied.version).await;
}

#[tokio::test(start_paused = true)]
async fn split_brain_is_not_reported_as_healthy() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 5).await;
    let [first, second] = force_recover_two_nodes(&mut cluster).await;
    // After a restart, its group counts as established, so it no longer yields.
    cluster.kill(second).await;
    cluster.start(second).await;
    cluster.net.isolate(&cluster.hosts[first].addr, false);
    let knows =
        |index: usize, other: usize| cluster.node(index).split_brain_peer() == Some(cluster.hosts[other].addr.clone());
    wait_until("both nodes report the split brain", async || {
        knows(first, second) && knows(second, first)
    })
    .await;
    assert!(cluster.running().all(|node| node.replication_status().is_none()));
}

#[tokio::test(start_paused = true)]
async fn spans_stored_during_downtime_are_missing_until_the_loss_is_accepted() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    // A graceful shutdown would make no difference: the node cannot know what was stored afterward.
    for index in 0..3 {
        cluster.kill(index).await;
    }
    cluster.start(0).await;
    assert!(cluster.node(0).may_have_missed_writes());
    cluster.node(0).request_forced_recovery().await.unwrap();
    restart_into_new_group(&mut cluster, 0).await;
    let lost = |state: &ClusterState| replication_status(state, &HeartbeatReports::new()).lost.len();
    assert!(lost(&cluster.node(0).newest_state().await.unwrap()) > 0);
    cluster.node(0).propose(ClusterCommand::AcceptLoss).await.unwrap();
    assert_eq!(lost(&cluster.node(0).newest_state().await.unwrap()), 0);
}

#[tokio::test(start_paused = true)]
async fn running_node_missed_writes_only_if_clients_know_a_newer_state() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    for index in [1, 2] {
        cluster.kill(index).await;
    }
    let survivor = cluster.node(0);
    wait_until("the survivor has applied all committed entries", async || {
        survivor.has_caught_up()
    })
    .await;
    survivor.record_client_version(survivor.state().unwrap().version);
    assert!(!survivor.may_have_missed_writes());
    survivor.record_client_version(u64::MAX);
    assert!(!survivor.may_have_missed_writes(), "an implausible version is ignored");
    survivor.record_client_version(survivor.state().unwrap().version + 1);
    assert!(survivor.may_have_missed_writes());
}

#[tokio::test(start_paused = true)]
async fn force_recovered_node_rejoins_after_a_network_partition() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    let leader = cluster.leader().await;
    let isolated = (leader + 1) % 3;
    cluster.net.isolate(&cluster.hosts[isolated].addr, true);
    wait_until("the isolated node has no quorum", async || {
        !cluster.node(isolated).has_quorum()
    })
    .await;
    assert_eq!(cluster.node(isolated).lost_voters().await.unwrap().len(), 2);
    cluster.node(isolated).request_forced_recovery().await.unwrap();
    restart_into_new_group(&mut cluster, isolated).await;
    wait_until("the isolated node is the leader", async || {
        cluster.node(isolated).has_quorum()
    })
    .await;
    let branch_state = cluster.node(isolated).newest_state().await.unwrap();
    let id = cluster.node(isolated).id();
    let branch_owners = branch_state.placement.all_owners();
    assert!(
        branch_owners.iter().all(|owners| owners.contains(&id)),
        "the recovered node owns all slots"
    );
    cluster.node(leader).propose(set_replication_factor(3)).await.unwrap();

    cluster.net.isolate(&cluster.hosts[isolated].addr, false);
    let reason = wait_for_exit(cluster.node(isolated)).await;
    assert!(reason.contains("continued without"), "{reason}");
    cluster.kill(isolated).await;
    cluster.start(isolated).await;
    for node in cluster.running() {
        let state = wait_for_state(node, |state| !state.rejoined_branches.is_empty()).await;
        assert!(
            state.version > branch_state.version,
            "the rejoined state must supersede the branch's state"
        );
        assert_eq!(state.settings.replication_factor, 3, "the majority's settings are kept");
        let written = state.placement.replicas(Slot(0), branch_state.epoch);
        assert!(
            written.contains(&id),
            "the node serves the writes that it accepted: {written:?}"
        );
    }
    cluster.wait_until_in_sync().await;
    cluster.wait_for_voters(3).await;

    // No rejoin step may be left over for the next start.
    cluster.kill(isolated).await;
    cluster.start(isolated).await;
    cluster.wait_until_in_sync().await;
}
