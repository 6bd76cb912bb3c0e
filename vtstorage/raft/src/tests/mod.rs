//! Tests with several in-process nodes that form a cluster, fail and return.

mod address_changes;
mod disk_rollback;
mod forced_recovery;
mod harness;
mod hung_disk;
mod large_state;
mod net;
mod quorum_loss;
mod raft_stopped;
mod replication_status;
mod restored;
mod scenarios;
mod settings;
mod split_votes;
mod stale_markers;

use common_cluster::{ClusterCommand, ClusterSettings, ClusterState, NodeId};

fn set_replication_factor(replication_factor: u8) -> ClusterCommand {
    ClusterCommand::SetSettings(ClusterSettings {
        replication_factor,
        slots: 64,
        retention_seconds: 7 * 86_400,
    })
}

fn owned_slot_count(state: &ClusterState, node: NodeId) -> usize {
    state
        .placement
        .all_owners()
        .iter()
        .filter(|owners| owners.contains(&node))
        .count()
}

/// With five voters, a majority must first time out on the old leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_among_five_voters() {
    scenarios::check_leadership_transfer(harness::TestBackend::Memory, 5).await;
}

/// Runs each scenario twice: over an in-memory network, and over sockets with the state on disk.
macro_rules! on_both {
    ($($name:ident),*) => {
        mod in_memory {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                super::scenarios::$name(super::harness::TestBackend::Memory).await;
            })*
        }

        mod over_sockets {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                super::scenarios::$name(super::harness::TestBackend::Sockets).await;
            })*
        }
    };
}
on_both!(
    three_empty_nodes_bootstrap_one_cluster,
    cluster_survives_the_loss_of_its_bootstrap_node,
    command_proposed_at_a_follower_reaches_all_nodes,
    another_leader_takes_over_and_the_old_one_comes_back,
    stopping_leader_transfers_leadership_first,
    all_nodes_restart_without_peers,
    a_fourth_and_a_fifth_node_join_and_get_slots_and_votes,
    node_of_another_cluster_stops,
    a_node_far_behind_gets_a_snapshot,
    node_out_of_space_makes_all_nodes_drop_old_partitions
);
