//! Notes which members leave, and whether this node is one of them.

use crate::cluster::core::Core;
use common::cluster::ClusterState;
use std::sync::Arc;

/// Follows the states, for as long as there are any.
pub(crate) async fn watch_departures(core: Arc<Core>) {
    let mut states = core.consensus.states();
    let mut before: Option<Arc<ClusterState>> = None;
    loop {
        let now = states.borrow_and_update().clone();
        if let (Some(before), Some(now)) = (&before, &now) {
            core.departed.follow(before, now);
        }
        before = now;
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Says in this node's own log that it has left. The state that says so never comes to it: it hears it from the leader when it
/// asks for a lease.
pub(crate) async fn watch_own_departure(core: Arc<Core>) {
    let mut is_member = core.is_member.subscribe();
    while is_member.wait_for(|is_member| *is_member == Some(true)).await.is_ok()
        && is_member.wait_for(|is_member| *is_member == Some(false)).await.is_ok()
    {
        match core.was_to_stay() {
            false => tracing::info!(
                "this node has left the cluster, and its data is no longer needed: you can stop and disable its \
                 service. If restarted, it joins as a new node"
            ),
            true => tracing::warn!(
                "this node was removed from the cluster while it was unreachable: it is rejoining as a new node"
            ),
        }
    }
}
