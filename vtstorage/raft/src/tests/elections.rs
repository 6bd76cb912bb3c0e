//! Tests of elections among voters that are slow, or whose timers fire simultaneously.

use super::harness::{RaftTestCluster, TestBackend, wait_until};
use super::set_replication_factor;
use crate::boot_instant::BootInstant;
use crate::peer::LeaseOutcome;
use crate::reconcilers::lease_request;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// With the clock paused, all nodes start at exactly the same moment.
#[tokio::test(start_paused = true)]
async fn two_voters_with_the_same_timers_elect_a_leader() {
    let mut cluster = RaftTestCluster::new(TestBackend::Memory, 3, 3);
    cluster.config.election_min = cluster.config.election_max - Duration::from_millis(1);
    let started_at = Instant::now();
    for index in 0..3 {
        cluster.start(index).await;
    }
    assert_eq!(Instant::now(), started_at, "the nodes must start simultaneously");
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    let leader = cluster.leader().await;
    cluster.kill(leader).await;
    let next = cluster.leader().await;
    cluster.node(next).propose(set_replication_factor(3)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_state_reports_no_node_as_removed() {
    let mut cluster = RaftTestCluster::new(TestBackend::Memory, 3, 3);
    cluster.start(0).await;
    let node = cluster.node(0);
    node.core().grantor.confirm(BootInstant::now());
    assert!(node.core().grantor.grantable_lease().is_some());
    assert!(node.state().is_none());

    let reply = node.peer().lease(lease_request(node.core())).await.unwrap();
    assert_eq!(reply.outcome, LeaseOutcome::NotLeader);
}

async fn settled_cluster(voters: usize) -> RaftTestCluster {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, voters).await;
    cluster.wait_for_voters(voters).await;
    cluster.wait_until_in_sync().await;
    cluster
}

async fn wait_until_a_command_commits(cluster: &RaftTestCluster) {
    wait_until("a command is committed", async || {
        let leader = cluster.node(cluster.leader().await);
        leader.propose(set_replication_factor(3)).await.is_ok()
    })
    .await;
}

fn highest_term(cluster: &RaftTestCluster) -> u64 {
    cluster.running().map(|node| node.consensus().term).max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn voters_that_respond_slowly_commit_commands_and_replace_their_leader() {
    for voters in [3, 5] {
        let mut cluster = settled_cluster(voters).await;
        // Longer than the normal timeouts of all calls.
        cluster.net.set_response_delay(Duration::from_millis(750));
        wait_until_a_command_commits(&cluster).await;

        let leader = cluster.leader().await;
        cluster.kill(leader).await;
        wait_until_a_command_commits(&cluster).await;
    }
}

/// Silences the leader for longer than the normal election timeout. Returns true if that caused an election.
async fn stall_leader(cluster: &RaftTestCluster) -> bool {
    let addr = &cluster.hosts[cluster.leader().await].addr;
    let term = highest_term(cluster);
    cluster.net.isolate(addr, true);
    // openraft adds 1.4 s to the timeout of a node that saw a longer log in its last election.
    sleep(Duration::from_millis(3_500)).await;
    cluster.net.isolate(addr, false);
    sleep(Duration::from_secs(2)).await;
    highest_term(cluster) > term
}

#[tokio::test(start_paused = true)]
async fn repeated_stalls_stop_causing_elections_until_a_leader_has_been_stable() {
    let cluster = settled_cluster(3).await;
    assert!(stall_leader(&cluster).await);
    for _ in 0..15 {
        stall_leader(&cluster).await;
    }
    for _ in 0..12 {
        assert!(!stall_leader(&cluster).await);
    }
    sleep(Duration::from_secs(90)).await;
    assert!(stall_leader(&cluster).await);
}
