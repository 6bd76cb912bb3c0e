//! Tests of a leader whose disk hangs.

use super::harness::{RaftTestCluster, TestBackend, wait_until};
use super::set_replication_factor;
use crate::disk::MetaFamily;

/// The disk hangs either while an entry is appended to the log, or between that and applying the entry.
#[tokio::test(start_paused = true)]
async fn leader_with_a_hung_disk_is_replaced() {
    for family in [MetaFamily::Log, MetaFamily::State] {
        let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
        cluster.wait_for_voters(3).await;
        cluster.wait_until_in_sync().await;
        let leader = cluster.leader().await;
        let follower = cluster.node((leader + 1) % 3);

        cluster.hosts[leader].disk.set_hanging(Some(family));
        assert!(cluster.node(leader).propose(set_replication_factor(3)).await.is_err());
        // Each attempt asks the old leader to confirm its leadership, which must not count as a heartbeat.
        wait_until(
            &format!("a new leader is elected after a hung write to {family:?}"),
            async || follower.propose(set_replication_factor(1)).await.is_ok(),
        )
        .await;

        cluster.hosts[leader].disk.set_hanging(None);
        cluster.wait_until_in_sync().await;
    }
}
