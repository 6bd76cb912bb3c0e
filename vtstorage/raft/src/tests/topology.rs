//! Tests of how zones and weights affect the voters and the placement of a running cluster.

use super::harness::{RaftTestCluster, TestBackend, wait_for_state, wait_until};
use super::owned_slot_count;
use common_cluster::{ClusterCommand, FeatureLevel};

impl RaftTestCluster {
    /// Waits until the first node sees five voters, of which no zone has more than two.
    async fn wait_for_spread_voters(&self) {
        wait_until("the voters are spread", async || {
            let view = self.node(0).consensus();
            let Some(state) = self.node(0).state() else {
                return false;
            };
            let voters = view.voters.iter().filter_map(|id| state.member(*id));
            let mut zones: Vec<&str> = voters.map(|member| member.zone.as_str()).collect();
            zones.sort_unstable();
            !view.changing && zones.len() == 5 && zones.chunk_by(|a, b| a == b).all(|zone| zone.len() <= 2)
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn cluster_survives_a_zone_outage_after_another() {
    let mut cluster = RaftTestCluster::new(TestBackend::Memory, 6, 6);
    for (index, zone) in ["a", "a", "a", "b", "b", "c"].into_iter().enumerate() {
        cluster.hosts[index].zone = zone;
        cluster.start(index).await;
    }
    cluster.wait_for_voters(5).await;
    cluster.wait_for_spread_voters().await;

    let node = cluster.node(5).id();
    cluster.kill(5).await;
    // The leader takes the node back while its last heartbeat is recent, so the command is repeated.
    wait_until("the voter is replaced", async || {
        if !cluster.node(0).live_nodes().contains(&node) {
            let _ = cluster.node(0).propose(ClusterCommand::SetDown { node }).await;
        }
        !cluster.node(0).consensus().voters.contains(&node)
    })
    .await;
    cluster.start(5).await;
    cluster.wait_for_spread_voters().await;
    cluster.node(5).newest_state().await.unwrap();

    for index in 0..3 {
        cluster.kill(index).await;
    }
    wait_until("the other zones commit a command", async || {
        cluster.node(5).propose(ClusterCommand::Barrier).await.is_ok()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn node_gets_its_weighted_share_in_one_change_and_a_restart_changes_it() {
    let mut cluster = RaftTestCluster::new(TestBackend::Memory, 4, 3);
    for index in 0..3 {
        cluster.start(index).await;
    }
    let before = wait_for_state(cluster.node(0), |state| state.level >= FeatureLevel::SCALE_OUT).await;

    cluster.hosts[3].weight = "2".parse().unwrap();
    cluster.start(3).await;
    let node = cluster.node(3).id();
    // Two fifths of 128 replicas, and then one seventh.
    let after = wait_for_state(cluster.node(0), |state| owned_slot_count(state, node) >= 48).await;
    assert_eq!(after.epoch.0, before.epoch.0 + 1);

    cluster.kill(3).await;
    cluster.hosts[3].weight = "0.5".parse().unwrap();
    cluster.start(3).await;
    wait_for_state(cluster.node(0), |state| {
        (17..=20).contains(&owned_slot_count(state, node))
    })
    .await;
}
