//! Estimates the amount of data that rebalancing and repair still have to copy.

use crate::{
    ClusterState, HeartbeatReports, NodeId, PlacementEntry, Slot, estimate_slot_bytes, pending_replica_changes,
};
use std::collections::BTreeMap;

/// Returns the stored size of the spans that each node has yet to receive. Nodes that lack nothing are omitted.
pub fn remaining_transfer_bytes(state: &ClusterState, reports: &HeartbeatReports) -> BTreeMap<NodeId, u64> {
    let slot_bytes = estimate_slot_bytes(state, reports).unwrap_or(0);
    let mut owned_slots: BTreeMap<NodeId, u64> = BTreeMap::new();
    let mut incomplete_slots: BTreeMap<NodeId, u64> = BTreeMap::new();
    for slot in (0..state.settings.slots).map(Slot) {
        for owner in state.placement.owners(slot) {
            *owned_slots.entry(*owner).or_default() += 1;
            let is_awaited = |entry: &PlacementEntry| {
                !entry.replicas.is_empty()
                    && !entry.replicas.contains(owner)
                    && pending_replica_changes(state, reports, slot, entry) > 0
            };
            if state.placement.history(slot).iter().any(is_awaited) {
                *incomplete_slots.entry(*owner).or_default() += 1;
            }
        }
    }
    let remaining = |(node, incomplete): (NodeId, u64)| {
        let share = slot_bytes.saturating_mul(owned_slots.get(&node).copied().unwrap_or(0));
        let capacity = reports.get(&node).and_then(|report| report.capacity);
        // The node already has the new spans of its incomplete slots, and part of the running transfers. If it has more
        // than its share, it holds slots that it is giving away, and its size says nothing.
        let below_share = share.checked_sub(capacity.map_or(0, |capacity| capacity.data_bytes));
        (
            node,
            slot_bytes
                .saturating_mul(incomplete)
                .min(below_share.unwrap_or(u64::MAX)),
        )
    };
    incomplete_slots.into_iter().map(remaining).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{disk_reports, state_after_join};

    #[test]
    fn remaining_bytes_are_the_share_of_the_new_node_unless_history_is_kept() {
        let mut state = state_after_join(3, 4);
        let reports = disk_reports(&[80, 80, 80, 0]);
        let remaining = remaining_transfer_bytes(&state, &reports);
        assert!((56 << 20..64 << 20).contains(&remaining[&NodeId(4)]), "{remaining:?}");
        state.transfers.keeps_history = true;
        assert!(remaining_transfer_bytes(&state, &reports).is_empty());
    }
}
