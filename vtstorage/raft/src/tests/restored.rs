//! Tests of restores from snapshots that were not created at the same moment, or that belong to different backups.

use super::harness::{RaftTestCluster, TEST_TIMEOUT, TestBackend, wait_for_state, wait_until};
use super::set_replication_factor;
use crate::disk::{MemoryDisk, MetaBatch, MetaDisk as _, MetaFamily};
use crate::testing::backup;
use crate::{BackupIdentity, enter_restored_cluster, raft};
use common_cluster::{ClusterCommand, ClusterState};
use std::sync::Arc;
use tokio::time::timeout;

const WEEK_MS: u64 = 7 * 86_400_000;

pub(super) fn monday() -> BackupIdentity {
    backup("monday", Some("new"))
}

fn state_on(disk: &MemoryDisk) -> Option<ClusterState> {
    raft::decode_state(disk.load(MetaFamily::State).unwrap()).unwrap()
}

/// Returns copies of all nodes' metadata at one version of the state, as `vtctl` creates them.
pub(super) async fn snapshots(cluster: &RaftTestCluster) -> Vec<Arc<MemoryDisk>> {
    let mut copies = Vec::new();
    wait_until("all snapshots have the same state", async || {
        copies = cluster.hosts.iter().map(|host| Arc::new(host.disk.copy())).collect();
        copies.iter().all(|copy| state_on(copy) == state_on(&copies[0]))
    })
    .await;
    copies
}

/// Returns nodes at new addresses in the network of `old`, restored but not started.
pub(super) async fn restore_from(
    old: &RaftTestCluster,
    snapshots: Vec<Arc<MemoryDisk>>,
    backups: [BackupIdentity; 3],
) -> RaftTestCluster {
    let mut cluster = RaftTestCluster::new(TestBackend::Memory, snapshots.len(), snapshots.len());
    cluster.net = old.net.clone();
    for ((host, snapshot), backup) in cluster.hosts.iter_mut().zip(snapshots).zip(backups) {
        enter_restored_cluster(&*snapshot, &backup).await.unwrap();
        host.disk = snapshot;
    }
    cluster
}

pub(super) async fn restore(old: &RaftTestCluster, backups: [BackupIdentity; 3]) -> RaftTestCluster {
    restore_from(old, snapshots(old).await, backups).await
}

pub(super) async fn three_nodes() -> RaftTestCluster {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    cluster
}

/// Node 2 has the wrong snapshot. Returns the reason why it stops, and checks that the other nodes serve.
async fn expect_rejection(mut cluster: RaftTestCluster, start_order: [usize; 3]) -> String {
    for index in start_order {
        cluster.start(index).await;
    }
    let reason = timeout(TEST_TIMEOUT, cluster.node(2).failed()).await.unwrap();
    wait_until("the other two nodes are in sync", async || {
        cluster.node(0).in_sync() && cluster.node(1).in_sync()
    })
    .await;
    assert!(!cluster.node(2).in_sync());
    for index in 0..2 {
        assert!(futures::FutureExt::now_or_never(cluster.node(index).failed()).is_none());
    }
    reason
}

#[tokio::test(start_paused = true)]
async fn the_node_of_another_backup_stops_whichever_node_starts_first() {
    let old = three_nodes().await;
    let last_week = BackupIdentity {
        created_unix_ms: monday().created_unix_ms - WEEK_MS,
        label: Some("monday".to_owned()),
        ..backup("vtctl-backup-old", Some("old"))
    };
    let with_order =
        async |order| expect_rejection(restore(&old, [monday(), monday(), last_week.clone()]).await, order).await;
    for reason in futures::future::join_all([[2, 0, 1], [0, 2, 1], [0, 1, 2]].map(with_order)).await {
        assert!(
            reason.contains("this node was restored from monday created at 2023-11-07T22:13:20Z (backup id old)"),
            "{reason}"
        );
        assert!(
            reason.contains("from monday created at 2023-11-14T22:13:20Z (backup id new)"),
            "{reason}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn snapshots_without_a_backup_id_are_compared_by_date() {
    let old = three_nodes().await;
    let created_ago = |earlier_ms: u64| BackupIdentity {
        created_unix_ms: monday().created_unix_ms - earlier_ms,
        ..backup("monday", None)
    };
    let reason = expect_rejection(
        restore(&old, [created_ago(0), created_ago(3_000), created_ago(WEEK_MS)]).await,
        [2, 0, 1],
    )
    .await;
    assert!(
        reason.contains("restored from monday created at 2023-11-07T22:13:20Z (no backup id)"),
        "{reason}"
    );
}

#[tokio::test(start_paused = true)]
async fn snapshots_without_a_backup_id_are_compared_by_state_version() {
    let old = three_nodes().await;
    let earlier = Arc::new(old.hosts[2].disk.copy());
    old.node(0).propose(set_replication_factor(3)).await.unwrap();
    for node in old.running() {
        wait_for_state(node, |state| state.settings.replication_factor == 3).await;
    }
    let mut mixed = snapshots(&old).await;
    mixed[2] = earlier;
    let backups = [(); 3].map(|()| backup("monday", None));
    let reason = expect_rejection(restore_from(&old, mixed, backups).await, [2, 0, 1]).await;
    assert!(
        reason.contains("The cluster changed between the two snapshots"),
        "{reason}"
    );
}

/// The last snapshot has applied log entries that the others lack, and starts after they have elected a leader.
#[tokio::test(start_paused = true)]
async fn an_election_between_two_snapshots_does_not_split_the_restored_state() {
    let mut old = three_nodes().await;
    let mut copies = Vec::new();
    wait_until("an election leaves the state unchanged", async || {
        copies = snapshots(&old).await;
        let leader = old.leader().await;
        old.node(leader).transfer_leadership().await;
        old.kill(leader).await;
        old.start(leader).await;
        old.wait_until_in_sync().await;
        for _ in 0..50 {
            old.node(2).newest_state().await.unwrap();
        }
        copies[2] = Arc::new(old.hosts[2].disk.copy());
        state_on(&copies[2]) == state_on(&copies[0])
    })
    .await;
    let mut new = restore_from(&old, copies, [monday(), monday(), monday()]).await;
    new.start(0).await;
    new.start(1).await;
    new.wait_until_in_sync().await;
    new.node(0).propose(set_replication_factor(3)).await.unwrap();
    new.start(2).await;
    new.wait_until_in_sync().await;
    wait_until("all nodes have the same state", async || {
        new.node(2).state() == new.node(0).state()
    })
    .await;
}

/// Such an entry may report work, like a completed transfer, that another node did after its own snapshot.
#[tokio::test(start_paused = true)]
async fn log_entries_that_were_not_applied_are_dropped() {
    let old = three_nodes().await;
    let copies = snapshots(&old).await;
    old.node(0)
        .propose(ClusterCommand::PauseTransfers { paused: true })
        .await
        .unwrap();
    for ((copy, host), node) in copies.iter().zip(&old.hosts).zip(old.running()) {
        wait_for_state(node, |state| state.transfers.paused).await;
        let mut later_log = MetaBatch::default();
        for (key, value) in host.disk.load(MetaFamily::Log).unwrap() {
            later_log.put(MetaFamily::Log, key, value);
        }
        copy.commit(later_log).await.unwrap();
    }
    let mut new = restore_from(&old, copies, [monday(), monday(), monday()]).await;
    for index in 0..3 {
        new.start(index).await;
    }
    new.wait_until_in_sync().await;
    assert!(!new.node(0).newest_state().await.unwrap().transfers.paused);
}
