//! Watches which node is the Raft leader, as seen by this node.

use super::types::Raft;
use common_cluster::NodeId;
use openraft::metrics::RaftServerMetrics;
use openraft::{BasicNode, ServerState};
use tokio::sync::watch;

/// The current leader and term.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct LeadershipStatus {
    pub(crate) term: u64,
    pub(crate) leader: Option<NodeId>,
    /// True if this node is the leader.
    pub(crate) is_leader: bool,
}

/// Notifies of leadership changes. It does no work while the leadership is unchanged.
pub(crate) struct LeadershipWatcher {
    metrics: watch::Receiver<RaftServerMetrics<u64, BasicNode>>,
    /// The status that was last returned.
    last_seen: LeadershipStatus,
}

impl LeadershipWatcher {
    pub(super) fn new(raft: &Raft) -> Self {
        Self {
            metrics: raft.server_metrics(),
            last_seen: LeadershipStatus::default(),
        }
    }

    pub(crate) fn current(&mut self) -> LeadershipStatus {
        self.last_seen = leadership_status(&self.metrics.borrow_and_update());
        self.last_seen
    }

    /// Waits until this node is the leader. Returns `None` once Raft has stopped.
    pub(crate) async fn wait_until_leader(&mut self) -> Option<()> {
        loop {
            // The last metrics stay visible after Raft has stopped, even on a leader.
            self.metrics.has_changed().ok()?;
            if self.current().is_leader {
                return Some(());
            }
            self.changed().await?;
        }
    }

    /// Waits until the status differs from the one last returned. Returns `None` once Raft has stopped.
    pub(crate) async fn changed(&mut self) -> Option<LeadershipStatus> {
        loop {
            let before = self.last_seen;
            if self.current() != before {
                return Some(self.last_seen);
            }
            self.metrics.changed().await.ok()?;
        }
    }
}

fn leadership_status(metrics: &RaftServerMetrics<u64, BasicNode>) -> LeadershipStatus {
    LeadershipStatus {
        term: metrics.vote.leader_id.term,
        leader: metrics.current_leader.map(NodeId),
        is_leader: metrics.state == ServerState::Leader,
    }
}
