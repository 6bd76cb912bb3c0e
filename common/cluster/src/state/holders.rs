//! The nodes that take part when a partition is downsampled or tiered, and the conditions under which they can start.
//!
//! Rebalancing takes days, so they do not wait for its end. Each node processes the history entries that it holds, and
//! each slot needs one node that holds all of them. The spans of an old partition are normally within one entry, so a
//! node with only some entries has either all spans of the slot or none. If it has none, it does not report the slot.
//! In any other case the reports differ, and the next attempt waits until that slot is rebalanced.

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
        self.placement.is_scattered(slot) || (differs && self.placement.is_misplaced(slot))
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
