//! Whether a node can be drained at all. The leader asks before it writes the command: one that could never end would leave the node
//! without new spans, and the cluster without its help.

use crate::cluster::state::refused::{Refused, known};
use crate::cluster::{ClusterState, MemberState, NodeId};

/// Whether the other nodes can take all that lies on this one. A node that is drained already, or away, goes on to be.
///
/// # Errors
/// When it is no member, or when fewer nodes than copies would remain.
pub fn may_drain(state: &ClusterState, node: NodeId) -> Result<(), Refused> {
    if known(state, node)?.state != MemberState::Active {
        return Ok(());
    }
    let others = state.members.values().filter(|member| member.id != node);
    let remaining = others.filter(|member| member.state == MemberState::Active).count();
    let copies = state.settings.replication_factor;
    match remaining < usize::from(copies) {
        true => Err(Refused::TooFewRemain { remaining, copies }),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{ClusterId, Incarnation, NewMember, Settings};

    fn cluster(copies: u8, members: u64) -> ClusterState {
        let settings = Settings {
            replication_factor: copies,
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
    fn as_many_nodes_as_copies_remain() {
        let drained = |copies, members| may_drain(&cluster(copies, members), NodeId(1));
        assert_eq!(drained(2, 3), Ok(()));
        let (remaining, copies) = (1, 2);
        assert_eq!(drained(2, 2), Err(Refused::TooFewRemain { remaining, copies }));
        let last = drained(1, 1).unwrap_err().to_string();
        assert!(last.starts_with("no storage node would remain"), "{last}");
    }

    #[test]
    fn a_second_drain_counts_the_first() {
        let mut state = cluster(2, 3);
        state.members.get_mut(&NodeId(3)).unwrap().state = MemberState::Draining;
        let refused = may_drain(&state, NodeId(2)).unwrap_err().to_string();
        assert!(refused.contains("vtctl settings replication_factor=1"), "{refused}");
        assert_eq!(may_drain(&state, NodeId(3)), Ok(()), "again");
        assert_eq!(may_drain(&state, NodeId(9)), Err(Refused::NoMember(NodeId(9))));
    }
}
