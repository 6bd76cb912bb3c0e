//! Pure functions that choose which members are Raft voters.

use common_cluster::{ClusterMember, ClusterState, MemberState, NewMember, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the target number of voters: 5 with at least five members, 3 with at least three, otherwise 1. It is odd so
/// that the voters cannot split into two equal halves.
///
/// If there are three zones, and two of them have one node each, the third would have a quorum of five voters. Three
/// voters survive the loss of any zone.
fn target_voter_count(zones: &BTreeMap<NodeId, &str>) -> usize {
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for zone in zones.values().copied() {
        *sizes.entry(zone).or_default() += 1;
    }
    let single_node_zones = sizes.values().filter(|size| **size == 1).count();
    // Nodes without a zone are probably about to get one, in a rolling restart.
    if sizes.len() == 3 && single_node_zones == 2 && !sizes.contains_key("") {
        return 3;
    }
    match zones.len() {
        0..3 => 1,
        3..5 => 3,
        _ => 5,
    }
}

/// Returns the voters that the cluster should have, or `None` if the current ones are right or nothing better is
/// possible yet.
///
/// `ready` lists the members that are alive and have nearly the whole log; only they are promoted. New voters come from
/// the zones with the fewest voters. Active voters are not replaced here, but by [`super::voter_spread`].
///
/// A draining voter hands its vote to another member. If none can take it, it keeps voting as long as it stores spans:
/// draining one of three nodes takes hours, and the other two could not survive a crash on their own.
pub(crate) fn next_voters(
    state: &ClusterState,
    voters: &BTreeSet<NodeId>,
    ready: &BTreeSet<NodeId>,
    leader: NodeId,
) -> Option<BTreeSet<NodeId>> {
    let may_vote = |member: &&ClusterMember| match member.state {
        MemberState::Active => true,
        MemberState::Draining => voters.contains(&member.id) && state.placement.references(member.id),
        MemberState::Down => false,
    };
    let electable = state.members.values().filter(may_vote);
    let zones: BTreeMap<NodeId, &str> = electable.map(|member| (member.id, member.zone.as_str())).collect();
    let is_active = |id: &NodeId| {
        state
            .member(*id)
            .is_some_and(|member| member.state == MemberState::Active)
    };
    let target_count = target_voter_count(&zones);
    let mut next: BTreeSet<NodeId> = voters.iter().copied().filter(is_active).collect();
    while next.len() > target_count {
        // Remove an unresponsive voter first, or it might end up as the only one.
        let in_zone = |id: &NodeId| next.iter().filter(|other| zones.get(*other) == zones.get(id)).count();
        let surplus = next
            .iter()
            .copied()
            .max_by_key(|id| (!ready.contains(id), in_zone(id), *id != leader));
        if let Some(id) = surplus {
            next.remove(&id);
        }
    }
    // If too few members are ready for the target count, three voters are still better than one. The count never
    // decreases for that reason.
    let allowed_counts = voters.len().min(target_count)..=target_count;
    let mut counts = [5, 3, 1].into_iter().filter(|count| allowed_counts.contains(count));
    let next = counts.find_map(|count| {
        fill_voters(next.clone(), count, &zones, |id| is_active(id) && ready.contains(id))
            .or_else(|| fill_voters(next.clone(), count, &zones, |id| !is_active(id) || ready.contains(id)))
    })?;
    (next != *voters).then_some(next)
}

/// True if the ready nodes form a quorum of `voters`. A change to voters without a quorum would never complete, and
/// would block all other changes.
pub(crate) fn has_ready_quorum(voters: &BTreeSet<NodeId>, ready: &BTreeSet<NodeId>) -> bool {
    2 * voters.intersection(ready).count() > voters.len()
}

/// Returns the initial voters of a cluster that `bootstrapper` creates with `members`.
pub(crate) fn initial_voters(bootstrapper: NodeId, members: &[NewMember]) -> BTreeSet<NodeId> {
    let zones: BTreeMap<NodeId, &str> = members.iter().map(|m| (m.id, m.zone.as_str())).collect();
    let sole_voter = BTreeSet::from([bootstrapper]);
    fill_voters(sole_voter.clone(), target_voter_count(&zones), &zones, |_| true).unwrap_or(sole_voter)
}

/// Adds voters from the zones with the fewest voters until there are `target_count`. Returns `None` if there are not
/// enough candidates.
fn fill_voters(
    mut voters: BTreeSet<NodeId>,
    target_count: usize,
    zones: &BTreeMap<NodeId, &str>,
    may_vote: impl Fn(&NodeId) -> bool,
) -> Option<BTreeSet<NodeId>> {
    while voters.len() < target_count {
        let in_zone = |zone: &str| voters.iter().filter(|id| zones.get(*id) == Some(&zone)).count();
        let candidates = zones.iter().filter(|(id, _)| may_vote(id) && !voters.contains(id));
        let (id, _) = candidates.min_by_key(|(id, zone)| (in_zone(zone), **id))?;
        voters.insert(*id);
    }
    Some(voters)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{state_with_members, state_with_zones};
    use common_cluster::{Incarnation, Placement};

    fn set(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Returns the next voters while node 1 is the leader.
    fn next_voters(
        state: &ClusterState,
        voters: &BTreeSet<NodeId>,
        ready: &BTreeSet<NodeId>,
    ) -> Option<BTreeSet<NodeId>> {
        super::next_voters(state, voters, ready, NodeId(1))
    }

    #[test]
    fn three_nodes_vote_if_five_would_give_one_of_three_zones_a_quorum() {
        let all = set(&[1, 2, 3, 4, 5]);
        let next = |zones: [&str; 5]| super::next_voters(&state_with_zones(&zones), &all, &all, NodeId(3));
        assert_eq!(next(["a", "a", "a", "b", "c"]), Some(set(&[3, 4, 5])));
        assert_eq!(next(["a", "a", "b", "b", "c"]), None);
        assert_eq!(next(["", "", "", "b", "c"]), None);
    }

    #[test]
    fn voter_count_is_one_three_or_five() {
        let all = set(&[1, 2, 3, 4, 5, 6]);
        let voters = |members: u64| {
            next_voters(&state_with_members(1..=members), &set(&[1]), &all)
                .unwrap_or(set(&[1]))
                .len()
        };
        assert_eq!([1, 2, 3, 4, 5, 6].map(voters), [1, 1, 3, 3, 5, 5]);
    }

    #[test]
    fn initial_voters_cover_all_zones() {
        let member = |(id, zone): (u64, &str)| NewMember {
            id: NodeId(id),
            addr: format!("n{id}:1"),
            zone: zone.into(),
            incarnation: Incarnation(0),
        };
        let zones = [(1, "a"), (2, "a"), (3, "b"), (4, "c")];
        let members: Vec<NewMember> = zones.into_iter().map(member).collect();
        assert_eq!(initial_voters(NodeId(1), &members), set(&[1, 3, 4]));
        assert_eq!(initial_voters(NodeId(2), &members[..3]), set(&[1, 2, 3]));
        assert_eq!(initial_voters(NodeId(1), &members[..2]), set(&[1]));
    }

    #[test]
    fn only_nodes_that_are_ready_get_a_vote() {
        let state = state_with_members(1..=3);
        assert_eq!(next_voters(&state, &set(&[1]), &set(&[1, 2])), None);
        assert_eq!(next_voters(&state, &set(&[1]), &set(&[1, 2, 3])), Some(set(&[1, 2, 3])));
    }

    #[test]
    fn sole_voter_grows_to_three_before_five_are_ready() {
        let state = state_with_members(1..=5);
        assert_eq!(
            next_voters(&state, &set(&[1]), &set(&[1, 2, 3, 4])),
            Some(set(&[1, 2, 3]))
        );
        assert_eq!(next_voters(&state, &set(&[1, 2, 3]), &set(&[1, 2, 3, 4])), None);
        let mut state = state_with_members(1..=5);
        for drained in [1, 2] {
            state.members.get_mut(&NodeId(drained)).unwrap().state = MemberState::Draining;
        }
        assert_eq!(next_voters(&state, &set(&[1, 2, 3]), &set(&[3])), None);
    }

    #[test]
    fn unresponsive_node_is_not_left_as_the_only_voter() {
        let mut state = state_with_members(1..=3);
        state.members.get_mut(&NodeId(3)).unwrap().state = MemberState::Draining;
        let next = |ready: &[u64]| next_voters(&state, &set(&[1, 2, 3]), &set(ready));
        assert_eq!(next(&[1, 2, 3]), Some(set(&[1])));
        assert_eq!(next(&[2, 3]), Some(set(&[2])));
        assert!(has_ready_quorum(&set(&[2]), &set(&[2, 3])) && has_ready_quorum(&set(&[1, 2, 3]), &set(&[2, 3])));
        assert!(!has_ready_quorum(&set(&[1]), &set(&[2, 3])) && !has_ready_quorum(&set(&[1, 2]), &set(&[2, 3])));
    }

    #[test]
    fn draining_node_votes_until_it_is_empty_or_can_be_replaced() {
        let drained = |members: u64| {
            let mut state = state_with_members(1..=members);
            state.placement = Placement::new(vec![vec![NodeId(2), NodeId(3)]]);
            state.members.get_mut(&NodeId(3)).unwrap().state = MemberState::Draining;
            state
        };
        let voters = set(&[1, 2, 3]);
        let next = |state: &ClusterState, ready: &[u64]| next_voters(state, &voters, &set(ready));
        assert_eq!(next(&drained(3), &[1, 2, 3]), None);
        assert_eq!(next(&drained(3), &[1, 3]), None, "also with a crashed voter");
        assert_eq!(next(&drained(4), &[1, 2, 3]), None, "the fourth node is not ready yet");
        assert_eq!(next(&drained(4), &[1, 2, 3, 4]), Some(set(&[1, 2, 4])));
        let mut empty = drained(3);
        empty.placement = Placement::new(vec![vec![NodeId(1), NodeId(2)]]);
        assert_eq!(next(&empty, &[1, 2, 3]), Some(set(&[1])));
    }

    #[test]
    fn voters_stay_voters() {
        let state = state_with_members(1..=4);
        assert_eq!(next_voters(&state, &set(&[2, 3, 4]), &set(&[1, 2])), None);
    }

    #[test]
    fn draining_voter_is_replaced_from_another_zone() {
        let mut state = state_with_members(1..=5);
        for (id, zone) in [(1, "a"), (2, "a"), (3, "a"), (4, "a"), (5, "b")] {
            state.members.get_mut(&NodeId(id)).unwrap().zone = zone.into();
        }
        state.members.get_mut(&NodeId(3)).unwrap().state = MemberState::Draining;
        let next = next_voters(&state, &set(&[1, 2, 3]), &set(&[4, 5]));
        assert_eq!(next, Some(set(&[1, 2, 5])));
    }
}
