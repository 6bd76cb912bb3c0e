//! What the leader does when insert and select nodes know a later state of the cluster than all storage nodes: the disks of these were
//! put back to earlier states, and spans that came since are missing on all of them.

use crate::cluster::core::Core;
use crate::cluster::reach::introductions;
use common::cluster::{ClusterState, Command, Level};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// A state that somebody knows is the leader's after a moment, unless it is forgotten.
const SETTLED: Duration = Duration::from_secs(5);

/// Of one time as the leader.
#[derive(Default)]
pub(super) struct ForgottenReconciler {
    /// Since when somebody knows more
    since: Option<Instant>,
}

impl ForgottenReconciler {
    /// Has the cluster admit that spans are missing, once no storage node that is away may know more.
    pub(super) async fn step(&mut self, core: &Core, state: &ClusterState) {
        let named = core.named.load(Ordering::Relaxed);
        if named <= state.version || state.level < Level::GUARDED {
            self.since = None;
            return;
        }
        if self.since.get_or_insert_with(Instant::now).elapsed() < SETTLED {
            return;
        }
        let others = introductions(&*core.peers, state, core.id()).await;
        let are_all_there = others.len() + 1 >= state.members.len();
        if !are_all_there || others.values().any(|other| other.version >= named) {
            return;
        }
        tracing::error!(
            known = state.version,
            named,
            "spans are missing: the disks of all storage nodes were rolled back, and insert or select nodes have seen \
             a newer cluster state. Query results are marked as partial until you run `vtctl discard-lost-spans`"
        );
        let (version, last_day) = (named, core.last_day());
        if let Err(error) = core.proposer.propose(Command::AdmitLoss { version, last_day }).await {
            tracing::info!(%error, "cannot record in the cluster state that spans are missing; retrying");
        }
    }
}
