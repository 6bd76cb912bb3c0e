//! Leaving in order: others take over, so that nobody waits for this node.

use super::ClusterNode;
use crate::cluster::handover::hand_over;
use crate::cluster::propose::ProposeError;
use common::cluster::{ClusterState, Command, NodeId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long the cluster may take to hear that this node stops.
const FAREWELL: Duration = Duration::from_secs(1);

const UNTOLD: &str = "shutting down without notifying the cluster: writes may wait until this node's lease expires";

impl ClusterNode {
    /// Leaves the lead to another voter, if this node has it: to be called before it stops, while others reach it. Returns
    /// after a bounded time, with the new leader if there is one.
    pub async fn hand_over(&self) -> Option<NodeId> {
        hand_over(&self.core).await
    }

    /// Gives up the read lease for good, and tells the cluster that this node stops: writes that it misses from then on are
    /// acknowledged without waiting for the end of a lease. To be called before it stops, after [`Self::hand_over`]. Returns
    /// after a bounded time, whether or not the cluster knows.
    pub async fn give_up_lease(&self) {
        let core = &self.core;
        let is_alone = |state: Arc<ClusterState>| state.members.len() < 2;
        if self.state().is_none_or(is_alone) {
            return;
        }
        core.lease.give_up();
        let (node, stopped) = (core.id(), true);
        let told = async {
            let done = core.proposer.propose(Command::SetStopped { node, stopped }).await?;
            // After a start, this node is to know that it had stopped.
            core.wait_version(done.applied.version, FAREWELL).await;
            Ok::<_, ProposeError>(())
        };
        match timeout(FAREWELL, told).await {
            Ok(Ok(())) => tracing::info!("notified the cluster that this node is shutting down"),
            Ok(Err(error)) => tracing::warn!(%error, "{UNTOLD}"),
            Err(_) => tracing::warn!(error = "timed out", "{UNTOLD}"),
        }
    }

    /// Ends all that the node does in the cluster. Nothing is written when it returns.
    pub async fn shutdown(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
        self.core.lease.drop_now();
        self.core.consensus.shutdown().await;
    }
}
