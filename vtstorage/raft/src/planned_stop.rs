//! Lets one node at a time stop on purpose.
//!
//! A node first announces its plan, and only then asks the other members for theirs. So of two nodes that ask at the same
//! time, at least one sees the other and withdraws. The announcement is kept in memory: it ends with the process, after
//! which the node is missing or stale until it has caught up. Nothing has to be released, even if it never returns.

use crate::core::ClusterCore;
use crate::member_probe::probe_members;
use common_cluster::MemberState;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// A node that has not stopped after this time no longer keeps others from stopping.
pub const STOP_PERMISSION_PERIOD: Duration = Duration::from_secs(120);

/// The reason why a node should not stop now.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum StopRefusal {
    #[error("{0} plans to stop, and goes first. Its permission ends with its restart, or after two minutes")]
    OtherNodeStops(String),
    #[error("{0} does not respond")]
    NodeIsMissing(String),
    #[error("the cluster is not in sync (see `vtctl status`)")]
    NotInSync,
}

#[derive(Default)]
pub(crate) struct PlannedStop {
    /// Locked while the node asks the others, which announces its plan. A canceled request thus withdraws it.
    asking: tokio::sync::Mutex<()>,
    permitted_until: Mutex<Option<Instant>>,
}

impl PlannedStop {
    pub(crate) fn is_announced(&self) -> bool {
        // In this order, because the permission is recorded before the lock is released.
        self.asking.try_lock().is_err() || self.permitted_until.lock().is_some_and(|end| Instant::now() < end)
    }
}

/// Obtains or renews the permission to stop. `is_in_sync` is awaited last, so that it sees the effect of any earlier stop.
pub(crate) async fn request_permission(
    core: &ClusterCore,
    is_in_sync: impl Future<Output = bool>,
) -> Result<(), StopRefusal> {
    let _asking = core.planned_stop.asking.lock().await;
    let state = core.state().ok_or(StopRefusal::NotInSync)?;
    let responses = probe_members(&*core.peers, &state, core.id()).await;
    for member in state.members.values().filter(|member| member.id != core.id()) {
        match responses.get(&member.id) {
            Some(response) if response.plans_to_stop => return Err(StopRefusal::OtherNodeStops(member.addr.clone())),
            None if member.state != MemberState::Down => return Err(StopRefusal::NodeIsMissing(member.addr.clone())),
            _ => {}
        }
    }
    if !is_in_sync.await {
        return Err(StopRefusal::NotInSync);
    }
    *core.planned_stop.permitted_until.lock() = Some(Instant::now() + STOP_PERMISSION_PERIOD);
    Ok(())
}
