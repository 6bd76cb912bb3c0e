//! Decides whether this node may store a hint. No hint may remain when a stale marker is cleared, and the leader only
//! checks the nodes that the cluster state lists as hint holders.

use common_cluster::{ClusterMember, ClusterState, NodeId, StaleMarker};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Admits hints and counts those that are currently being stored.
#[derive(Clone, Debug, Default)]
pub(crate) struct HintGate {
    in_flight: Arc<Mutex<BTreeMap<NodeId, u64>>>,
    /// Held while this node registers itself as a hint holder, which many hints may be waiting for.
    pub(crate) registration_lock: Arc<tokio::sync::Mutex<()>>,
}

/// Permission to store one hint. Hold it until the hint is durable.
#[derive(Debug)]
pub struct HintPermit {
    gate: HintGate,
    target: NodeId,
}

impl HintGate {
    /// Admits a hint on the node `holder` if the target has a stale marker of this generation that is not closing, and
    /// the state lists `holder` as a hint holder. `state` is called only after the hint is counted: either this call
    /// sees the state that closes the marker, or the count taken after that state includes this hint.
    pub(crate) fn admit(
        &self,
        holder: NodeId,
        (target, generation): (NodeId, u64),
        state: impl FnOnce() -> Option<Arc<ClusterState>>,
    ) -> Option<HintPermit> {
        self.admit_if(target, state, |member| {
            accepts_hints(member, generation) && is_registered(member, holder)
        })
    }

    /// Like [`Self::admit`], for a hint that the other holder of the target's bypass stores too.
    pub(crate) fn admit_mirrored(
        &self,
        holder: NodeId,
        (target, generation): (NodeId, u64),
        state: impl FnOnce() -> Option<Arc<ClusterState>>,
    ) -> Option<HintPermit> {
        self.admit_if(target, state, |member| {
            let bypass = member.slowness.active_bypass();
            accepts_hints(member, generation)
                && member.may_have_hints_on(holder)
                && bypass.is_some_and(|bypass| bypass.holders.contains(&holder))
        })
    }

    fn admit_if(
        &self,
        target: NodeId,
        state: impl FnOnce() -> Option<Arc<ClusterState>>,
        is_allowed: impl FnOnce(&ClusterMember) -> bool,
    ) -> Option<HintPermit> {
        *self.in_flight.lock().entry(target).or_default() += 1;
        let permit = HintPermit {
            gate: self.clone(),
            target,
        };
        let state = state()?;
        let member = state.member(target)?;
        is_allowed(member).then_some(permit)
    }

    /// Returns the number of hints for `target` that are currently being stored.
    pub(crate) fn in_flight(&self, target: NodeId) -> u64 {
        self.in_flight.lock().get(&target).copied().unwrap_or(0)
    }
}

/// True if `member` has a stale marker of this generation that still accepts hints.
pub(crate) fn accepts_hints(member: &ClusterMember, generation: u64) -> bool {
    let open = StaleMarker {
        generation,
        closing: false,
    };
    member.stale_marker == Some(open)
}

/// True if the stale marker of `member` cannot be cleared without asking `holder` for its hints.
pub(crate) fn is_registered(member: &ClusterMember, holder: NodeId) -> bool {
    member.may_have_hints_on(holder) && !member.slowness.is_redundant_holder(holder)
}

impl Drop for HintPermit {
    fn drop(&mut self) {
        let mut in_flight = self.gate.in_flight.lock();
        if let Some(count) = in_flight.get_mut(&self.target) {
            *count = count.saturating_sub(1);
            if *count == 0 {
                in_flight.remove(&self.target);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_with_members;
    #[test]
    fn hints_are_admitted_only_for_an_open_stale_marker() {
        let gate = HintGate::default();
        let held_by = |holders: Option<&[u64]>, mark| {
            let mut state = state_with_members(1..=2);
            let member = state.members.get_mut(&NodeId(2)).unwrap();
            member.stale_marker = mark;
            member.hint_holders = holders.map(|ids| ids.iter().copied().map(NodeId).collect());
            Some(Arc::new(state))
        };
        let with_marker = |mark| held_by(None, mark);
        let mark = |generation, closing| Some(StaleMarker { generation, closing });
        let admits = |state| gate.admit(NodeId(1), (NodeId(2), 3), || state).is_some();
        assert!(admits(with_marker(mark(3, false))));
        assert!(!admits(with_marker(mark(3, true))));
        assert!(!admits(with_marker(mark(2, false))));
        assert!(!admits(with_marker(None)));
        assert!(!admits(None));
        assert!(admits(held_by(Some(&[1]), mark(3, false))));
        assert!(
            !admits(held_by(Some(&[5]), mark(3, false))),
            "the node is not a registered hint holder"
        );
        assert_eq!(gate.in_flight(NodeId(2)), 0);
        let permit = gate.admit(NodeId(1), (NodeId(2), 3), || with_marker(mark(3, false)));
        assert_eq!((gate.in_flight(NodeId(2)), gate.in_flight(NodeId(1))), (1, 0));
        drop(permit);
        assert_eq!(gate.in_flight(NodeId(2)), 0);
    }
}
