//! Read planning for queries that need whole traces.

use super::reads::{ReadPlan, plan_reads, plan_whole_trace_reads};
use crate::{ClusterState, Extent, NodeId, SlotSet};

/// Like [`plan_reads`], but a slot is [split](ReadPlan::split_slots) only if no usable node holds all its requested
/// epochs.
pub fn plan_trace_reads(state: &ClusterState, requested: &Extent, usable: impl Fn(NodeId) -> bool) -> ReadPlan {
    let mut plan = plan_whole_trace_reads(state, requested, &usable);
    if plan.missing.is_empty() {
        return plan;
    }
    let split = plan_reads(state, &plan.missing, &usable);
    for (id, more) in split.nodes {
        let extent = plan.nodes.entry(id).or_default();
        extent.slots = more.slots;
        extent.ranges.extend(more.ranges);
    }
    plan.missing = split.missing;
    plan
}

impl ReadPlan {
    /// Returns the slots whose epochs are read from several nodes, or are partly missing.
    pub fn split_slots(&self) -> SlotSet {
        let mut seen = self.missing.slot_set();
        let mut split = SlotSet::new();
        for extent in self.nodes.values() {
            let slots = extent.slot_set();
            split.extend(&slots.intersection(&seen));
            seen.extend(&slots);
        }
        split
    }

    /// Returns all data that the plan covers, including the missing data.
    pub fn extent(&self) -> Extent {
        let mut all = self.missing.clone();
        for extent in self.nodes.values() {
            all.slots = extent.slots;
            all.ranges.extend_from_slice(&extent.ranges);
        }
        all
    }
}
