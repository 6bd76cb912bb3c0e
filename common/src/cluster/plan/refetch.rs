//! Who else has what came to a node: pure. One replica is not enough to ask where several may have lost the same
//! moments, as after a power cut: each may have kept something that the others have not.

use crate::cluster::{ClusterState, Extent, ExtentRange, NodeId, Slot, SlotSet};
use crate::ids::Epoch;
use std::collections::BTreeMap;

/// For each other node all that it holds as well as `node`, as far as it was written until the epoch `last`.
pub fn plan_refetch(state: &ClusterState, node: NodeId, last: Epoch) -> BTreeMap<NodeId, Extent> {
    let mut shared: BTreeMap<NodeId, BTreeMap<(Epoch, Epoch), SlotSet>> = BTreeMap::new();
    for slot in (0..state.settings.slots).map(Slot) {
        let stretches = state.placement.stretches(slot);
        let held = stretches.filter(|((from, _), entry)| *from <= last && entry.replicas.contains(&node));
        for ((from, end), entry) in held {
            for other in entry.replicas.iter().filter(|other| **other != node) {
                let of_other = shared.entry(*other).or_default();
                of_other.entry((from, end.min(last))).or_default().insert(slot);
            }
        }
    }
    let extent = |ranges: BTreeMap<(Epoch, Epoch), SlotSet>| Extent {
        slots: state.settings.slots,
        ranges: ranges
            .into_iter()
            .map(|(epochs, slots)| ExtentRange { epochs, slots })
            .collect(),
    };
    shared
        .into_iter()
        .map(|(other, ranges)| (other, extent(ranges)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{ClusterId, Placement, Settings};

    #[test]
    fn all_other_replicas_are_asked() {
        let settings = Settings {
            replication_factor: 3,
            slots: 2,
            retention_seconds: 1,
        };
        let mut state = ClusterState::new(ClusterId(1), settings);
        state.placement = Placement::new(vec![vec![NodeId(1), NodeId(2), NodeId(3)], vec![NodeId(1), NodeId(2)]]);
        let plan = plan_refetch(&state, NodeId(1), Epoch(4));
        let slots = |node| plan.get(&NodeId(node)).map(|extent| extent.slots_at(Epoch(4)).len());
        assert_eq!([1, 2, 3].map(slots), [None, Some(2), Some(1)]);
        assert!(
            plan.values().all(|extent| extent.slots_at(Epoch(5)).is_empty()),
            "later epochs are not over"
        );
        assert!(plan_refetch(&state, NodeId(4), Epoch(4)).is_empty());
    }
}
