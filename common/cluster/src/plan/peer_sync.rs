//! Finds all other replicas of a node's data, for a repair that syncs with each of them. One source is not enough if
//! several replicas may have lost the same period, as after a power failure: each may have spans that the others lack.

use crate::{ClusterState, Extent, ExtentRange, NodeId, Slot, SlotSet};
use common_model::ids::Epoch;
use std::collections::BTreeMap;

/// Returns, for each other node, the data that it shares with `node`, up to and including epoch `last`.
pub fn plan_peer_sync(state: &ClusterState, node: NodeId, last: Epoch) -> BTreeMap<NodeId, Extent> {
    let mut shared: BTreeMap<NodeId, BTreeMap<(Epoch, Epoch), SlotSet>> = BTreeMap::new();
    for slot in (0..state.settings.slots).map(Slot) {
        let entries = state.placement.epoch_ranges(slot);
        let held = entries.filter(|((from, _), entry)| *from <= last && entry.replicas.contains(&node));
        for ((from, end), entry) in held {
            for other in entry.replicas.iter().filter(|other| **other != node) {
                let shared_with_other = shared.entry(*other).or_default();
                shared_with_other.entry((from, end.min(last))).or_default().insert(slot);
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
    use crate::{ClusterId, ClusterSettings, Placement};

    #[test]
    fn all_other_replicas_are_sources() {
        let settings = ClusterSettings {
            replication_factor: 3,
            slots: 2,
            retention_seconds: 1,
        };
        let mut state = ClusterState::new(ClusterId(1), settings);
        state.placement = Placement::new(vec![vec![NodeId(1), NodeId(2), NodeId(3)], vec![NodeId(1), NodeId(2)]]);
        let plan = plan_peer_sync(&state, NodeId(1), Epoch(4));
        let slots = |node| plan.get(&NodeId(node)).map(|extent| extent.slots_at(Epoch(4)).len());
        assert_eq!([1, 2, 3].map(slots), [None, Some(2), Some(1)]);
        assert!(
            plan.values().all(|extent| extent.slots_at(Epoch(5)).is_empty()),
            "later epochs are not over"
        );
        assert!(plan_peer_sync(&state, NodeId(4), Epoch(4)).is_empty());
    }
}
