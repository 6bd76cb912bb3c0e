//! Clusters whose nodes are all somewhere else than before: moved, or restored from a backup.

use super::restored::{monday, restore, snapshots};
use super::seats::{Cluster, Kind, until_state};
use super::settings;
use crate::cluster::enter_restored;
use common::cluster::ClusterState;

async fn start_all(cluster: &mut Cluster) {
    for at in 0..cluster.seats.len() {
        cluster.start(at).await;
    }
}

fn is_at(state: &ClusterState, cluster: &Cluster) -> bool {
    let mut members = state.members.values();
    members.all(|member| cluster.seats.iter().any(|seat| seat.addr == member.addr))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_nodes_find_each_other_elsewhere_and_leave_the_living_cluster_alone() {
    let old = Cluster::of(Kind::Memory, 3).await;
    old.until_voters(3).await;
    old.until_in_sync().await;
    let mut new = restore(&old, [monday(), monday(), monday()]).await;
    new.start(0).await;
    assert_eq!(
        new.node(0).consensus().leader,
        None,
        "that of the old cluster is not its own"
    );
    for at in 1..3 {
        new.start(at).await;
    }
    new.until_in_sync().await;
    until_state(new.node(0), |state| is_at(state, &new)).await;
    assert_ne!(new.node(0).cluster(), old.node(0).cluster());
    assert_eq!(new.node(1).id(), old.node(1).id());
    for (seat, other) in new
        .seats
        .iter()
        .flat_map(|seat| old.seats.iter().map(move |other| (seat, other)))
    {
        assert!(
            !new.net.has_called(&seat.addr, &other.addr),
            "{} called {}",
            seat.addr,
            other.addr
        );
    }
    new.node(2).propose(settings(3)).await.unwrap();
    old.until_in_sync().await;
    assert!(
        old.running()
            .all(|node| node.state().unwrap().settings.replication_factor == 2)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_nodes_find_each_other_where_they_were_without_being_told() {
    let mut cluster = Cluster::of(Kind::Memory, 3).await;
    cluster.until_voters(3).await;
    let snapshots = snapshots(&cluster).await;
    for (at, snapshot) in snapshots.into_iter().enumerate() {
        cluster.kill(at).await;
        enter_restored(&*snapshot, &monday()).await.unwrap();
        cluster.seats[at].disk = snapshot;
    }
    cluster.forget_peers();
    start_all(&mut cluster).await;
    cluster.until_in_sync().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_finds_itself_after_all_nodes_got_new_addresses() {
    let mut old = Cluster::of(Kind::Memory, 3).await;
    old.until_voters(3).await;
    let id = old.node(0).cluster();
    for at in 0..3 {
        old.kill(at).await;
    }
    let mut moved = Cluster::new(Kind::Memory, 3, 3);
    for (seat, before) in moved.seats.iter_mut().zip(old.seats.drain(..)) {
        seat.take_disk(before);
    }
    start_all(&mut moved).await;
    moved.until_in_sync().await;
    assert_eq!(moved.node(0).cluster(), id);
    until_state(moved.node(0), |state| is_at(state, &moved)).await;
}
