//! Decides what a node fetches from the other members during a [`crate::LossAcceptance`].

use crate::{ClusterState, Extent, ExtentRange, NodeId, SlotSet};
use common_model::ids::Epoch;
use std::collections::BTreeMap;

/// Returns the sealed part of the slots with a loss that `node` holds once the loss is accepted. Returns `None` while
/// spans from before the loss may still be written.
pub fn plan_loss_recovery(state: &ClusterState, node: NodeId) -> Option<Extent> {
    let mut ranges: BTreeMap<(Epoch, Epoch), SlotSet> = BTreeMap::new();
    for slot in state.placement.slots_with_loss().iter() {
        for ((first, last), entry) in state.placement.epoch_ranges(slot) {
            let is_lost = entry.replicas.is_empty();
            if is_lost && last > state.sealed {
                return None;
            }
            let holders = if is_lost {
                state.placement.owners(slot)
            } else {
                &entry.replicas
            };
            if first <= state.sealed && holders.contains(&node) {
                ranges.entry((first, last.min(state.sealed))).or_default().insert(slot);
            }
        }
    }
    let ranges = ranges.into_iter().map(|(epochs, slots)| ExtentRange { epochs, slots });
    Some(Extent {
        slots: state.settings.slots,
        ranges: ranges.collect(),
    })
}

impl ClusterState {
    /// True if `node` keeps the spans of the extent that it fetches under a plan of this `version`: it is a replica, or
    /// the plan belongs to the acceptance of their loss.
    pub fn retains(&self, node: NodeId, extent: &Extent, version: u64) -> bool {
        let acceptance = self.transfers.loss_acceptance.as_ref();
        let is_recovery = acceptance.is_some_and(|acceptance| acceptance.since <= version)
            && extent.slot_set().without(&self.placement.slots_with_loss()).is_empty();
        is_recovery || self.holds(node, extent)
    }
}
