//! Leadership transfer. A leader that is about to stop hands over to another voter, so that the cluster does not have
//! to wait for an election timeout.
//!
//! The leader stops accepting commands, waits until a successor has its whole log, and asks that node to start an
//! election. With three voters, the old leader's vote and the successor's own suffice immediately. With more, the
//! others only grant a vote once they have not heard from a leader for a while, so the successor tries again.

use super::core::ClusterCore;
use super::peer::{ConsensusMessage, RaftMessageKind};
use super::propose::member_addr;
use super::raft::ConsensusView;
use common_cluster::NodeId;
use std::cmp::Reverse;
use std::time::Duration;
use tokio::time::timeout;

/// Time limit for the whole transfer. After that, the other nodes have to detect the missing leader themselves.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time for a successor to catch up with the log.
const LOG_CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum duration of an election before the successor is asked again.
const ELECTION_WAIT: Duration = Duration::from_millis(250);
/// Number of attempts with one successor before the next one is tried.
const ATTEMPTS_PER_SUCCESSOR: usize = 5;

/// Transfers leadership and returns the new leader, or `None` on timeout. Returns `None` immediately if this node is
/// not the leader or is the only voter.
pub(super) async fn transfer_leadership(core: &ClusterCore) -> Option<NodeId> {
    let view = core.consensus.view();
    let successors = rank_successors(&view, core.id(), &core.live_nodes.nodes());
    if !view.is_leader || successors.is_empty() {
        return None;
    }
    core.consensus.set_transferring_leadership(true);
    let new_leader = timeout(TRANSFER_TIMEOUT, elect_successor(core, &successors))
        .await
        .ok()
        .flatten();
    core.consensus.set_transferring_leadership(false);
    match new_leader {
        Some(leader) => tracing::info!(%leader, "transferred leadership to another node"),
        None => tracing::warn!("leadership transfer timed out"),
    }
    new_leader
}

/// Returns the other voters in order of preference: live nodes first, then those with the longest log.
fn rank_successors(view: &ConsensusView, own_id: NodeId, live: &[NodeId]) -> Vec<NodeId> {
    let mut others: Vec<NodeId> = view.voters.iter().copied().filter(|id| *id != own_id).collect();
    let matched = |id: &NodeId| view.matched.get(id).copied().flatten();
    others.sort_by_key(|id| Reverse((live.contains(id), matched(id))));
    others
}

async fn elect_successor(core: &ClusterCore, successors: &[NodeId]) -> Option<NodeId> {
    for successor in successors {
        if !wait_for_full_log(core, *successor).await {
            continue;
        }
        for _ in 0..ATTEMPTS_PER_SUCCESSOR {
            let response = timeout(ELECTION_WAIT, request_election(core, *successor)).await;
            if !matches!(response, Ok(Some(()))) {
                break;
            }
            let has_new_leader = |view: &ConsensusView| view.leader.is_some_and(|leader| leader != core.id());
            if let Ok(Ok(view)) = timeout(ELECTION_WAIT, core.consensus.wait(has_new_leader)).await {
                return view.leader;
            }
        }
    }
    None
}

async fn wait_for_full_log(core: &ClusterCore, successor: NodeId) -> bool {
    // A node that is no longer the leader cannot see the replication progress of others.
    let is_caught_up = |view: &ConsensusView| {
        let matched = view.matched.get(&successor).copied().flatten();
        !view.is_leader || (matched.is_some() && matched >= view.last_log)
    };
    matches!(
        timeout(LOG_CATCH_UP_TIMEOUT, core.consensus.wait(is_caught_up)).await,
        Ok(Ok(_))
    )
}

/// Asks `successor` to start an election. Returns `None` if the request fails.
async fn request_election(core: &ClusterCore, successor: NodeId) -> Option<()> {
    let addr = member_addr(core.state().as_deref(), successor)?;
    let message = ConsensusMessage {
        raft_group: core.identity.raft_group()?,
        target: successor,
        kind: RaftMessageKind::TransferLeadership,
        body: Vec::new(),
    };
    match core.peers.peer_at(&addr).consensus(message).await {
        Ok(_) => Some(()),
        Err(error) => {
            tracing::info!(%error, %successor, "the node did not accept leadership");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn live_voter_with_the_longest_log_is_preferred() {
        let [own_id, down, behind, best] = [1, 2, 3, 4].map(NodeId);
        let view = ConsensusView {
            voters: [own_id, down, behind, best].into(),
            learners: [NodeId(5)].into(),
            matched: [
                (down, Some(9)),
                (behind, Some(7)),
                (best, Some(9)),
                (NodeId(5), Some(9)),
            ]
            .into(),
            ..ConsensusView::default()
        };
        assert_eq!(
            rank_successors(&view, own_id, &[own_id, behind, best]),
            [best, behind, down]
        );
        let single_voter = ConsensusView {
            voters: [own_id].into(),
            ..ConsensusView::default()
        };
        assert!(rank_successors(&single_voter, own_id, &[own_id]).is_empty());
    }
}
