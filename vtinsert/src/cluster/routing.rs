//! Routing table used to split requests. It maps each slot to *groups* of nodes that receive the same bytes.

use common_cluster::{ClusterState, NodeId, Slot, SlotSet};
use std::collections::HashMap;
use std::sync::Arc;

/// Nodes that receive the same bytes, in ascending order.
pub type NodeGroup = Arc<[NodeId]>;

/// Maps slots to node groups. A slot may map to several groups or to none.
#[derive(Clone, Debug)]
pub struct RoutingTable {
    /// Number of slots in the cluster.
    slots: u16,
    groups: Vec<NodeGroup>,
    /// Number of entries per slot in `slot_groups`.
    width: usize,
    /// Indexes into `groups`, `width` entries per slot, padded with [`NO_GROUP`].
    slot_groups: Vec<u16>,
}

const NO_GROUP: u16 = u16::MAX;

impl RoutingTable {
    /// Builds the table for the current placement, routing each slot to all its owners. Returns `Err` with a slot that
    /// has no owners.
    ///
    /// Owners of the same slots share a group, so their spans are copied and compressed only once. This is done only if
    /// it yields no more groups than nodes, because small messages cost more than sharing saves.
    pub fn from_placement(state: &ClusterState) -> Result<Self, Slot> {
        let mut replica_sets: Vec<Vec<NodeId>> = Vec::with_capacity(usize::from(state.settings.slots));
        for slot in (0..state.settings.slots).map(Slot) {
            let mut owners = state.placement.owners(slot).to_vec();
            owners.sort_unstable();
            owners.dedup();
            if owners.is_empty() {
                return Err(slot);
            }
            replica_sets.push(owners);
        }
        let distinct: std::collections::HashSet<&Vec<NodeId>> = replica_sets.iter().collect();
        let nodes: std::collections::HashSet<&NodeId> = replica_sets.iter().flatten().collect();
        let share_groups = distinct.len() <= nodes.len();
        let mut builder = RoutingTableBuilder::new(state.settings.slots);
        for (slot, owners) in (0..).map(Slot).zip(&replica_sets) {
            if share_groups {
                builder.add(slot, owners);
            } else {
                owners.iter().for_each(|owner| builder.add(slot, &[*owner]));
            }
        }
        Ok(builder.finish())
    }

    /// Builds a table that routes each set of slots to the given nodes. A node that appears several times gets one
    /// piece per entry.
    pub fn from_assignment<'a>(slots: u16, assigned: impl IntoIterator<Item = (NodeGroup, &'a SlotSet)>) -> Self {
        let mut builder = RoutingTableBuilder::new(slots);
        for (group, slots) in assigned {
            let index = builder.new_group(group);
            slots.iter().for_each(|slot| builder.assign(slot, index));
        }
        builder.finish()
    }

    /// Returns a copy that routes only the given `slots`.
    pub fn limited_to(&self, slots: &SlotSet) -> Self {
        let mut limited = self.clone();
        for (slot, groups) in (0..).map(Slot).zip(limited.slot_groups.chunks_mut(limited.width)) {
            if !slots.contains(slot) {
                groups.fill(NO_GROUP);
            }
        }
        limited
    }

    /// Returns a copy that routes nothing to `node`, and the slots that were routed to it. Returns `None` if one of
    /// them is routed to no other node.
    pub fn without_node(&self, node: NodeId) -> Option<(Self, SlotSet)> {
        let without = |group: &NodeGroup| -> NodeGroup { group.iter().copied().filter(|id| *id != node).collect() };
        let groups: Vec<NodeGroup> = self.groups.iter().map(without).collect();
        let has_node = |index: &u16| {
            self.groups
                .get(usize::from(*index))
                .is_some_and(|group| group.contains(&node))
        };
        let mut slot_groups = self.slot_groups.clone();
        let mut slots = SlotSet::new();
        for (slot, indexes) in (0..).map(Slot).zip(slot_groups.chunks_mut(self.width)) {
            if !indexes.iter().any(has_node) {
                continue;
            }
            slots.insert(slot);
            for index in indexes.iter_mut() {
                if groups.get(usize::from(*index)).is_some_and(|group| group.is_empty()) {
                    *index = NO_GROUP;
                }
            }
            // Moves the padding to the end.
            indexes.sort_unstable();
            if indexes.first() == Some(&NO_GROUP) {
                return None;
            }
        }
        let others = Self {
            groups,
            slot_groups,
            ..*self
        };
        Some((others, slots))
    }

    pub fn slots(&self) -> u16 {
        self.slots
    }

    pub fn groups(&self) -> &[NodeGroup] {
        &self.groups
    }

    /// Returns the total number of (slot, group) pairs: the average number of groups per span, times the number of
    /// slots.
    pub fn entry_count(&self) -> usize {
        self.slot_groups.iter().filter(|group| **group != NO_GROUP).count()
    }

    /// Returns the indexes of the groups that the slot maps to.
    #[inline]
    pub fn groups_for(&self, slot: Slot) -> impl Iterator<Item = usize> + '_ {
        let start = usize::from(slot.0) * self.width;
        let groups = self.slot_groups.get(start..start + self.width).unwrap_or_default();
        groups
            .iter()
            .take_while(|group| **group != NO_GROUP)
            .map(|group| usize::from(*group))
    }
}

/// Builder for a `RoutingTable`.
struct RoutingTableBuilder {
    slots: u16,
    groups: Vec<NodeGroup>,
    group_indexes: HashMap<Vec<NodeId>, u16>,
    slot_groups: Vec<Vec<u16>>,
}

impl RoutingTableBuilder {
    fn new(slots: u16) -> Self {
        Self {
            slots,
            groups: Vec::new(),
            group_indexes: HashMap::new(),
            slot_groups: vec![Vec::new(); usize::from(slots)],
        }
    }

    fn add(&mut self, slot: Slot, nodes: &[NodeId]) {
        let index = match self.group_indexes.get(nodes) {
            Some(index) => *index,
            None => {
                let index = self.new_group(nodes.into());
                self.group_indexes.insert(nodes.to_vec(), index);
                index
            }
        };
        self.assign(slot, index);
    }

    fn new_group(&mut self, group: NodeGroup) -> u16 {
        let index = u16::try_from(self.groups.len()).unwrap_or(NO_GROUP);
        self.groups.push(group);
        index
    }

    fn assign(&mut self, slot: Slot, group: u16) {
        if let Some(groups) = self.slot_groups.get_mut(usize::from(slot.0)) {
            groups.push(group);
        }
    }

    fn finish(self) -> RoutingTable {
        let width = self.slot_groups.iter().map(Vec::len).max().unwrap_or(0).max(1);
        let padded = |groups: Vec<u16>| groups.into_iter().chain(std::iter::repeat(NO_GROUP)).take(width);
        RoutingTable {
            slots: self.slots,
            groups: self.groups,
            width,
            slot_groups: self.slot_groups.into_iter().flat_map(padded).collect(),
        }
    }
}
