//! Tests in which a node's disk is rolled back, as when its machine is restored from a snapshot.

use super::harness::{RaftTestCluster, TestBackend, wait_for_state, wait_until};
use super::set_replication_factor;
use super::stale_markers::mark_stale_with_hint;
use crate::ClusterNode;
use crate::disk::MemoryDisk;
use common_cluster::{ClusterCommand, ClusterState, HeartbeatReports, replication_status};
use std::sync::Arc;
use std::sync::atomic::Ordering;

#[tokio::test(start_paused = true)]
async fn follower_that_lost_log_entries_is_readmitted() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    wait_for_state(cluster.node(0), |_| true).await;
    let leader = cluster.leader().await;
    let rolled_back = (leader + 1) % 3;
    let id = cluster.node(rolled_back).id();
    let earlier = cluster.hosts[rolled_back].disk.copy();
    let result = cluster.node(leader).propose(set_replication_factor(3)).await.unwrap();
    wait_for_state(cluster.node(rolled_back), |state| {
        state.version >= result.applied.version
    })
    .await;
    cluster.kill(rolled_back).await;
    cluster.hosts[rolled_back].disk = Arc::new(earlier);
    cluster.start(rolled_back).await;

    // The leader keeps running, and the cluster records that the node lacks data.
    let is_marked = |state: &ClusterState| state.member(id).is_some_and(|member| member.generation > 0);
    wait_for_state(cluster.node(leader), is_marked).await;
    let knows_all = |state: &ClusterState| is_marked(state) && state.settings.replication_factor == 3;
    wait_for_state(cluster.node(rolled_back), knows_all).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
}

#[tokio::test(start_paused = true)]
async fn target_of_lost_hints_is_repaired_from_other_replicas() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    wait_for_state(cluster.node(0), |_| true).await;
    let leader = cluster.leader().await;
    let rolled_back = (leader + 1) % 3;
    let target = cluster.node((leader + 2) % 3).id();
    let earlier = cluster.hosts[rolled_back].disk.copy();
    let (generation, permit) = mark_stale_with_hint(target, cluster.node(rolled_back)).await;
    cluster.hosts[rolled_back].store.hints.lock().insert(target, 1);
    drop(permit);
    cluster.kill(rolled_back).await;
    cluster.hosts[rolled_back].disk = Arc::new(earlier);
    cluster.hosts[rolled_back].store.hints.lock().clear();
    cluster.start(rolled_back).await;

    // The absence of hints does not mean that the target has all data.
    let is_marked_again = |state: &ClusterState| {
        state
            .member(target)
            .is_some_and(|member| member.generation > generation)
    };
    wait_for_state(cluster.node(leader), is_marked_again).await;
    cluster.wait_until_in_sync().await;
}

/// A snapshot of a machine: the node's index, its Raft metadata, and the last sync marker of its WAL.
struct MachineImage(usize, MemoryDisk, u64);

/// Starts a cluster whose nodes have stored some spans.
async fn start_cluster(nodes: usize) -> RaftTestCluster {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, nodes).await;
    cluster.wait_for_voters(if nodes < 3 { 1 } else { 3 }).await;
    cluster.wait_until_in_sync().await;
    for index in 0..nodes {
        store_spans(&cluster, index, 10).await;
    }
    cluster
}

/// Advances the node's sync marker, and waits until all nodes have recorded it.
async fn store_spans(cluster: &RaftTestCluster, index: usize, sync_marker: u64) {
    cluster.hosts[index]
        .store
        .sync_marker
        .store(sync_marker, Ordering::Relaxed);
    let id = cluster.node(index).id();
    wait_until("all nodes have recorded the sync marker", async || {
        cluster.running().all(|node| {
            let positions = node.introduction().log_positions;
            positions
                .iter()
                .any(|position| position.node == id && position.progress.sync_marker >= sync_marker)
        })
    })
    .await;
}

fn take_image(cluster: &RaftTestCluster, index: usize) -> MachineImage {
    let host = &cluster.hosts[index];
    MachineImage(index, host.disk.copy(), host.store.sync_marker.load(Ordering::Relaxed))
}

/// Rolls running machines back to their images, and restarts them immediately.
async fn roll_back(cluster: &mut RaftTestCluster, images: Vec<MachineImage>) {
    for MachineImage(index, ..) in &images {
        cluster.kill(*index).await;
    }
    for MachineImage(index, disk, sync_marker) in images {
        cluster.hosts[index].disk = Arc::new(disk);
        cluster.hosts[index]
            .store
            .sync_marker
            .store(sync_marker + 1, Ordering::Relaxed);
        cluster.start(index).await;
    }
}

async fn wait_for_detection(cluster: &RaftTestCluster, rolled_back: &[usize], rollback_count: u64) {
    let ids: Vec<_> = rolled_back.iter().map(|index| cluster.node(*index).id()).collect();
    let is_detected = |state: &ClusterState| {
        ids.iter().all(|id| {
            state
                .member(*id)
                .is_some_and(|member| member.rollback_count == rollback_count)
        })
    };
    for node in cluster.running() {
        wait_for_state(node, is_detected).await;
    }
    cluster.wait_until_in_sync().await;
}

#[tokio::test(start_paused = true)]
async fn leader_detects_its_own_rollback() {
    let mut cluster = start_cluster(3).await;
    let leader = cluster.leader().await;
    let earlier = take_image(&cluster, leader);
    cluster.node(leader).propose(set_replication_factor(3)).await.unwrap();
    store_spans(&cluster, leader, 20).await;
    roll_back(&mut cluster, vec![earlier]).await;
    wait_for_detection(&cluster, &[leader], 1).await;
    let state = cluster.node(leader).newest_state().await.unwrap();
    assert_eq!(
        state.settings.replication_factor, 3,
        "the setting must survive the rollback"
    );
}

#[tokio::test(start_paused = true)]
async fn repeated_rollbacks_are_detected_even_if_only_spans_were_lost() {
    let mut cluster = start_cluster(3).await;
    let images = [take_image(&cluster, 1), take_image(&cluster, 1)];
    store_spans(&cluster, 1, 20).await;
    for (rollback_count, earlier) in (1..).zip(images) {
        roll_back(&mut cluster, vec![earlier]).await;
        wait_for_detection(&cluster, &[1], rollback_count).await;
    }
}

#[tokio::test(start_paused = true)]
async fn rollback_of_two_nodes_loses_their_shared_slots_but_not_the_state() {
    let mut cluster = start_cluster(3).await;
    let earlier = vec![take_image(&cluster, 0), take_image(&cluster, 1)];
    cluster.node(2).propose(set_replication_factor(2)).await.unwrap();
    let result = cluster
        .node(2)
        .propose(ClusterCommand::PauseTransfers { paused: true })
        .await
        .unwrap();
    for index in [0, 1] {
        store_spans(&cluster, index, 20).await;
    }
    wait_for_state(cluster.node(2), |state| state.version >= result.applied.version).await;
    roll_back(&mut cluster, earlier).await;
    wait_for_detection(&cluster, &[0, 1], 1).await;
    let state = cluster.node(0).newest_state().await.unwrap();
    assert!(state.transfers.paused, "the pause must survive the rollback");
    assert!(
        !replication_status(&state, &HeartbeatReports::new()).lost.is_empty(),
        "slots held only by these two nodes are lost"
    );
}

#[tokio::test(start_paused = true)]
async fn sole_voter_recovers_its_lost_state_from_the_learner() {
    let mut cluster = start_cluster(2).await;
    let voter = cluster.leader().await;
    let earlier = take_image(&cluster, voter);
    let result = cluster.node(voter).propose(set_replication_factor(1)).await.unwrap();
    wait_for_state(cluster.node(1 - voter), |state| state.version >= result.applied.version).await;
    store_spans(&cluster, voter, 20).await;
    roll_back(&mut cluster, vec![earlier]).await;
    wait_for_detection(&cluster, &[voter], 1).await;
    let state = cluster.node(voter).newest_state().await.unwrap();
    assert_eq!(state.settings.replication_factor, 1);
}

#[tokio::test(start_paused = true)]
async fn rollback_is_detected_while_another_node_is_down() {
    let mut cluster = start_cluster(3).await;
    let leader = cluster.leader().await;
    let rolled_back = (leader + 1) % 3;
    let down = (leader + 2) % 3;
    let earlier = take_image(&cluster, rolled_back);
    store_spans(&cluster, rolled_back, 20).await;
    cluster.kill(down).await;
    roll_back(&mut cluster, vec![earlier]).await;
    let id = cluster.node(rolled_back).id();
    wait_for_state(cluster.node(leader), |state| {
        state.member(id).is_some_and(|member| member.rollback_count == 1)
    })
    .await;
    cluster.start(down).await;
    wait_for_detection(&cluster, &[rolled_back], 1).await;
}

#[tokio::test(start_paused = true)]
async fn rollback_of_all_nodes_is_detected_by_the_client_version() {
    let mut cluster = start_cluster(2).await;
    let earlier = vec![take_image(&cluster, 0), take_image(&cluster, 1)];
    let result = cluster.node(0).propose(set_replication_factor(1)).await.unwrap();
    let client_version = result.applied.version + 10;
    roll_back(&mut cluster, earlier).await;
    cluster.node(0).record_client_version(client_version);
    cluster.node(1).record_client_version(client_version);
    let state = wait_for_state(cluster.node(0), |state| state.version > client_version).await;
    assert_eq!(replication_status(&state, &HeartbeatReports::new()).lost.len(), 64);
}

#[tokio::test(start_paused = true)]
async fn copy_of_a_running_node_does_not_start() {
    let mut cluster = RaftTestCluster::new(TestBackend::Memory, 4, 3);
    for index in 0..3 {
        cluster.start(index).await;
    }
    for index in 0..3 {
        wait_for_state(cluster.node(index), |state| state.members.len() == 3).await;
    }
    cluster.wait_until_in_sync().await;
    cluster.hosts[3].disk = Arc::new(cluster.hosts[0].disk.copy());
    cluster.hosts[3].incarnation = cluster.hosts[0].incarnation;
    let reason = cluster.try_start(3).await.unwrap_err().to_string();
    assert!(reason.contains(&cluster.hosts[0].addr), "{reason}");
    assert!(cluster.running().all(ClusterNode::in_sync));
}
