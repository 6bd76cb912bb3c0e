//! Graceful shutdown: other nodes take over, so that nothing has to wait for this node.

use super::ClusterNode;
use crate::leadership_transfer::transfer_leadership;
use crate::propose::ProposeError;
use common_cluster::{ClusterCommand, ClusterState, NodeId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for notifying the cluster that this node is shutting down.
const SHUTDOWN_NOTICE_TIMEOUT: Duration = Duration::from_secs(1);

const NOT_NOTIFIED_WARNING: &str =
    "shutting down without notifying the cluster: writes may wait until this node's lease expires";

impl ClusterNode {
    /// Transfers leadership to another voter if this node is the leader. Call it before shutdown, while other nodes can
    /// still reach this one. Returns within a bounded time, with the new leader if there is one.
    pub async fn transfer_leadership(&self) -> Option<NodeId> {
        transfer_leadership(&self.core).await
    }

    /// Permanently gives up the read lease and notifies the cluster that this node is shutting down. Writes that it
    /// misses from then on are acknowledged without waiting for a lease to expire. Call it before shutdown, after
    /// [`Self::transfer_leadership`]. Returns within a bounded time, even if the cluster was not notified.
    pub async fn relinquish_lease(&self) {
        let core = &self.core;
        let is_only_member = |state: Arc<ClusterState>| state.members.len() < 2;
        if self.state().is_none_or(is_only_member) {
            return;
        }
        core.lease.relinquish();
        let node = core.id();
        let stopped = true;
        let notify = async {
            let result = core
                .proposer
                .propose(ClusterCommand::SetStopped { node, stopped })
                .await?;
            // Apply the command locally, so that the node knows after a restart that it had stopped.
            core.wait_for_version(result.applied.version, SHUTDOWN_NOTICE_TIMEOUT)
                .await;
            Ok::<_, ProposeError>(())
        };
        match timeout(SHUTDOWN_NOTICE_TIMEOUT, notify).await {
            Ok(Ok(())) => tracing::info!("notified the cluster that this node is shutting down"),
            Ok(Err(error)) => tracing::warn!(%error, "{NOT_NOTIFIED_WARNING}"),
            Err(_) => tracing::warn!(error = "timed out", "{NOT_NOTIFIED_WARNING}"),
        }
    }

    /// Stops all cluster tasks of this node. No more metadata is written once it returns.
    pub async fn shutdown(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
        self.core.lease.invalidate();
        self.core.consensus.shutdown().await;
    }
}
