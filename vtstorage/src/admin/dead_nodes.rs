//! Decides how a dead node leaves the cluster if it cannot be drained, because no other node has its spans. This module
//! does no I/O.

use common_cluster::{ClusterCommand, ClusterMember, ClusterState, Incarnation, NewMember, NodeId};
use common_model::date::Date;

/// True if `node` is a replica of spans whose replicas are all unreachable, and are draining or were declared down.
pub(super) fn has_last_replica(state: &ClusterState, node: NodeId, is_unreachable: impl Fn(NodeId) -> bool) -> bool {
    let is_dead = |id: &NodeId| is_unreachable(*id) && !state.member(*id).is_some_and(ClusterMember::is_active);
    let mut entries = state.placement.slots.iter().flatten();
    entries.any(|entry| entry.replicas.contains(&node) && entry.replicas.iter().all(is_dead))
}

/// Returns the commands that record the loss of the node's disk, and then remove the node, which must own no slots.
///
/// A command of a later feature level could not be used, because a dead member holds back the feature level.
pub(super) fn removal_commands(state: &ClusterState, node: NodeId, last_day: Date) -> Vec<ClusterCommand> {
    let lose_disk = state.member(node).map(|member| ClusterCommand::UpdateMember {
        member: NewMember {
            id: node,
            addr: member.addr.clone(),
            zone: member.zone.clone(),
            incarnation: Incarnation(member.incarnation.0.wrapping_add(1)),
        },
        last_day,
    });
    lose_disk.into_iter().chain([ClusterCommand::Remove { node }]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::Placement;
    use vtstorage_raft::testing::state_with_members;

    #[test]
    fn node_is_not_given_up_while_another_replica_may_return_or_is_running() {
        let mut state = state_with_members(1..=3);
        let [first, second] = [NodeId(1), NodeId(2)];
        state.placement = Placement::new(vec![vec![first, second]]);
        state.apply(&ClusterCommand::SetDown { node: first }).unwrap();
        assert!(!has_last_replica(&state, first, |_| true));
        state.apply(&ClusterCommand::Drain { node: second }).unwrap();
        assert!(!has_last_replica(&state, first, |node| node == first));
        assert!(has_last_replica(&state, first, |_| true));
        assert!(!has_last_replica(&state, NodeId(3), |_| true));
    }
}
