//! Decides what to do with a hint: a write that one node stores for another.

use crate::{ClusterState, NodeId, ReplicaWrite, Slot, SlotSet};
use std::sync::Arc;

/// The action to take for a stored hint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HintAction {
    /// The target lacks the write. Its [orphaned slots](ClusterState::orphaned_slots) go to their current owners instead.
    Deliver,
    /// The hint is no longer needed.
    Drop,
    /// The action cannot be determined yet.
    Wait,
}

/// A callback that evaluates [`ClusterState::hint_action`] against the latest known state.
pub type HintActionFn = Arc<dyn Fn(NodeId, &ReplicaWrite) -> HintAction + Send + Sync>;

impl ClusterState {
    /// Decides what to do with a hint that `holder` stores for `target`. `is_newest` is true if the leader knows no
    /// later state. A holder that was down for a long time must wait for that, because the target may have received the
    /// same spans from elsewhere and would count them twice.
    pub fn hint_action(&self, holder: NodeId, target: NodeId, write: &ReplicaWrite, is_newest: bool) -> HintAction {
        if self.member(target).is_some_and(|member| member.hint_holders.is_none()) {
            return HintAction::Deliver;
        }
        if !self.awaits_hints(holder, target) && self.orphaned_slots(holder, target, write).is_empty() {
            // The target or its successor fetches the data from the other replicas.
            HintAction::Drop
        } else if is_newest {
            HintAction::Deliver
        } else {
            HintAction::Wait
        }
    }

    /// True if `target` is a member that relies on the hints that `holder` has for it.
    pub fn awaits_hints(&self, holder: NodeId, target: NodeId) -> bool {
        self.member(target).is_some_and(|member| {
            member.hint_holders.is_none() || (!member.in_sync() && member.may_have_hints_on(holder))
        })
    }

    /// Returns the slots of a hint whose spans count as lost, so that the hint may be their only copy. Either all their
    /// replicas are lost, or the hint was abandoned although the target had no complete replica to fetch them from.
    pub fn orphaned_slots(&self, holder: NodeId, target: NodeId, write: &ReplicaWrite) -> SlotSet {
        let is_abandoned = !self.awaits_hints(holder, target);
        let has_later_loss = |slot: Slot| {
            let mut history = self.placement.history(slot).iter();
            history.any(|entry| entry.replicas.is_empty() && entry.from > write.epoch)
        };
        let is_orphaned = |slot: &Slot| {
            self.placement.is_lost(*slot, write.epoch)
                || (is_abandoned
                    && self.placement.replicas(*slot, write.epoch).contains(&target)
                    && has_later_loss(*slot))
        };
        write.slots().filter(is_orphaned).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterCommand, ClusterId, ClusterSettings, FeatureLevel, Incarnation, NewMember, RequestPart, apply};
    use common_model::date::Date;
    use common_model::ids::{Epoch, RequestId, TenantId};

    const LOST: NodeId = NodeId(1);
    const HOLDER: NodeId = NodeId(2);

    fn member(id: u64, addr: &str) -> NewMember {
        NewMember {
            id: NodeId(id),
            addr: addr.to_owned(),
            zone: String::new(),
            incarnation: Incarnation(id.into()),
        }
    }

    fn write(slots: &[u16]) -> ReplicaWrite {
        let part = RequestPart {
            id: RequestId(1),
            slots: slots.iter().copied().map(Slot).collect(),
            bytes: 0,
        };
        ReplicaWrite {
            tenant: TenantId(0),
            epoch: Epoch(1),
            parts: vec![part],
            length: 0,
            payload: Default::default(),
            compressed: false,
        }
    }

    /// Each slot has one owner, and the first owner is stale.
    fn state() -> Option<ClusterState> {
        let init = ClusterCommand::Init {
            cluster: ClusterId(1),
            settings: ClusterSettings {
                replication_factor: 1,
                slots: 2,
                retention_seconds: 100,
            },
            members: vec![member(1, "a:1"), member(2, "b:1")],
            owners: vec![vec![LOST], vec![HOLDER]],
            standalone: None,
            last_day: Date::MIN,
            closed_before: None,
        };
        let upgrade = ClusterCommand::RaiseLevel {
            level: FeatureLevel::NEWEST,
            members: [LOST, HOLDER].into(),
        };
        let register = ClusterCommand::RegisterHintHolder {
            holder: HOLDER,
            target: LOST,
            generation: 1,
        };
        let mut state = None;
        for command in [init, upgrade, ClusterCommand::MarkStale { node: LOST }, register] {
            apply(&mut state, &command).unwrap();
        }
        state
    }

    #[test]
    fn abandoned_hint_with_the_only_copy_is_delivered_if_its_holder_returns() {
        let mut state = state().unwrap();
        assert!(state.orphaned_slots(HOLDER, LOST, &write(&[0])).is_empty());
        let abandon = ClusterCommand::AbandonHints {
            holder: HOLDER,
            last_day: Date::MIN,
        };
        state.apply(&abandon).unwrap();
        assert_eq!(state.hint_action(HOLDER, LOST, &write(&[0]), true), HintAction::Deliver);
        let orphaned = state.orphaned_slots(HOLDER, LOST, &write(&[0, 1]));
        assert_eq!(orphaned.iter().collect::<Vec<_>>(), [Slot(0)]);
    }

    #[test]
    fn hint_with_the_only_copy_goes_to_the_current_owners() {
        let replaced = ClusterCommand::Supersede {
            old: LOST,
            member: member(3, "a:1"),
            last_day: Date::MIN,
        };
        let mut state = state();
        apply(&mut state, &replaced).unwrap();
        let action = |state: &Option<ClusterState>, slots: &[u16], is_newest| {
            let state = state.as_ref().unwrap();
            state.hint_action(HOLDER, LOST, &write(slots), is_newest)
        };
        assert_eq!(action(&state, &[0], true), HintAction::Deliver);
        assert_eq!(action(&state, &[0], false), HintAction::Wait);
        assert_eq!(
            action(&state, &[0, 1], true),
            HintAction::Deliver,
            "some of the slots are lost"
        );
        assert_eq!(action(&state, &[1], true), HintAction::Drop);
        apply(&mut state, &ClusterCommand::AcceptLoss).unwrap();
        assert_eq!(action(&state, &[0], true), HintAction::Drop);
    }
}
