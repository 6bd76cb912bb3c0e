//! Leader task that detects a rollback of the whole cluster. If insert or select nodes know a newer state than every
//! storage node, the disks of all storage nodes were rolled back, and the spans that arrived since are missing on all
//! of them.

use crate::core::ClusterCore;
use crate::member_probe::probe_members;
use common_cluster::{ClusterCommand, ClusterState};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// The leader normally reaches any version that another component knows within this time. Otherwise that version was
/// lost.
const VERSION_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Detects a rollback of all storage nodes during one term as the leader.
#[derive(Default)]
pub(super) struct ClusterRollbackReconciler {
    /// Since when an insert or select node has known a newer version than the leader.
    behind_since: Option<Instant>,
}

impl ClusterRollbackReconciler {
    /// Records in the cluster state that spans are missing, once all storage nodes are reachable and none has the newer
    /// state.
    pub(super) async fn step(&mut self, core: &ClusterCore, state: &ClusterState) {
        let client_version = core.max_client_version.load(Ordering::Relaxed);
        if client_version <= state.version {
            self.behind_since = None;
            return;
        }
        if self.behind_since.get_or_insert_with(Instant::now).elapsed() < VERSION_GRACE_PERIOD {
            return;
        }
        let others = probe_members(&*core.peers, state, core.id()).await;
        let all_reachable = others.len() + 1 >= state.members.len();
        if !all_reachable || others.values().any(|other| other.version >= client_version) {
            return;
        }
        tracing::error!(
            known = state.version,
            named = client_version,
            "spans are missing: the disks of all storage nodes were rolled back, and insert or select nodes have seen \
             a newer cluster state. Query results are marked as partial until you run `vtctl discard-lost-spans`"
        );
        let version = client_version;
        let last_day = core.last_day();
        if let Err(error) = core
            .proposer
            .propose(ClusterCommand::ReportStateLoss { version, last_day })
            .await
        {
            tracing::info!(%error, "cannot record in the cluster state that spans are missing; retrying");
        }
    }
}
