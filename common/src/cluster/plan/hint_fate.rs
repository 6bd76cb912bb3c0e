//! What is to become of a write that one node keeps for another: pure.

use crate::cluster::{ClusterState, NodeId, ReplicaWrite};
use std::sync::Arc;

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HintFate {
    /// The node misses it. Of slots whose disks are all lost, those do who have them now.
    Deliver,
    /// Nobody needs it any more.
    Drop,
    /// It is not known yet.
    Wait,
}

/// As [`ClusterState::hint_fate`], by whatever is known then.
pub type HintFates = Arc<dyn Fn(NodeId, &ReplicaWrite) -> HintFate + Send + Sync>;

impl ClusterState {
    /// Decides about a write that `holder` keeps for `target`. `is_newest`: no later state is known to the leader. A holder that
    /// was away for long has to wait for that: the target may have got the same spans from elsewhere, and would count them twice.
    pub fn hint_fate(&self, holder: NodeId, target: NodeId, write: &ReplicaWrite, is_newest: bool) -> HintFate {
        let Some(member) = self.member(target) else {
            let mut slots = write.slots();
            return match slots.any(|slot| self.placement.is_lost(slot, write.epoch)) {
                // Whoever took its place gets what others have.
                false => HintFate::Drop,
                // All disks that had some of these slots are lost. What came later is here only.
                true if is_newest => HintFate::Deliver,
                true => HintFate::Wait,
            };
        };
        match member.hint_holders {
            None => HintFate::Deliver,
            Some(_) if member.in_sync() || !member.may_have_hints_on(holder) => HintFate::Drop,
            Some(_) if is_newest => HintFate::Deliver,
            Some(_) => HintFate::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{ClusterId, Command, Incarnation, NewMember, RequestPart, Settings, Slot, apply};
    use crate::ids::{Epoch, RequestId, TenantId};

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

    /// Each slot has one owner, and the disk of the first one is replaced while it is away.
    #[test]
    fn what_only_the_holder_has_goes_to_who_has_the_slots_now() {
        let init = Command::Init {
            cluster: ClusterId(1),
            settings: Settings {
                replication_factor: 1,
                slots: 2,
                retention_seconds: 100,
            },
            members: vec![member(1, "a:1"), member(2, "b:1")],
            owners: vec![vec![LOST], vec![HOLDER]],
            standalone: None,
            last_day: 0,
        };
        let replaced = Command::Supersede {
            old: LOST,
            member: member(3, "a:1"),
            last_day: 0,
        };
        let mut state = None;
        for command in [init, Command::Mark { node: LOST }, replaced] {
            apply(&mut state, &command).unwrap();
        }
        let fate = |state: &Option<ClusterState>, slots: &[u16], is_newest| {
            let state = state.as_ref().unwrap();
            state.hint_fate(HOLDER, LOST, &write(slots), is_newest)
        };
        assert_eq!(fate(&state, &[0], true), HintFate::Deliver);
        assert_eq!(fate(&state, &[0], false), HintFate::Wait);
        assert_eq!(fate(&state, &[0, 1], true), HintFate::Deliver, "some of it is lost");
        assert_eq!(fate(&state, &[1], true), HintFate::Drop);
        apply(&mut state, &Command::AcceptLoss).unwrap();
        assert_eq!(fate(&state, &[0], true), HintFate::Drop);
    }
}
