//! Restores from snapshots that were not made at the same moment, or that belong to different backups.

use super::seats::{Cluster, Kind, PATIENCE, until, until_state};
use super::settings;
use crate::cluster::disk::{Batch, Family, MemoryDisk, MetaDisk as _};
use crate::cluster::testing::backup;
use crate::cluster::{Backup, enter_restored, raft};
use common::cluster::{ClusterState, Command};
use std::sync::Arc;
use tokio::time::timeout;

const WEEK_MS: u64 = 7 * 86_400_000;

pub(super) fn monday() -> Backup {
    backup("monday", Some("new"))
}

fn state_on(disk: &MemoryDisk) -> Option<ClusterState> {
    raft::state_of(disk.load(Family::State).unwrap()).unwrap()
}

/// Copies of all nodes' metadata at one version of the state, as `vtctl` makes them.
pub(super) async fn snapshots(cluster: &Cluster) -> Vec<Arc<MemoryDisk>> {
    let mut copies = Vec::new();
    until("copies of one state", async || {
        copies = cluster.seats.iter().map(|seat| Arc::new(seat.disk.copy())).collect();
        copies.iter().all(|copy| state_on(copy) == state_on(&copies[0]))
    })
    .await;
    copies
}

/// Nodes at new addresses in the network of `old`, restored but not started.
async fn restore_from(old: &Cluster, snapshots: Vec<Arc<MemoryDisk>>, backups: [Backup; 3]) -> Cluster {
    let mut cluster = Cluster::new(Kind::Memory, snapshots.len(), snapshots.len());
    cluster.net = old.net.clone();
    for ((seat, snapshot), backup) in cluster.seats.iter_mut().zip(snapshots).zip(backups) {
        enter_restored(&*snapshot, &backup).await.unwrap();
        seat.disk = snapshot;
    }
    cluster
}

pub(super) async fn restore(old: &Cluster, backups: [Backup; 3]) -> Cluster {
    restore_from(old, snapshots(old).await, backups).await
}

async fn three_nodes() -> Cluster {
    let cluster = Cluster::of(Kind::Memory, 3).await;
    cluster.until_voters(3).await;
    cluster.until_in_sync().await;
    cluster
}

/// Node 2 has the wrong snapshot. Returns the reason why it stops; the other nodes must serve.
async fn rejection(mut cluster: Cluster, start_order: [usize; 3]) -> String {
    for at in start_order {
        cluster.start(at).await;
    }
    let why = timeout(PATIENCE, cluster.node(2).failed()).await.unwrap();
    until("the majority serves", async || {
        cluster.node(0).in_sync() && cluster.node(1).in_sync()
    })
    .await;
    assert!(!cluster.node(2).in_sync());
    for at in 0..2 {
        assert!(futures::FutureExt::now_or_never(cluster.node(at).failed()).is_none());
    }
    why
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_of_another_backup_stops_whichever_node_starts_first() {
    let old = three_nodes().await;
    let last_week = Backup {
        made_unix_ms: monday().made_unix_ms - WEEK_MS,
        ..backup("monday", Some("old"))
    };
    let with_order = async |order| rejection(restore(&old, [monday(), monday(), last_week.clone()]).await, order).await;
    for why in futures::future::join_all([[2, 0, 1], [0, 2, 1], [0, 1, 2]].map(with_order)).await {
        assert!(
            why.contains("this node was restored from monday created at 2023-11-07T22:13:20Z (backup id old)"),
            "{why}"
        );
        assert!(
            why.contains("from monday created at 2023-11-14T22:13:20Z (backup id new)"),
            "{why}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_without_a_backup_id_are_compared_by_date() {
    let old = three_nodes().await;
    let made = |earlier_ms: u64| Backup {
        made_unix_ms: monday().made_unix_ms - earlier_ms,
        ..backup("monday", None)
    };
    let why = rejection(restore(&old, [made(0), made(3_000), made(WEEK_MS)]).await, [2, 0, 1]).await;
    assert!(
        why.contains("restored from monday created at 2023-11-07T22:13:20Z (no backup id)"),
        "{why}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_without_a_backup_id_are_compared_by_state_version() {
    let old = three_nodes().await;
    let earlier = Arc::new(old.seats[2].disk.copy());
    old.node(0).propose(settings(3)).await.unwrap();
    for node in old.running() {
        until_state(node, |state| state.settings.replication_factor == 3).await;
    }
    let mut mixed = snapshots(&old).await;
    mixed[2] = earlier;
    let backups = [(); 3].map(|()| backup("monday", None));
    let why = rejection(restore_from(&old, mixed, backups).await, [2, 0, 1]).await;
    assert!(why.contains("The cluster changed between the two snapshots"), "{why}");
}

/// The last snapshot has applied log entries that the others lack, and starts after they have elected a leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_election_between_two_snapshots_does_not_split_the_restored_state() {
    let mut old = three_nodes().await;
    let mut copies = Vec::new();
    until("an election that leaves the state as it is", async || {
        copies = snapshots(&old).await;
        let leader = old.leader().await;
        old.node(leader).hand_over().await;
        old.kill(leader).await;
        old.start(leader).await;
        old.until_in_sync().await;
        for _ in 0..50 {
            old.node(2).newest_state().await.unwrap();
        }
        copies[2] = Arc::new(old.seats[2].disk.copy());
        state_on(&copies[2]) == state_on(&copies[0])
    })
    .await;
    let mut new = restore_from(&old, copies, [monday(), monday(), monday()]).await;
    new.start(0).await;
    new.start(1).await;
    new.until_in_sync().await;
    new.node(0).propose(settings(3)).await.unwrap();
    new.start(2).await;
    new.until_in_sync().await;
    until("all nodes have the same state", async || {
        new.node(2).state() == new.node(0).state()
    })
    .await;
}

/// Such an entry may report work, like a completed transfer, that another node did after its own snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_entries_that_were_not_applied_are_dropped() {
    let old = three_nodes().await;
    let copies = snapshots(&old).await;
    old.node(0)
        .propose(Command::PauseTransfers { paused: true })
        .await
        .unwrap();
    for ((copy, seat), node) in copies.iter().zip(&old.seats).zip(old.running()) {
        until_state(node, |state| state.transfers.paused).await;
        let mut later_log = Batch::default();
        for (key, value) in seat.disk.load(Family::Log).unwrap() {
            later_log.put(Family::Log, key, value);
        }
        copy.commit(later_log).await.unwrap();
    }
    let mut new = restore_from(&old, copies, [monday(), monday(), monday()]).await;
    for at in 0..3 {
        new.start(at).await;
    }
    new.until_in_sync().await;
    assert!(!new.node(0).newest_state().await.unwrap().transfers.paused);
}
