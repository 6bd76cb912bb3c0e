//! Checks whether a node can be drained. The leader does this before it proposes the command: a drain that can never
//! finish would leave the node without new spans, and the cluster without its capacity.

use crate::state::rejection::{CommandRejection, require_member};
use crate::{ClusterState, MemberState, NodeId};

/// Checks that the other nodes can take over all data of this node. Always succeeds for a node that is already draining
/// or down.
///
/// # Errors
/// If the node is not a member, or if fewer nodes than the replication factor would remain.
pub fn check_drain(state: &ClusterState, node: NodeId) -> Result<(), CommandRejection> {
    if require_member(state, node)?.state != MemberState::Active {
        return Ok(());
    }
    let others = state.members.values().filter(|member| member.id != node);
    let remaining = others.filter(|member| member.state == MemberState::Active).count();
    let copies = state.settings.replication_factor;
    if remaining < usize::from(copies) {
        Err(CommandRejection::TooFewRemain { remaining, copies })
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, ClusterSettings, Incarnation, NewMember};

    fn cluster(replication_factor: u8, members: u64) -> ClusterState {
        let settings = ClusterSettings {
            replication_factor,
            slots: 8,
            retention_seconds: 86_400,
        };
        let member = |id: u64| NewMember {
            id: NodeId(id),
            addr: format!("n{id}:1"),
            zone: String::new(),
            incarnation: Incarnation(1),
        };
        ClusterState {
            members: (1..=members).map(|id| (NodeId(id), member(id).into())).collect(),
            ..ClusterState::new(ClusterId(1), settings)
        }
    }

    #[test]
    fn drain_must_leave_enough_nodes_for_the_replication_factor() {
        let drained = |copies, members| check_drain(&cluster(copies, members), NodeId(1));
        assert_eq!(drained(2, 3), Ok(()));
        let remaining = 1;
        let copies = 2;
        assert_eq!(drained(2, 2), Err(CommandRejection::TooFewRemain { remaining, copies }));
        let last = drained(1, 1).unwrap_err().to_string();
        assert!(last.starts_with("no storage node would remain"), "{last}");
    }

    #[test]
    fn a_second_drain_counts_the_first() {
        let mut state = cluster(2, 3);
        state.members.get_mut(&NodeId(3)).unwrap().state = MemberState::Draining;
        let rejection = check_drain(&state, NodeId(2)).unwrap_err().to_string();
        assert!(rejection.contains("vtctl settings replication_factor=1"), "{rejection}");
        assert_eq!(check_drain(&state, NodeId(3)), Ok(()), "again");
        assert_eq!(
            check_drain(&state, NodeId(9)),
            Err(CommandRejection::NoMember(NodeId(9)))
        );
    }
}
