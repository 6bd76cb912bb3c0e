//! Watches for members that leave the cluster, including this node.

use crate::core::ClusterCore;
use common_cluster::ClusterState;
use std::sync::Arc;

/// Records departed members on each state change, until Raft stops.
pub(crate) async fn watch_departures(core: Arc<ClusterCore>) {
    let mut states = core.consensus.states();
    let mut before: Option<Arc<ClusterState>> = None;
    loop {
        let current = states.borrow_and_update().clone();
        if let (Some(before), Some(current)) = (&before, &current) {
            core.departed.update(before, current);
        }
        before = current;
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Logs when this node has left the cluster. It never receives the state that says so, and instead learns it from the
/// leader's response to a lease request.
pub(crate) async fn watch_own_departure(core: Arc<ClusterCore>) {
    let mut is_member = core.is_member.subscribe();
    while is_member.wait_for(|is_member| *is_member == Some(true)).await.is_ok()
        && is_member.wait_for(|is_member| *is_member == Some(false)).await.is_ok()
    {
        if core.expected_to_remain() {
            tracing::warn!(
                "this node was removed from the cluster while it was unreachable: it is rejoining as a new node"
            )
        } else {
            tracing::info!(
                "this node has left the cluster, and its data is no longer needed: you can stop and disable its \
                 service. If restarted, it joins as a new node"
            )
        }
    }
}
