//! Tests of clusters whose nodes all have new addresses, after a move or a restore from a backup.

use super::harness::{RaftTestCluster, TestBackend, wait_for_state};
use super::restored::{monday, restore, snapshots};
use super::set_replication_factor;
use crate::enter_restored_cluster;
use common_cluster::ClusterState;

async fn start_all(cluster: &mut RaftTestCluster) {
    for index in 0..cluster.hosts.len() {
        cluster.start(index).await;
    }
}

fn has_current_addrs(state: &ClusterState, cluster: &RaftTestCluster) -> bool {
    let mut members = state.members.values();
    members.all(|member| cluster.hosts.iter().any(|host| host.addr == member.addr))
}

#[tokio::test(start_paused = true)]
async fn restored_nodes_find_each_other_without_contacting_the_original_cluster() {
    let old = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    old.wait_for_voters(3).await;
    old.wait_until_in_sync().await;
    let mut new = restore(&old, [monday(), monday(), monday()]).await;
    new.start(0).await;
    assert_eq!(
        new.node(0).consensus().leader,
        None,
        "the node must not follow the old cluster's leader"
    );
    for index in 1..3 {
        new.start(index).await;
    }
    new.wait_until_in_sync().await;
    wait_for_state(new.node(0), |state| has_current_addrs(state, &new)).await;
    assert_ne!(new.node(0).cluster(), old.node(0).cluster());
    assert_eq!(new.node(1).id(), old.node(1).id());
    for (host, other) in new
        .hosts
        .iter()
        .flat_map(|host| old.hosts.iter().map(move |other| (host, other)))
    {
        assert!(
            !new.net.has_called(&host.addr, &other.addr),
            "{} called {}",
            host.addr,
            other.addr
        );
    }
    new.node(2).propose(set_replication_factor(3)).await.unwrap();
    old.wait_until_in_sync().await;
    assert!(
        old.running()
            .all(|node| node.state().unwrap().settings.replication_factor == 2)
    );
}

#[tokio::test(start_paused = true)]
async fn restored_nodes_without_peers_use_their_former_addresses() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    let snapshots = snapshots(&cluster).await;
    for (index, snapshot) in snapshots.into_iter().enumerate() {
        cluster.kill(index).await;
        enter_restored_cluster(&*snapshot, &monday()).await.unwrap();
        cluster.hosts[index].disk = snapshot;
    }
    cluster.clear_peers();
    start_all(&mut cluster).await;
    cluster.wait_until_in_sync().await;
}

#[tokio::test(start_paused = true)]
async fn cluster_recovers_after_all_addresses_changed() {
    let mut old = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    old.wait_for_voters(3).await;
    let id = old.node(0).cluster();
    for index in 0..3 {
        old.kill(index).await;
    }
    let mut moved = RaftTestCluster::new(TestBackend::Memory, 3, 3);
    for (host, old_host) in moved.hosts.iter_mut().zip(old.hosts.drain(..)) {
        host.take_disk(old_host);
    }
    start_all(&mut moved).await;
    moved.wait_until_in_sync().await;
    assert_eq!(moved.node(0).cluster(), id);
    wait_for_state(moved.node(0), |state| has_current_addrs(state, &moved)).await;
}
