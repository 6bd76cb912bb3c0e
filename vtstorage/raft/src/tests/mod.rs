//! Tests with several in-process nodes that form a cluster, fail and return.
//!
//! Tests on the in-memory backend pause tokio's clock, so timeouts cost no real time and do not depend on the load of
//! the machine. The clock advances only when all tasks are idle, so every retry loop must sleep. Node ids and election
//! timeouts are random, so a test must not assume which node is the leader.

mod address_changes;
mod copies;
mod disk_rollback;
mod elections;
mod feature_levels;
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
mod slow_nodes;
mod stale_markers;
mod topology;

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

/// With five voters, a quorum must first time out on the old leader.
#[tokio::test(start_paused = true)]
async fn leadership_is_transferred_among_five_voters() {
    scenarios::check_leadership_transfer(harness::TestBackend::Memory, 5).await;
}

/// Runs each scenario over gRPC with the state in RocksDB. This needs the real clock: a paused one would skip ahead
/// while a node waits for a socket or for the disk's writer thread.
macro_rules! over_sockets {
    ($($name:ident),*) => {
        mod over_sockets {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                crate::tests::scenarios::$name(crate::tests::harness::TestBackend::Sockets).await;
            })*
        }
    };
}

/// Runs each scenario over the in-memory network.
macro_rules! in_memory {
    ($($name:ident),*) => {
        mod in_memory {
            $(#[tokio::test(start_paused = true)]
            async fn $name() {
                crate::tests::scenarios::$name(crate::tests::harness::TestBackend::Memory).await;
            })*
        }
    };
}

/// Runs each scenario on both backends. Only `make test-long` runs those in the second list over sockets.
macro_rules! on_both_backends {
    (default: [$($default:ident,)*], long: [$($long:ident,)*],) => {
        in_memory!($($default,)* $($long),*);
        over_sockets!($($default),*);

        mod long {
            over_sockets!($($long),*);
        }
    };
}
on_both_backends! {
    default: [
        command_proposed_at_a_follower_reaches_all_nodes,
        a_node_far_behind_gets_a_snapshot,
    ],
    long: [
        three_empty_nodes_bootstrap_one_cluster,
        cluster_survives_the_loss_of_its_bootstrap_node,
        another_leader_takes_over_and_the_old_one_comes_back,
        stopping_leader_transfers_leadership_first,
        all_nodes_restart_without_peers,
        a_fourth_and_a_fifth_node_join_and_get_slots_and_votes,
        node_of_another_cluster_stops,
        node_out_of_space_makes_all_nodes_drop_old_partitions,
    ],
}
