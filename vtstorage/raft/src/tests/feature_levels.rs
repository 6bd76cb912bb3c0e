//! Tests that no node uses a state below the baseline feature level.

use super::harness::{RaftTestCluster, TestBackend, wait_for_state, wait_until};
use super::restored::{monday, restore_from, snapshots, three_nodes};
use crate::disk::{MemoryDisk, MetaBatch, MetaDisk as _, MetaFamily};
use crate::raft;
use common_cluster::{ClusterCommand, FeatureLevel};
use std::sync::Arc;

/// Returns a stopped cluster, and its nodes' disks with the state at the first level.
async fn stopped_at_first_level() -> (RaftTestCluster, Vec<Arc<MemoryDisk>>) {
    let mut cluster = three_nodes().await;
    wait_for_state(cluster.node(0), |state| state.level == FeatureLevel::NEWEST).await;
    let disks = snapshots(&cluster).await;
    for (index, disk) in disks.iter().enumerate() {
        cluster.kill(index).await;
        let records = disk.load(MetaFamily::State).unwrap();
        let mut state = raft::decode_state(records).unwrap().unwrap();
        state.level = FeatureLevel::FIRST;
        let (key, value) = raft::to_record(&state).unwrap();
        let mut batch = MetaBatch::default();
        batch.put(MetaFamily::State, key, value);
        disk.commit(batch).await.unwrap();
    }
    (cluster, disks)
}

#[tokio::test(start_paused = true)]
async fn first_state_of_a_new_cluster_has_the_baseline_level() {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    for node in cluster.running() {
        assert!(wait_for_state(node, |_| true).await.level >= FeatureLevel::BASELINE);
    }
}

#[tokio::test(start_paused = true)]
async fn member_that_is_down_holds_back_only_the_levels_above_the_baseline() {
    let (mut cluster, disks) = stopped_at_first_level().await;
    for (host, disk) in cluster.hosts.iter_mut().zip(disks) {
        host.disk = disk;
    }
    cluster.start(0).await;
    assert!(cluster.node(0).propose(ClusterCommand::Barrier).await.is_err());
    assert_eq!(cluster.node(0).state(), None);
    assert_eq!(cluster.node(0).recovery_state().unwrap().level, FeatureLevel::FIRST);

    cluster.start(1).await;
    wait_until("both nodes serve", async || {
        cluster.running().all(|node| node.in_sync())
    })
    .await;
    assert_eq!(cluster.node(0).state().unwrap().level, FeatureLevel::BASELINE);

    cluster.start(2).await;
    wait_for_state(cluster.node(2), |state| state.level == FeatureLevel::NEWEST).await;
}

#[tokio::test(start_paused = true)]
async fn restored_cluster_has_the_baseline_level_while_a_member_is_missing() {
    let (old, disks) = stopped_at_first_level().await;
    let mut cluster = restore_from(&old, disks, [monday(), monday(), monday()]).await;
    cluster.start(0).await;
    cluster.start(1).await;
    let state = wait_for_state(cluster.node(0), |_| true).await;
    assert_eq!(state.level, FeatureLevel::BASELINE);
}
