//! Voters whose timers run in step.

use super::seats::{Cluster, Kind};
use super::settings;
use std::time::Duration;

/// On a clock that stands still while they work, nodes are started in the same moment.
#[tokio::test(start_paused = true)]
async fn two_voters_with_the_same_timers_elect_a_leader() {
    let mut cluster = Cluster::new(Kind::Memory, 3, 3);
    cluster.config.election_min = cluster.config.election_max - Duration::from_millis(1);
    for at in 0..3 {
        cluster.start(at).await;
    }
    cluster.until_voters(3).await;
    cluster.until_in_sync().await;
    let leader = cluster.leader().await;
    cluster.kill(leader).await;
    let next = cluster.leader().await;
    cluster.node(next).propose(settings(3)).await.unwrap();
}
