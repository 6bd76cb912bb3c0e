//! Background loops that run on every member, and leader tasks that run only on the leader. Each loop works from the
//! current state, so work that a former leader left unfinished is picked up again.

mod cluster_rollback;
mod day;
mod departures;
mod disk_pressure;
mod lifecycle_turn;
mod members_key;
mod membership;
mod readers;
mod rebalancing;
mod recent_shortfalls;
mod self_report;
mod slow_nodes;
mod stale_markers;
mod trash;
mod voter_spread;
mod voters;

use super::boot_instant::BootInstant;
use super::core::ClusterCore;
use common_cluster::{ClusterState, NodeId, READ_LEASE_DURATION};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(super) use departures::{watch_departures, watch_own_departure};
pub(super) use self_report::{catch_up, fetch_heartbeat_reports, lease_request, renew_lease, report_changes};
pub(super) use voters::initial_voters;

/// Interval between leadership confirmations. They also serve as the leader's heartbeats to the voters.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum time for a quorum to confirm the leadership. A later confirmation would allow no lease.
const CONFIRM_TIMEOUT: Duration = READ_LEASE_DURATION;
/// Learners receive one heartbeat per this many confirmations.
const CONFIRMS_PER_LEARNER_HEARTBEAT: usize = 5;
/// Interval between two rounds of the leader tasks.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(300);

/// While this node is the leader, periodically confirms its leadership. This allows it to grant leases, and serves as
/// its heartbeat.
pub(super) async fn run_leader_heartbeats(core: Arc<ClusterCore>) {
    let mut leadership = core.consensus.watch_leadership();
    while leadership.wait_until_leader().await.is_some() {
        // Confirmations run concurrently, so that a slow one does not delay the next.
        let mut confirmations = JoinSet::new();
        for round in 0usize.. {
            if round.is_multiple_of(CONFIRMS_PER_LEARNER_HEARTBEAT) {
                core.consensus.send_heartbeat().await;
            }
            confirmations.spawn(confirm(core.clone()));
            while confirmations.try_join_next().is_some() {}
            tokio::select! {
                () = sleep(CONFIRM_INTERVAL) => {}
                _ = leadership.changed() => break,
            }
        }
        confirmations.shutdown().await;
        core.grantor.clear();
    }
}

async fn confirm(core: Arc<ClusterCore>) {
    let since = BootInstant::now();
    if let Ok(Ok(())) = timeout(CONFIRM_TIMEOUT, core.consensus.confirm_leadership()).await {
        core.grantor.confirm(since);
    }
}

/// While this node is the leader, reconciles the Raft membership, the placement and the stale markers with the cluster
/// state and the status of the nodes.
pub(super) async fn run_leader_tasks(core: Arc<ClusterCore>) {
    let mut leadership = core.consensus.watch_leadership();
    while leadership.wait_until_leader().await.is_some() {
        let mut membership = membership::MemberReconciler::default();
        let mut slow_nodes = slow_nodes::SlowNodeReconciler::default();
        let mut stale_markers = stale_markers::StaleMarkerReconciler::default();
        let mut readers = readers::ReaderReconciler::default();
        let mut rebalancing = rebalancing::RebalanceReconciler::default();
        let mut cluster_rollback = cluster_rollback::ClusterRollbackReconciler::default();
        let mut trash = trash::TrashReconciler::default();
        loop {
            sleep(RECONCILE_INTERVAL).await;
            match core.state() {
                Some(state) if leadership.current().is_leader && core.grantor.grantable_lease().is_some() => {
                    membership.step(&core, &state).await;
                    stale_markers.step(&core, &state).await;
                    readers.step(&core, &state).await;
                    rebalancing.step(&core, &state).await;
                    cluster_rollback.step(&core, &state).await;
                    trash.step(&core, &state).await;
                    // Last, because it may give up the leadership.
                    slow_nodes.step(&core, &state).await;
                }
                _ => break,
            }
        }
    }
}

/// True if the leader has a recent heartbeat from `node` that reports it as healthy.
fn is_healthy(core: &ClusterCore, node: NodeId) -> bool {
    core.grantor
        .recent_heartbeat(node)
        .is_some_and(|heartbeat| heartbeat.healthy)
}

/// Returns the ids and addresses of all members except `node`.
fn other_members(state: &ClusterState, node: NodeId) -> impl Iterator<Item = (NodeId, &str)> {
    let others = state.members.values().filter(move |member| member.id != node);
    others.map(|member| (member.id, member.addr.as_str()))
}
