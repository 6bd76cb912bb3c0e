//! Scenarios for forming a cluster and remaining a member of it.

use super::harness::{POLL_INTERVAL, RaftTestCluster, TEST_TIMEOUT, TestBackend, wait_for_state, wait_until};
use super::{owned_slot_count, set_replication_factor};
use crate::ProposeError;
use common_cluster::{ClusterCommand, CommandRejection, NodeId};
use common_model::date::Date;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use tokio::time::{sleep, timeout};

pub(super) async fn three_empty_nodes_bootstrap_one_cluster(kind: TestBackend) {
    let cluster = RaftTestCluster::start_new(kind, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    let ids: Vec<NodeId> = cluster.running().map(|node| node.id()).collect();
    let clusters: Vec<_> = cluster.running().map(|node| node.cluster()).collect();
    assert!(clusters[0].is_some() && clusters.iter().all(|id| *id == clusters[0]));
    let state = cluster.node(0).state().unwrap();
    assert_eq!(
        state.members.keys().copied().collect::<BTreeSet<_>>(),
        ids.iter().copied().collect()
    );
    for id in ids {
        let share = owned_slot_count(&state, id);
        assert!((38..=48).contains(&share), "{share} of 128");
    }
}

/// This holds from the moment that the cluster exists.
pub(super) async fn cluster_survives_the_loss_of_its_bootstrap_node(kind: TestBackend) {
    let mut cluster = RaftTestCluster::start_new(kind, 3).await;
    let (_, bootstrapper) = (0..3).map(|index| (cluster.node(index).id(), index)).min().unwrap();
    cluster.kill(bootstrapper).await;
    let other = cluster.node((bootstrapper + 1) % 3);
    wait_until("the remaining nodes commit a command", async || {
        other.propose(set_replication_factor(3)).await.is_ok()
    })
    .await;
    cluster.start(bootstrapper).await;
    cluster.wait_until_in_sync().await;
}

pub(super) async fn command_proposed_at_a_follower_reaches_all_nodes(kind: TestBackend) {
    let cluster = RaftTestCluster::start_new(kind, 3).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let result = cluster.node(follower).propose(set_replication_factor(3)).await.unwrap();
    for node in cluster.running() {
        let state = wait_for_state(node, |state| state.version >= result.applied.version).await;
        assert_eq!(state.settings.replication_factor, 3);
    }
    let mark_unknown_node = ClusterCommand::MarkStale { node: NodeId(1) };
    let error = cluster.node(follower).propose(mark_unknown_node).await.unwrap_err();
    assert_eq!(error, ProposeError::Rejected(CommandRejection::NoMember(NodeId(1))));
}

pub(super) async fn another_leader_takes_over_and_the_old_one_comes_back(kind: TestBackend) {
    let mut cluster = RaftTestCluster::start_new(kind, 3).await;
    cluster.wait_for_voters(3).await;
    let old = cluster.leader().await;
    cluster.kill(old).await;
    let new = cluster.leader().await;
    assert_ne!(old, new);
    let result = cluster.node(new).propose(set_replication_factor(3)).await.unwrap();
    cluster.start(old).await;
    let state = wait_for_state(cluster.node(old), |state| state.version >= result.applied.version).await;
    assert_eq!(state.settings.replication_factor, 3);
    cluster.wait_until_in_sync().await;
}

pub(super) async fn stopping_leader_transfers_leadership_first(kind: TestBackend) {
    check_leadership_transfer(kind, 3).await;
}

/// No node waits for an election timeout. The old leader follows the new one until it stops.
pub(super) async fn check_leadership_transfer(kind: TestBackend, voters: usize) {
    let mut cluster = RaftTestCluster::start_new(kind, voters).await;
    cluster.wait_for_voters(voters).await;
    let old = cluster.leader().await;
    let follower = cluster.node((old + 1) % voters);
    assert_eq!(
        follower.transfer_leadership().await,
        None,
        "a follower has no leadership to transfer"
    );
    let leaving = cluster.node(old);
    // On a busy machine, no node may take over in time. The old leader then keeps leading, and can try again.
    let transfer = async {
        loop {
            let current_leader = leaving.transfer_leadership().await.or(leaving.consensus().leader);
            if let Some(new) = current_leader.filter(|leader| *leader != leaving.id()) {
                break new;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let new = timeout(TEST_TIMEOUT, transfer)
        .await
        .expect("the transfer should yield a new leader");
    assert_ne!(new, leaving.id());
    assert_eq!(leaving.consensus().leader, Some(new));
    let result = leaving.propose(set_replication_factor(3)).await.unwrap();
    cluster.kill(old).await;
    let leader = cluster.leader().await;
    assert_eq!(cluster.node(leader).id(), new, "the leadership must have moved");
    wait_for_state(cluster.node(leader), |state| state.version >= result.applied.version).await;
}

pub(super) async fn all_nodes_restart_without_peers(kind: TestBackend) {
    let mut cluster = RaftTestCluster::start_new(kind, 3).await;
    cluster.wait_for_voters(3).await;
    let result = cluster.node(0).propose(set_replication_factor(3)).await.unwrap();
    let id = cluster.node(0).cluster();
    for index in 0..3 {
        cluster.kill(index).await;
    }
    cluster.clear_peers();
    for index in 0..3 {
        cluster.start(index).await;
    }
    for node in cluster.running() {
        assert_eq!(node.cluster(), id);
        wait_for_state(node, |state| state.version >= result.applied.version).await;
    }
    cluster.wait_until_in_sync().await;
}

pub(super) async fn a_fourth_and_a_fifth_node_join_and_get_slots_and_votes(kind: TestBackend) {
    let mut cluster = RaftTestCluster::new(kind, 5, 3);
    for index in 0..3 {
        cluster.start(index).await;
    }
    cluster.wait_for_voters(3).await;
    cluster.start(3).await;
    let fourth = cluster.node(3).id();
    let state = wait_for_state(cluster.node(3), |state| owned_slot_count(state, fourth) > 0).await;
    assert!(
        owned_slot_count(&state, fourth) >= 28,
        "{}",
        owned_slot_count(&state, fourth)
    );
    let learners = cluster
        .node(3)
        .wait_for_consensus(|view| view.learners.contains(&fourth));
    assert_eq!(timeout(TEST_TIMEOUT, learners).await.unwrap().unwrap().voters.len(), 3);
    cluster.start(4).await;
    cluster.wait_for_voters(5).await;
    cluster.wait_until_in_sync().await;
}

pub(super) async fn node_of_another_cluster_stops(kind: TestBackend) {
    let mut other = RaftTestCluster::new(kind, 1, 1);
    other.start(0).await;
    wait_for_state(other.node(0), |_| true).await;
    other.kill(0).await;
    let mut cluster = RaftTestCluster::new(kind, 4, 3);
    for index in 0..3 {
        cluster.start(index).await;
    }
    wait_for_state(cluster.node(0), |_| true).await;
    cluster.hosts[3].take_disk(other.hosts.remove(0));
    cluster.start(3).await;
    let reason = timeout(TEST_TIMEOUT, cluster.node(3).failed()).await.unwrap();
    assert!(reason.contains("belongs to cluster"), "{reason}");
}

pub(super) async fn a_node_far_behind_gets_a_snapshot(kind: TestBackend) {
    let mut cluster = RaftTestCluster::new(kind, 3, 3);
    cluster.config.snapshot_after = 20;
    cluster.config.retained_entries = 5;
    for index in 0..3 {
        cluster.start(index).await;
    }
    cluster.wait_for_voters(3).await;
    let lagging = (cluster.leader().await + 1) % 3;
    cluster.kill(lagging).await;
    let alive = cluster.leader().await;
    let last = cluster.node(alive).consensus().last_log.unwrap();
    for change in 0..40 {
        cluster
            .node(alive)
            .propose(set_replication_factor(1 + change % 2))
            .await
            .unwrap();
    }
    let purged = cluster
        .node(alive)
        .wait_for_consensus(|view| view.purged.is_some_and(|purged| purged > last));
    timeout(TEST_TIMEOUT, purged).await.unwrap().unwrap();
    let version = cluster.node(alive).state().unwrap().version;
    cluster.start(lagging).await;
    wait_for_state(cluster.node(lagging), |state| state.version >= version).await;
    assert!(cluster.node(lagging).consensus().snapshot.is_some());
    cluster.wait_until_in_sync().await;
}

pub(super) async fn node_out_of_space_makes_all_nodes_drop_old_partitions(kind: TestBackend) {
    let cluster = RaftTestCluster::start_new(kind, 3).await;
    cluster.wait_for_voters(3).await;
    for (index, day) in [(1, 19_998), (2, 19_996), (0, 19_999)] {
        cluster.hosts[index].store.first_day.store(day, Ordering::Relaxed);
        for node in cluster.running() {
            wait_for_state(node, |state| state.oldest_day >= Date(day)).await;
        }
    }
    for node in cluster.running() {
        assert_eq!(node.state().unwrap().oldest_day, Date(19_999));
    }
}
