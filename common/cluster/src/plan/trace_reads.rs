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

/// Plans the reads of the service graph while all nodes are usable. Nodes build their rollups of calls for these
/// extents, so a slot stays with its reader even if that splits it and another node holds all its epochs.
pub fn plan_call_reads(state: &ClusterState, requested: &Extent) -> ReadPlan {
    if state.readers.is_unassigned() {
        plan_trace_reads(state, requested, |_| true)
    } else {
        plan_reads(state, requested, |_| true)
    }
}

impl ReadPlan {
    /// Returns the slots whose epochs are read from several nodes, or are partly missing.
    pub fn split_slots(&self) -> SlotSet {
        Extent::shared_slots(self.extents())
    }

    /// Returns the extent of each node, and the missing extent.
    pub fn extents(&self) -> impl Iterator<Item = &Extent> {
        self.nodes.values().chain([&self.missing])
    }
}

impl Extent {
    /// Combines disjoint extents.
    pub fn union<'e>(extents: impl Iterator<Item = &'e Self>) -> Self {
        let mut all = Self::default();
        for extent in extents {
            all.slots = all.slots.max(extent.slots);
            all.ranges.extend_from_slice(&extent.ranges);
        }
        all
    }

    /// Returns the slots that occur in more than one of the extents.
    pub fn shared_slots<'e>(extents: impl Iterator<Item = &'e Self>) -> SlotSet {
        let mut seen = SlotSet::new();
        let mut shared = SlotSet::new();
        for extent in extents {
            let slots = extent.slot_set();
            shared.extend(&slots.intersection(&seen));
            seen.extend(&slots);
        }
        shared
    }
}
