//! Swaps Raft voters with learners until the voters are spread evenly over the zones.
//!
//! Each swap moves a vote to a zone that has at least two voters fewer, so no swap undoes another. The zone that loses
//! the vote has at least two voters, so the leader never has to give up its own.

use common_cluster::{ClusterMember, ClusterState, NodeId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How long a learner must be ready without interruption, so that one in a crash loop does not replace a working voter.
const MIN_READY_TIME: Duration = Duration::from_secs(5);

/// Chooses the swaps during one term as the leader.
#[derive(Default)]
pub(super) struct VoterSpreader {
    ready_since: BTreeMap<NodeId, Instant>,
}

impl VoterSpreader {
    /// Records which members are healthy and have nearly the whole log.
    pub(super) fn observe(&mut self, ready: &BTreeSet<NodeId>) {
        self.ready_since.retain(|node, _| ready.contains(node));
        for node in ready {
            self.ready_since.entry(*node).or_insert_with(Instant::now);
        }
    }

    /// Returns the voters after the next swap, or `None` if no safe swap improves the spread.
    pub(super) fn next_swap(
        &self,
        state: &ClusterState,
        voters: &BTreeSet<NodeId>,
        leader: NodeId,
    ) -> Option<BTreeSet<NodeId>> {
        let (voting, learners): (Vec<&ClusterMember>, Vec<&ClusterMember>) =
            state.members.values().partition(|member| voters.contains(&member.id));
        let in_zone = |member: &ClusterMember| voting.iter().filter(|voter| voter.zone == member.zone).count();
        let is_ready = |node: NodeId| self.ready_since.contains_key(&node);

        let promoted = learners
            .into_iter()
            .filter(|member| member.is_active() && self.is_stable(member.id))
            .min_by_key(|member| (in_zone(member), member.full))?;
        let demoted = voting
            .iter()
            .filter(|member| member.id != leader && in_zone(member) >= in_zone(promoted) + 2)
            .min_by_key(|member| (Reverse(in_zone(member)), is_ready(member.id)))?;

        let mut next = voters.clone();
        next.remove(&demoted.id);
        next.insert(promoted.id);
        // The swap is optional, so the new voters must have a quorum even if the promoted node fails at once.
        let other_ready = next
            .iter()
            .filter(|node| **node != promoted.id && is_ready(**node))
            .count();
        (2 * other_ready > next.len()).then_some(next)
    }

    fn is_stable(&self, node: NodeId) -> bool {
        self.ready_since
            .get(&node)
            .is_some_and(|since| since.elapsed() >= MIN_READY_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_with_zones;
    use tokio::time::sleep;

    fn set(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Returns the next swap while the nodes 1 to 5 vote and node 1 leads.
    async fn swap(zones: &[&str], down: &[u64]) -> Option<BTreeSet<NodeId>> {
        let state = state_with_zones(zones);
        let voters = set(&[1, 2, 3, 4, 5]);
        let ready = state
            .members
            .keys()
            .copied()
            .filter(|node| !down.contains(&node.0))
            .collect();
        let mut spreader = VoterSpreader::default();
        spreader.observe(&ready);
        sleep(MIN_READY_TIME).await;
        let next = spreader.next_swap(&state, &voters, NodeId(1));
        spreader.observe(&voters);
        spreader.observe(&ready);
        assert_eq!(
            spreader.next_swap(&state, &voters, NodeId(1)),
            None,
            "the learners have just restarted"
        );
        next
    }

    #[tokio::test(start_paused = true)]
    async fn swap_spares_the_leader_and_never_risks_the_quorum() {
        let zones = ["a", "a", "a", "b", "b", "c"];
        assert_eq!(swap(&zones, &[]).await, Some(set(&[1, 3, 4, 5, 6])));
        assert_eq!(swap(&zones, &[3]).await, Some(set(&[1, 2, 4, 5, 6])));
        assert_eq!(swap(&zones, &[4, 5]).await, None);
        assert_eq!(swap(&zones, &[6]).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn even_spread_is_left_alone() {
        assert_eq!(swap(&["a", "a", "b", "b", "c", "c"], &[]).await, None);
        assert_eq!(swap(&["a", "a", "a", "b", "b", "b"], &[]).await, None);
        assert_eq!(swap(&[""; 6], &[]).await, None);
    }
}
