//! Where the spans of a slot are before a placement change, and what it therefore costs to replace one of its owners.

use crate::{NodeId, PlacementEntry};
use common_model::ids::Epoch;
use std::collections::BTreeMap;

/// The cost of replacing an owner of a slot, cheapest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum MoveCost {
    /// The move only revises a choice of the same placement change, and adds no transfer.
    Free,
    /// The spans of the slot are transferred.
    Transfer,
    /// The slot also needs another reader, so rollups are rebuilt.
    ReaderChange,
    /// No owner has the whole history until the transfer ends, so whole-trace queries need several nodes.
    SplitHistory,
    /// A returning node loses a slot that it stores, and would have to receive another one in its place.
    ReturnedReplica,
}

/// The nodes that store or read one slot.
#[derive(Clone, Default)]
pub(super) struct SlotHolders {
    pub(super) owners: Vec<NodeId>,
    /// The nodes that hold all epochs.
    complete: Vec<NodeId>,
    /// The nodes that hold any epoch, starting with those of the oldest.
    replicas: Vec<NodeId>,
    /// The replicas that are no longer owners, each with the epoch that follows the last one that it holds.
    pub(super) former_owners: BTreeMap<NodeId, Epoch>,
    /// The nodes that were down and may have been replaced since, but have not dropped their spans.
    pub(super) leftover_holders: Vec<NodeId>,
    reader: Option<NodeId>,
}

impl SlotHolders {
    /// Describes a slot that has no reader, and whose spans are all on its owners.
    pub(super) fn from_owners(owners: &[NodeId]) -> Self {
        Self {
            owners: owners.to_vec(),
            complete: owners.to_vec(),
            replicas: owners.to_vec(),
            former_owners: BTreeMap::new(),
            leftover_holders: Vec::new(),
            reader: None,
        }
    }

    pub(super) fn from_history(history: &[PlacementEntry], reader: Option<NodeId>) -> Self {
        let mut holders = history
            .last()
            .map(|entry| Self::from_owners(&entry.replicas))
            .unwrap_or_default();
        holders.reader = reader;
        holders.replicas.clear();
        // An entry without replicas is lost, so no node needs to hold it.
        for entry in history.iter().filter(|entry| !entry.replicas.is_empty()) {
            holders.complete.retain(|node| entry.replicas.contains(node));
            holders.replicas.extend(&entry.replicas);
        }
        for (entry, next) in history.iter().zip(history.iter().skip(1)) {
            for node in entry.replicas.iter().filter(|node| !holders.owners.contains(node)) {
                holders.former_owners.insert(*node, next.from);
            }
        }
        holders
    }

    pub(super) fn has_spans_on(&self, node: NodeId) -> bool {
        self.replicas.contains(&node) || self.leftover_holders.contains(&node)
    }

    pub(super) fn is_complete_on(&self, node: NodeId) -> bool {
        self.complete.contains(&node)
    }

    pub(super) fn is_read_by(&self, node: NodeId) -> bool {
        self.reader == Some(node)
    }

    /// Returns the owners, starting with those that are most expensive to lose.
    pub(super) fn owners_by_importance(&self) -> Vec<NodeId> {
        let mut owners = self.owners.clone();
        owners.sort_by_key(|node| (!self.is_complete_on(*node), !self.is_read_by(*node)));
        owners
    }

    /// Returns the owners and the nodes that were replaced in `epoch` or later, starting with those that hold the
    /// oldest spans. A node may occur more than once.
    pub(super) fn owners_since(&self, epoch: Epoch) -> Vec<NodeId> {
        let mut nodes = self.replicas.clone();
        nodes.retain(|node| {
            self.former_owners
                .get(node)
                .is_none_or(|replaced_at| *replaced_at >= epoch)
        });
        nodes
    }

    /// Returns the cost of replacing `from` with `to` among the `planned` owners.
    pub(super) fn move_cost(&self, planned: impl Iterator<Item = NodeId>, from: NodeId, to: NodeId) -> MoveCost {
        let mut remaining = planned.filter(|node| *node != from).chain([to]);
        // A returning node would otherwise have to receive another slot in place of one that it stores.
        let is_return = self.leftover_holders.contains(&to);
        if self.is_complete_on(from) && !remaining.any(|node| self.is_complete_on(node)) {
            MoveCost::SplitHistory
        } else if self.is_read_by(from) && !is_return {
            MoveCost::ReaderChange
        } else if self.has_spans_on(from) && !self.owners.contains(&to) {
            MoveCost::Transfer
        } else {
            MoveCost::Free
        }
    }
}
