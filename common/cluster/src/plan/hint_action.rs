//! Decides what to do with a hint: a write that one node stores for another.

use crate::{ClusterState, NodeId, ReplicaWrite};
use std::sync::Arc;

/// The action to take for a stored hint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HintAction {
    /// The target lacks the write. If all replicas of its slots are lost, it goes to their current owners instead.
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
        let Some(member) = self.member(target) else {
            let mut slots = write.slots();
            return match slots.any(|slot| self.placement.is_lost(slot, write.epoch)) {
                // The target's successor fetches the data from the other replicas.
                false => HintAction::Drop,
                // All replicas of some of these slots are lost, so later writes only exist in this hint.
                true if is_newest => HintAction::Deliver,
                true => HintAction::Wait,
            };
        };
        match member.hint_holders {
            None => HintAction::Deliver,
            Some(_) if member.in_sync() || !member.may_have_hints_on(holder) => HintAction::Drop,
            Some(_) if is_newest => HintAction::Deliver,
            Some(_) => HintAction::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterCommand, ClusterId, ClusterSettings, Incarnation, NewMember, RequestPart, Slot, apply};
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

    /// Each slot has one owner, and the disk of the first owner is replaced while it is down.
    #[test]
    fn hint_with_the_only_copy_goes_to_the_current_owners() {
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
        };
        let replaced = ClusterCommand::Supersede {
            old: LOST,
            member: member(3, "a:1"),
            last_day: Date::MIN,
        };
        let mut state = None;
        for command in [init, ClusterCommand::MarkStale { node: LOST }, replaced] {
            apply(&mut state, &command).unwrap();
        }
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
