//! Checks whether a node can be drained. This happens before the command is proposed: a drain that can never
//! finish would leave the node without new spans, and the cluster without its capacity.

use super::space::{ShareChange, SpaceForecast};
use crate::state::rejection::{CommandRejection, require_member};
use crate::{ClusterCommand, ClusterState, HeartbeatReports, MemberState, NodeId, next_placement};

/// A drain would give some node more spans than it has space for.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the spans do not fit on the remaining nodes: {addr} would hold about {needed_mib} MiB with a day of new spans, and \
     has disk space for {available_mib} MiB. Add a storage node, expand the disks or shorten the retention first"
)]
pub struct DrainDoesNotFit {
    addr: String,
    needed_mib: u64,
    available_mib: u64,
}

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

/// Checks that each node has space for its slots once `nodes` and all draining ones are gone. Nodes that have not
/// reported their disk are assumed to have space. Always succeeds if `nodes` are already draining or down.
///
/// # Errors
/// Names the node that lacks the most space.
pub fn check_drain_fits(
    state: &ClusterState,
    reports: &HeartbeatReports,
    nodes: &[NodeId],
) -> Result<(), DrainDoesNotFit> {
    let mut members = state.members.clone();
    let drained = members
        .values_mut()
        .filter(|member| member.is_active() && nodes.contains(&member.id));
    drained.for_each(|member| member.state = MemberState::Draining);
    if members == state.members {
        return Ok(());
    }
    // A full node gets no slots now, but would get its share as soon as it had any space.
    members.values_mut().for_each(|member| member.full = false);
    let forecast = SpaceForecast::new(state, reports);
    let before = state.placement.all_owners();
    let after = next_placement(state, members.values());
    let overfull = members.values().filter_map(|member| {
        let slot_count = |owners: &[Vec<NodeId>]| owners.iter().filter(|nodes| nodes.contains(&member.id)).count();
        let shortfall = forecast.shortfall(member.id, slot_count(&after), ShareChange::Grows)?;
        (slot_count(&after) > slot_count(&before)).then(|| DrainDoesNotFit {
            addr: member.addr.clone(),
            needed_mib: shortfall.needed_bytes.div_ceil(1 << 20),
            available_mib: shortfall.available_bytes >> 20,
        })
    });
    overfull
        .max_by_key(|error| error.needed_mib - error.available_mib)
        .map_or(Ok(()), Err)
}

/// Returns the command that drains `nodes`, once they have passed the checks in `state`. A drain that is committed in
/// between makes it fail.
pub fn drain_command(state: &ClusterState, nodes: &[NodeId]) -> ClusterCommand {
    let remaining = state
        .members
        .values()
        .filter(|member| member.is_active() && !nodes.contains(&member.id));
    ClusterCommand::DrainOnto {
        nodes: nodes.to_vec(),
        remaining: remaining.map(|member| member.id).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{disk_reports, state_after_join};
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

    #[test]
    fn drain_must_fit_together_with_running_drains() {
        let mut state = state_after_join(6, 6);
        let check = |state: &ClusterState, percent| check_drain_fits(state, &disk_reports(&[percent; 6]), &[NodeId(5)]);
        assert_eq!(check(&state, 66), Ok(()));
        assert!(check_drain_fits(&state, &disk_reports(&[66; 6]), &[NodeId(5), NodeId(6)]).is_err());
        state.members.get_mut(&NodeId(6)).unwrap().state = MemberState::Draining;
        assert_eq!(check(&state, 54), Ok(()), "four nodes end at 81 %");
        assert!(
            check(&state, 66)
                .unwrap_err()
                .to_string()
                .contains("has disk space for 92 MiB")
        );
    }

    #[test]
    fn drain_must_fit_into_the_zone() {
        let mut state = state_after_join(4, 4);
        let reports = disk_reports(&[50; 4]);
        assert_eq!(check_drain_fits(&state, &reports, &[NodeId(1)]), Ok(()));
        for (member, zone) in state.members.values_mut().zip(["a", "a", "b", "b"]) {
            member.zone = zone.to_owned();
        }
        assert_eq!(
            check_drain_fits(&state, &reports, &[NodeId(1)]).unwrap_err().addr,
            "node-2:1"
        );
    }

    #[test]
    fn second_of_two_simultaneous_drains_must_be_checked_again() {
        let mut state = state_after_join(6, 6);
        let first = drain_command(&state, &[NodeId(6)]);
        let second = drain_command(&state, &[NodeId(4), NodeId(5)]);
        let active_count = |state: &ClusterState| state.members.values().filter(|member| member.is_active()).count();
        state.apply(&first).unwrap();
        assert!(
            state.apply(&first).unwrap().events.is_empty(),
            "a command may be resent"
        );
        assert_eq!(state.apply(&second), Err(CommandRejection::NoLongerActive(NodeId(6))));
        assert_eq!(active_count(&state), 5);

        let checked_again = drain_command(&state, &[NodeId(4), NodeId(5)]);
        state.apply(&checked_again).unwrap();
        assert_eq!(active_count(&state), 3);
    }
}
