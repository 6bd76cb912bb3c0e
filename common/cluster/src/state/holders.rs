//! The nodes that take part when a partition is downsampled or tiered, and the conditions under which they can start.
//!
//! Rebalancing takes days, so they do not wait for its end. Each node processes the history entries that it holds, and
//! each slot needs one node that holds all of them. The spans of an old partition are normally within one entry, so a
//! node with only some entries has either all spans of the slot or none. If it has none, it does not report the slot.
//! In any other case the reports differ, and the next attempt waits until that slot is rebalanced. That also
//! merges a span with records in two entries. If two entries have the same replicas, no report would reveal such a span,
//! so their slot is rebalanced first.

use crate::{
    ClusterState, FeatureLevel, MemberState, NodeId, Placement, PlacementEntry, Slot, SlotSet, UnsettledReplicas,
};
use std::collections::BTreeSet;

impl Placement {
    /// Returns the slots whose new spans go to `node`.
    pub fn owned_slots(&self, node: NodeId) -> SlotSet {
        let slots = (0..).map(Slot).take(self.slots.len());
        slots.filter(|slot| self.owners(*slot).contains(&node)).collect()
    }

    /// Returns the nodes that are a replica in any entry.
    pub fn replica_nodes(&self) -> BTreeSet<NodeId> {
        let entries = self.slots.iter().flatten();
        entries.flat_map(|entry| entry.replicas.iter().copied()).collect()
    }

    /// True if `node` is a replica in every entry of the slot.
    pub fn is_complete_on(&self, slot: Slot, node: NodeId) -> bool {
        self.history(slot).iter().all(|entry| entry.replicas.contains(&node))
    }

    /// True if no node holds all entries of the slot.
    pub(crate) fn is_scattered(&self, slot: Slot) -> bool {
        self.is_misplaced(slot) && !self.owners(slot).iter().any(|owner| self.is_complete_on(slot, *owner))
    }

    /// True if two entries of the slot have the same replicas.
    fn has_equal_entries(&self, slot: Slot) -> bool {
        let mut seen = BTreeSet::new();
        let mut entries = self.history(slot).iter();
        entries.any(|entry| !seen.insert(BTreeSet::from_iter(&entry.replicas)))
    }

    /// True if the replicas of some entry differ from the owners of the slot.
    pub(crate) fn is_misplaced(&self, slot: Slot) -> bool {
        let owners = self.owners(slot);
        self.history(slot).iter().any(|entry| entry.misplaced_count(owners) > 0)
    }
}

impl UnsettledReplicas {
    /// True if partitions cannot be made read-only. That changes no stored data, so transfers do not prevent it.
    pub fn blocks_closing(&self) -> bool {
        *self != Self::Transferring
    }
}

impl ClusterState {
    /// Returns the nodes that hold spans, provided that each has all data of its entries, and none is being copied.
    ///
    /// # Errors
    /// Returns the condition that is not met yet.
    pub fn settled_holders(&self) -> Result<BTreeSet<NodeId>, UnsettledReplicas> {
        let is_transferring = !self.transfers.running.is_empty();
        let mut slots = (0..self.settings.slots).map(Slot);
        let waits_for_rebalancing = if self.level >= FeatureLevel::SCALE_OUT {
            slots.any(|slot| self.needs_repair(slot) || self.blocks_lifecycle(slot))
        } else {
            is_transferring || slots.any(|slot| self.placement.is_misplaced(slot))
        };
        if waits_for_rebalancing {
            return Err(UnsettledReplicas::Rebalancing);
        }
        let holders = self.placement.replica_nodes();
        if let Some(node) = holders.iter().find(|node| !self.in_sync(**node)) {
            return Err(UnsettledReplicas::Stale(*node));
        }
        let mut erasures = self.erasures.active();
        if let Some(erasure) = erasures.find(|erasure| !holders.is_subset(&erasure.done_by)) {
            return Err(UnsettledReplicas::Erasing(erasure.number));
        }
        // The target of a transfer would become a replica without the variant that the other nodes build.
        if is_transferring {
            return Err(UnsettledReplicas::Transferring);
        }
        Ok(holders)
    }

    /// True if no partition can be downsampled or tiered until this slot is rebalanced.
    pub(crate) fn blocks_lifecycle(&self, slot: Slot) -> bool {
        let differs = self.downsampling.differing_slots.contains(slot) || self.tiering.differing.contains(slot);
        let hides_duplicates = || self.level >= FeatureLevel::ACCESS && self.placement.has_equal_entries(slot);
        self.placement.is_scattered(slot) || (self.placement.is_misplaced(slot) && (differs || hides_duplicates()))
    }

    /// True if some entry has too few replicas, or has one on a node that is being replaced.
    fn needs_repair(&self, slot: Slot) -> bool {
        let owners = self.placement.owners(slot);
        let is_replaced = |node: &NodeId| {
            !owners.contains(node)
                && self
                    .member(*node)
                    .is_none_or(|member| member.state == MemberState::Down)
        };
        let is_short =
            |entry: &PlacementEntry| entry.replicas.len() < owners.len() || entry.replicas.iter().any(is_replaced);
        self.placement.history(slot).iter().any(is_short)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_after_join;
    use common_model::ids::Epoch;

    #[test]
    fn a_slot_that_returns_to_its_former_owners_is_rebalanced_first() {
        let mut state = state_after_join(3, 4);
        assert!(state.settled_holders().is_ok());
        let mut histories = state.placement.slots.iter_mut();
        let history = histories.find(|history| history.len() > 1).unwrap();
        history.push(PlacementEntry {
            from: Epoch(state.epoch.0 + 1),
            ..history[0].clone()
        });
        assert_eq!(state.settled_holders(), Err(UnsettledReplicas::Rebalancing));
    }
}
