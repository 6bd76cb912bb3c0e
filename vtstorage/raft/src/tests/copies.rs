//! Tests in which restored or cloned nodes run beside their originals, often with the same configuration.

use super::harness::{RaftTestCluster, TEST_TIMEOUT, TestBackend, wait_for_state, wait_until};
use super::restored::{monday, restore_from, snapshots, three_nodes};
use super::set_replication_factor;
use crate::disk::{MemoryDisk, MetaBatch, MetaDisk as _, MetaFamily};
use crate::{ClusterNode, raft};
use common_cluster::{ClusterCommand, ClusterId, ClusterState, FeatureLevel, NodeId};
use common_model::date::Date;
use futures::FutureExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Long enough for every periodic task of a copy to run.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(12);

/// A backup that can be restored many times into one network.
struct TestBackup {
    source: RaftTestCluster,
    snapshots: Vec<Arc<MemoryDisk>>,
}

impl TestBackup {
    async fn create() -> Self {
        let mut source = running_cluster().await;
        let snapshots = snapshots(&source).await;
        for index in 0..3 {
            source.kill(index).await;
        }
        Self { source, snapshots }
    }

    async fn restore(&self) -> RaftTestCluster {
        let copies = self.snapshots.iter().map(|disk| Arc::new(disk.copy())).collect();
        restore_from(&self.source, copies, [monday(), monday(), monday()]).await
    }

    /// Restores the backup as releases without random ids did.
    async fn restore_with_derived_id(&self) -> RaftTestCluster {
        let cluster = self.restore().await;
        for host in &cluster.hosts {
            let node = crate::identity::load_node_id(&*host.disk).unwrap();
            let mut state = raft::decode_state(host.disk.load(MetaFamily::State).unwrap())
                .unwrap()
                .unwrap();
            state.cluster = ClusterId(!state.cluster.0);
            let record = format!(
                r#"{{"format":1,"node":{},"cluster":{},"restored_from":{}}}"#,
                serde_json::to_string(&node).unwrap(),
                serde_json::to_string(&state.cluster).unwrap(),
                serde_json::to_string(&monday()).unwrap()
            );
            let mut batch = MetaBatch::default();
            batch.put(MetaFamily::Node, b"node".as_slice(), record.into_bytes());
            raft::put_restored(node, Some(&state), &mut batch).unwrap();
            host.disk.commit(batch).await.unwrap();
        }
        cluster
    }
}

async fn running_cluster() -> RaftTestCluster {
    let cluster = three_nodes().await;
    for node in cluster.running() {
        wait_for_state(node, |state| state.level == FeatureLevel::NEWEST).await;
    }
    cluster
}

async fn start_in_sync(cluster: &mut RaftTestCluster, indexes: &[usize]) {
    for index in indexes {
        cluster.start(*index).await;
    }
    cluster.wait_until_in_sync().await;
}

/// Returns stopped hosts at new addresses, with the disks and the peers of `original`.
fn clone_hosts(original: &RaftTestCluster) -> RaftTestCluster {
    let mut clone = RaftTestCluster::new(TestBackend::Memory, 3, 3);
    clone.net = original.net.clone();
    clone.peers.clone_from(&original.peers);
    for (host, source) in clone.hosts.iter_mut().zip(&original.hosts) {
        host.disk = Arc::new(source.disk.copy());
    }
    clone
}

/// Changes the state, and waits until all nodes know that all have applied the change. Earlier clones are outdated then.
async fn advance(cluster: &RaftTestCluster) {
    let outcome = cluster
        .node(0)
        .propose(ClusterCommand::PauseTransfers { paused: true })
        .await
        .unwrap();
    let has_recorded_all = |node: &ClusterNode| {
        let mut positions = node.introduction().log_positions;
        positions.retain(|position| position.progress.version >= outcome.applied.version);
        positions.len() == 3
    };
    wait_until("all positions are recorded", async || {
        cluster.running().all(has_recorded_all)
    })
    .await;
}

async fn assert_start_fails(cluster: &mut RaftTestCluster, index: usize, expected: &str) {
    let reason = cluster.try_start(index).await.unwrap_err().to_string();
    assert!(reason.contains(expected), "{reason}");
}

async fn assert_exits(node: &ClusterNode, expected: &str) {
    let reason = timeout(TEST_TIMEOUT, node.failed()).await.unwrap();
    assert!(reason.contains(expected), "{reason}");
}

/// Checks that all hosts are members at their own addresses, and that none was rolled back or has to exit.
async fn assert_undisturbed(cluster: &RaftTestCluster) {
    cluster.wait_until_in_sync().await;
    let state = cluster.node(0).newest_state().await.unwrap();
    assert_eq!(state.members.len(), 3);
    for (index, host) in cluster.hosts.iter().enumerate() {
        let node = cluster.node(index);
        let member = state.member(node.id()).unwrap();
        assert_eq!((&member.addr, member.rollback_count), (&host.addr, 0));
        assert_eq!(node.cluster(), Some(state.cluster));
        assert_eq!(node.failed().now_or_never(), None);
    }
}

fn is_rolled_back(state: &ClusterState, node: NodeId) -> bool {
    state.member(node).is_some_and(|member| member.rollback_count > 0)
}

#[tokio::test(start_paused = true)]
async fn concurrent_restores_get_different_ids_and_never_publish_the_provisional_one() {
    let backup = TestBackup::create().await;
    let mut first = backup.restore().await;
    let mut second = backup.restore().await;
    first.start(0).await;
    second.start(0).await;
    assert!(first.node(0).state().is_none());
    for index in 1..3 {
        first.start(index).await;
        second.start(index).await;
    }
    let published = wait_for_state(first.node(0), |_| true).await.cluster;
    assert_undisturbed(&first).await;
    assert_undisturbed(&second).await;
    assert_eq!(first.node(0).cluster(), Some(published));
    assert_ne!(second.node(0).cluster(), Some(published));
}

#[tokio::test(start_paused = true)]
async fn node_that_is_restored_twice_does_not_start() {
    let backup = TestBackup::create().await;
    let mut cluster = backup.restore().await;
    let mut duplicate = clone_hosts(&cluster);
    cluster.start(0).await;
    assert_start_fails(&mut duplicate, 0, "runs with the same data").await;
    start_in_sync(&mut cluster, &[1]).await;
    assert_start_fails(&mut duplicate, 1, "runs with the same data").await;
    cluster.start(2).await;
    assert_undisturbed(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn second_restore_with_copied_peers_replaces_no_node() {
    let backup = TestBackup::create().await;
    for mut production in [backup.restore().await, backup.restore_with_derived_id().await] {
        start_in_sync(&mut production, &[0, 1, 2]).await;
        advance(&production).await;
        production.kill(2).await;
        let mut copy = backup.restore().await;
        copy.peers.clone_from(&production.peers);
        assert_start_fails(&mut copy, 0, "runs with the same data").await;
        assert_start_fails(&mut copy, 2, "outdated copy").await;
        production.start(2).await;
        assert_undisturbed(&production).await;
    }
}

#[tokio::test(start_paused = true)]
async fn copy_does_not_take_the_place_of_a_late_node() {
    let backup = TestBackup::create().await;
    let mut production = backup.restore().await;
    let mut copy = clone_hosts(&production);
    copy.start(2).await;
    start_in_sync(&mut production, &[0, 1]).await;
    sleep(OBSERVATION_PERIOD).await;
    assert!(copy.node(2).state().is_none());
    production.start(2).await;
    assert_exits(copy.node(2), "runs with the same data").await;
    assert_undisturbed(&production).await;
}

#[tokio::test(start_paused = true)]
async fn late_node_joins_through_seeds() {
    let mut cluster = TestBackup::create().await.restore().await;
    cluster.peers.truncate(2);
    start_in_sync(&mut cluster, &[0, 1]).await;
    cluster.start(2).await;
    assert_undisturbed(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn leftover_restore_flag_on_a_new_disk_is_a_rollback() {
    let backup = TestBackup::create().await;
    for mut cluster in [backup.restore().await, backup.restore_with_derived_id().await] {
        start_in_sync(&mut cluster, &[0, 1, 2]).await;
        advance(&cluster).await;
        cluster.kill(2).await;
        cluster.hosts[2].disk = backup.restore().await.hosts[2].disk.clone();
        start_in_sync(&mut cluster, &[2]).await;
        let state = cluster.node(2).state().unwrap();
        assert!(is_rolled_back(&state, cluster.node(2).id()));
        assert_eq!(cluster.node(0).cluster(), Some(state.cluster));
    }
}

#[tokio::test(start_paused = true)]
async fn minority_of_a_backup_gets_an_id_by_forced_recovery() {
    let mut cluster = TestBackup::create().await.restore().await;
    cluster.start(0).await;
    let provisional = cluster.node(0).cluster();
    cluster.node(0).request_forced_recovery().await.unwrap();
    cluster.kill(0).await;
    cluster.start(0).await;
    let state = wait_for_state(cluster.node(0), |_| true).await;
    assert_ne!(Some(state.cluster), provisional);
    assert_eq!(Some(state.cluster), cluster.node(0).cluster());
}

#[tokio::test(start_paused = true)]
async fn outdated_clone_does_not_replace_a_node_that_is_down() {
    let mut original = running_cluster().await;
    let mut clone = clone_hosts(&original);
    advance(&original).await;
    original.kill(2).await;
    assert_start_fails(&mut clone, 2, "outdated copy").await;
    clone.peers = clone.hosts.iter().map(|host| host.addr.clone()).collect();
    assert_start_fails(&mut clone, 2, "outdated copy").await;
    original.start(2).await;
    assert_undisturbed(&original).await;
}

#[tokio::test(start_paused = true)]
async fn clone_with_the_advertised_address_of_the_original_changes_nothing() {
    let mut original = running_cluster().await;
    let mut clone = clone_hosts(&original);
    advance(&original).await;
    original.kill(2).await;
    clone.hosts[2].advertised_addr = Some(original.hosts[2].addr.clone());
    clone.start(2).await;
    assert!(clone.node(2).propose(set_replication_factor(3)).await.is_err());
    assert!(!clone.node(2).is_addr_verified());
    original.start(2).await;
    assert_exits(clone.node(2), "its own --cluster.advertiseAddr").await;
    assert_undisturbed(&original).await;
    assert_eq!(original.node(0).state().unwrap().settings.replication_factor, 2);
}

#[tokio::test(start_paused = true)]
async fn leader_rejects_a_new_address_while_the_old_one_responds() {
    let cluster = running_cluster().await;
    let leader = cluster.leader().await;
    let mut member = cluster.node((leader + 1) % 3).introduction().member;
    member.addr = "copy:1".to_owned();
    let command = ClusterCommand::UpdateMember {
        member,
        last_day: Date::MAX,
    };
    assert!(cluster.node(leader).peer().forward(command).await.is_err());
    assert_undisturbed(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn displaced_node_returns_only_as_rolled_back() {
    for keeps_running in [false, true] {
        let mut original = running_cluster().await;
        let index = (original.leader().await + 1) % 3;
        let addr = original.hosts[index].addr.clone();
        original.net.isolate(&addr, true);
        original.net.unregister(&addr);
        if !keeps_running {
            original.kill(index).await;
        }
        let mut clone = clone_hosts(&original);
        clone.peers.push(clone.hosts[index].addr.clone());
        start_in_sync(&mut clone, &[index]).await;
        original.net.isolate(&addr, false);
        if keeps_running {
            assert_exits(original.node(index), "has taken this node's place").await;
            original.kill(index).await;
        }
        assert_start_fails(&mut original, index, "runs with the same data").await;
        clone.kill(index).await;
        start_in_sync(&mut original, &[index]).await;
        let node = original.node(index);
        assert!(is_rolled_back(&node.state().unwrap(), node.id()));
    }
}

#[tokio::test(start_paused = true)]
async fn empty_node_of_a_restore_joins_only_if_it_is_among_its_peers() {
    let production = running_cluster().await;
    let mut copy = clone_hosts(&production);
    copy.hosts[0].disk = Arc::default();
    copy.hosts[0].is_restored = true;
    copy.start(0).await;
    sleep(OBSERVATION_PERIOD).await;
    assert_undisturbed(&production).await;

    // Like a pod, it is listed under another address than the one that it advertises.
    copy.kill(0).await;
    copy.peers.push("pod:1".to_owned());
    copy.start(0).await;
    copy.net.register("pod:1", copy.node(0).peer());
    wait_for_state(copy.node(0), |state| state.members.len() == 4).await;
}

#[tokio::test(start_paused = true)]
async fn clone_of_a_former_member_does_not_join_as_a_new_node() {
    let mut original = running_cluster().await;
    let mut clone = clone_hosts(&original);
    advance(&original).await;
    let former = original.node(2).id();
    original.kill(2).await;
    original.hosts[2].disk = Arc::default();
    original.hosts[2].incarnation = 9;
    original.start(2).await;
    let has_forgotten_it = |node: &ClusterNode| {
        let positions = node.introduction().log_positions;
        positions.iter().all(|position| position.node != former)
    };
    wait_until("the member is replaced", async || {
        original.running().all(has_forgotten_it)
    })
    .await;
    assert_start_fails(&mut clone, 2, "outdated copy").await;
}

#[tokio::test(start_paused = true)]
async fn correcting_an_unreachable_address_is_not_a_rollback() {
    let mut cluster = running_cluster().await;
    let leader = cluster.leader().await;
    let index = (leader + 1) % 3;
    let mut member = cluster.node(index).introduction().member;
    member.addr = "unreachable:1".to_owned();
    cluster.kill(index).await;
    let last_day = Date::MAX;
    let command = ClusterCommand::UpdateMember { member, last_day };
    assert!(cluster.node(leader).peer().forward(command).await.is_err());
    cluster.start(index).await;
    assert_undisturbed(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn displaced_node_that_reaches_no_member_at_startup_cannot_move() {
    let mut original = running_cluster().await;
    let index = (original.leader().await + 1) % 3;
    original.kill(index).await;
    let mut clone = clone_hosts(&original);
    let mut moved = clone_hosts(&original);
    clone.peers.push(clone.hosts[index].addr.clone());
    start_in_sync(&mut clone, &[index]).await;
    clone.kill(index).await;
    let leader = original.node(original.leader().await).peer();

    let addr = moved.hosts[index].addr.clone();
    moved.net.isolate(&addr, true);
    moved.start(index).await;
    moved.net.isolate(&addr, false);
    let error = leader.join(moved.node(index).introduction().member).await.unwrap_err();
    assert!(error.to_string().contains("has taken this node's place"), "{error}");

    moved.kill(index).await;
    moved.peers.push(addr);
    start_in_sync(&mut moved, &[index]).await;
    let node = moved.node(index);
    assert!(is_rolled_back(&node.state().unwrap(), node.id()));
}

#[tokio::test(start_paused = true)]
async fn new_node_of_a_restored_cluster_never_publishes_the_provisional_id() {
    let mut cluster = TestBackup::create().await.restore().await;
    start_in_sync(&mut cluster, &[0, 1, 2]).await;
    let mut added = clone_hosts(&cluster);
    added.hosts[0].disk = Arc::default();
    added.start(0).await;
    let first_state = wait_for_state(added.node(0), |_| true).await;
    assert_eq!(Some(first_state.cluster), cluster.node(0).cluster());
}

#[tokio::test(start_paused = true)]
async fn two_nodes_that_are_restored_again_leave_their_intact_disks_valid() {
    let backup = TestBackup::create().await;
    let mut cluster = backup.restore().await;
    start_in_sync(&mut cluster, &[0, 1, 2]).await;
    advance(&cluster).await;
    cluster.kill(1).await;
    cluster.kill(2).await;
    let again = backup.restore().await;
    for index in 1..3 {
        let intact = std::mem::replace(&mut cluster.hosts[index].disk, again.hosts[index].disk.clone());
        assert_start_fails(&mut cluster, index, "has restored its backup again").await;
        cluster.hosts[index].disk = intact;
    }
    start_in_sync(&mut cluster, &[1, 2]).await;
    assert_undisturbed(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn restored_node_without_a_quorum_points_to_its_peers() {
    let mut cluster = TestBackup::create().await.restore().await;
    cluster.start(0).await;
    let reason = cluster.node(0).newest_state().await.unwrap_err().to_string();
    assert!(reason.contains("--cluster.peers"), "{reason}");
    assert!(!reason.contains("unsafe-force-recovery"), "{reason}");
}
