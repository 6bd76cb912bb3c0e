//! Applies the commands for slow nodes, and ends a bypass as soon as it is no longer safe.

use super::stale_markers::mark_next_generation;
use crate::state::event::{ClusterEvent, event_if};
use crate::state::rejection::{CommandRejection, member_mut};
use crate::{ClusterMember, ClusterState, NodeId, SlownessChange, WriteBypass};

pub(super) fn apply_change(
    state: &mut ClusterState,
    node: NodeId,
    change: SlownessChange,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let member = member_mut(state, node)?;
    let changed = match change {
        SlownessChange::Report(operation) => member.slowness.reports.insert(operation),
        SlownessChange::Expire(operation) => member.slowness.reports.remove(&operation),
        SlownessChange::BeginBypass { holders } => return begin_bypass(state, node, holders),
        SlownessChange::EndBypass => {
            let bypass = member.slowness.bypass.as_mut();
            bypass.is_some_and(|bypass| std::mem::take(&mut bypass.is_active))
        }
        SlownessChange::DismissHolder(holder) => dismiss_redundant_holder(member, holder),
    };
    Ok(event_if(changed, ClusterEvent::SlownessChanged(node)))
}

fn begin_bypass(
    state: &mut ClusterState,
    node: NodeId,
    holders: [NodeId; 2],
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    // A node that is already stale may have hints that are not mirrored.
    if !state.in_sync(node) || !state.can_bypass(node, holders) {
        return Ok(Vec::new());
    }
    let marked = mark_next_generation(state, node)?;
    let member = member_mut(state, node)?;
    member.hint_holders = Some(holders.into());
    member.slowness.bypass = Some(WriteBypass {
        generation: member.generation,
        holders,
        is_active: true,
        redundant_holders: holders.into(),
    });
    Ok(vec![marked, ClusterEvent::SlownessChanged(node)])
}

/// Unregisters `holder` if the other holder has all its hints for `member`. Returns true if it did.
pub(super) fn dismiss_redundant_holder(member: &mut ClusterMember, holder: NodeId) -> bool {
    let (Some(bypass), Some(registered)) = (&mut member.slowness.bypass, &mut member.hint_holders) else {
        return false;
    };
    if !bypass.redundant_holders.contains(&holder) {
        return false;
    }
    bypass.redundant_holders.clear();
    registered.remove(&holder);
    true
}

/// Runs after every change, so that no state has an active bypass that violates [`ClusterState::can_bypass`].
pub(super) fn reconcile(state: &mut ClusterState) {
    let bypassed = state.members.values().filter(|member| member.slowness.bypass.is_some());
    let updates: Vec<_> = bypassed
        .map(|member| (member.id, reconciled_bypass(state, member)))
        .collect();
    for (node, bypass) in updates {
        if let Some(member) = state.members.get_mut(&node) {
            member.slowness.bypass = bypass;
        }
    }
}

fn reconciled_bypass(state: &ClusterState, member: &ClusterMember) -> Option<WriteBypass> {
    let marker = member.stale_marker?;
    let mut bypass = member.slowness.bypass.clone()?;
    let is_registered = |holder: &NodeId| state.member(*holder).is_some() && member.may_have_hints_on(*holder);
    let has_both_holders = bypass.holders.iter().all(is_registered);
    if !has_both_holders {
        bypass.redundant_holders.clear();
    }
    let accepts_hints = marker.generation == bypass.generation && !marker.closing;
    bypass.is_active &= has_both_holders && accepts_hints && state.can_bypass(member.id, bypass.holders);
    Some(bypass)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::new_member;
    use crate::{ClusterCommand, ClusterId, ClusterSettings, FeatureLevel, NodeOperation, Placement, Slot};
    use common_model::date::Date;
    use common_model::ids::Epoch;

    const SLOW: NodeId = NodeId(1);
    const PARTNER: NodeId = NodeId(2);
    const HOLDERS: [NodeId; 2] = [NodeId(3), NodeId(4)];

    /// Four nodes and one slot.
    fn cluster(owners: &[NodeId]) -> ClusterState {
        let settings = ClusterSettings {
            replication_factor: 2,
            slots: 1,
            retention_seconds: 3_600,
        };
        ClusterState {
            members: (1..=4).map(|id| (NodeId(id), new_member(id, 1).into())).collect(),
            placement: Placement::new(vec![owners.to_vec()]),
            level: FeatureLevel::SCALE_OUT,
            ..ClusterState::new(ClusterId(1), settings)
        }
    }

    fn run(state: &mut ClusterState, node: NodeId, change: SlownessChange) -> bool {
        !state
            .apply(&ClusterCommand::Slowness { node, change })
            .unwrap()
            .events
            .is_empty()
    }

    fn try_bypass(state: &mut ClusterState, node: NodeId) -> bool {
        run(state, node, SlownessChange::Report(NodeOperation::Write));
        run(state, node, SlownessChange::BeginBypass { holders: HOLDERS })
    }

    #[test]
    fn last_in_sync_replica_is_never_bypassed() {
        let mut state = cluster(&[SLOW, PARTNER]);
        assert!(try_bypass(&mut state, SLOW) && !state.in_sync(SLOW));
        assert!(!try_bypass(&mut state, PARTNER) && state.in_sync(PARTNER));

        let mut state = cluster(&[SLOW, PARTNER]);
        let mut history = state.placement.slots[0][0].clone();
        history.from = Epoch(0);
        history.replicas = vec![SLOW];
        state.placement.slots[0].insert(0, history);
        assert!(!try_bypass(&mut state, SLOW));
    }

    #[test]
    fn bypass_ends_with_the_command_that_makes_it_unsafe() {
        for command in [
            ClusterCommand::MarkStale { node: PARTNER },
            ClusterCommand::MarkStale { node: HOLDERS[0] },
            ClusterCommand::SetStopped {
                node: PARTNER,
                stopped: true,
            },
            ClusterCommand::SetFull {
                node: HOLDERS[1],
                full: true,
            },
            ClusterCommand::Slowness {
                node: SLOW,
                change: SlownessChange::Expire(NodeOperation::Write),
            },
        ] {
            let mut state = cluster(&[SLOW, PARTNER]);
            assert!(try_bypass(&mut state, SLOW));
            state.apply(&command).unwrap();
            assert_eq!(state.members[&SLOW].slowness.active_bypass(), None, "{command:?}");
            assert!(!state.in_sync(SLOW), "it has yet to catch up");
        }
    }

    #[test]
    fn holder_is_dismissed_only_if_the_other_has_all_its_hints() {
        let mut state = cluster(&[SLOW, PARTNER]);
        assert!(try_bypass(&mut state, SLOW));
        let mut with_single_hints = state.clone();
        assert!(run(&mut state, SLOW, SlownessChange::DismissHolder(HOLDERS[0])));
        assert!(!run(&mut state, SLOW, SlownessChange::DismissHolder(HOLDERS[1])));
        assert_eq!(state.members[&SLOW].hint_holders, Some([HOLDERS[1]].into()));

        let register = ClusterCommand::RegisterHintHolder {
            holder: HOLDERS[0],
            target: SLOW,
            generation: 1,
        };
        with_single_hints.apply(&register).unwrap();
        assert!(!run(
            &mut with_single_hints,
            SLOW,
            SlownessChange::DismissHolder(HOLDERS[0])
        ));
    }

    #[test]
    fn spans_are_lost_only_with_both_holders() {
        let mut state = cluster(&[SLOW, HOLDERS[1]]);
        assert!(try_bypass(&mut state, SLOW));
        let placement = state.placement.clone();
        let abandon = |holder| ClusterCommand::AbandonHints {
            holder,
            last_day: Date(1),
        };
        state.apply(&abandon(HOLDERS[0])).unwrap();
        assert_eq!(state.placement, placement);
        state.apply(&abandon(HOLDERS[1])).unwrap();
        assert!(
            state
                .placement
                .history(Slot(0))
                .iter()
                .any(|entry| entry.replicas.is_empty())
        );
    }
}
