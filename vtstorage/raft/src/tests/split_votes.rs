//! Tests of voters whose election timers fire simultaneously.

use super::harness::{RaftTestCluster, TestBackend};
use super::set_replication_factor;
use std::time::Duration;
use tokio::time::Instant;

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
