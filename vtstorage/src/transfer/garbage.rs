//! What a node holds and is no replica of: of epochs that are sealed, all that the placement gives to others.

use super::node::Node;
use common::cluster::{ClusterState, Extent, ExtentRange, NodeId, Placement, Slot, SlotSet};
use common::ids::Epoch;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The placement, and the last sealed epoch, by which the node has dropped all that it need not keep.
#[derive(Clone, Debug, Default)]
pub struct Collected(Arc<Mutex<Option<(Placement, Epoch)>>>);

impl Collected {
    pub(super) fn note(&self, state: &ClusterState) {
        *self.0.lock() = Some((state.placement.clone(), state.sealed));
    }

    pub(super) fn is_by(&self, state: &ClusterState) -> bool {
        let collected = self.0.lock();
        (collected.as_ref()).is_some_and(|(placement, sealed)| *placement == state.placement && *sealed == state.sealed)
    }

    /// Whether the node holds nothing but what it is a replica of, and no spans are to be moved to it or from it.
    pub fn is_settled(&self, state: &ClusterState, node: NodeId) -> bool {
        self.is_by(state) && !is_busy(state, node)
    }
}

/// What a node need not keep of the `stored` epochs by a state. Nothing that a transfer to it is about: that may complete
/// at any moment.
pub(super) fn garbage(state: &ClusterState, node: NodeId, stored: &BTreeSet<Epoch>) -> Extent {
    let slots = state.settings.slots;
    let closed = stored.iter().copied().filter(|epoch| *epoch <= state.sealed);
    let ranges = closed.map(|epoch| ExtentRange {
        epochs: (epoch, epoch),
        slots: foreign(state, node, epoch),
    });
    Extent {
        slots,
        ranges: ranges.filter(|range| !range.slots.is_empty()).collect(),
    }
}

fn foreign(state: &ClusterState, node: NodeId, epoch: Epoch) -> SlotSet {
    let is_foreign = |slot: &Slot| {
        let replicas = state.placement.replicas(*slot, epoch);
        // What counts as lost may be here after all: the disk was missing for a while only. It is read again once the loss is
        // accepted, if nobody else owns the slot.
        let is_found = replicas.is_empty() && state.placement.owners(*slot) == [node];
        !replicas.contains(&node) && !is_found
    };
    let foreign: SlotSet = (0..state.settings.slots).map(Slot).filter(is_foreign).collect();
    let coming = state.transfers.to(node).filter(|transfer| {
        let (first, last) = transfer.of.epochs;
        first <= epoch && epoch <= last
    });
    coming.fold(foreign, |left, transfer| left.without(&transfer.of.slots))
}

/// Whether anything is still to be moved that the node holds, or shall hold.
pub(super) fn is_busy(state: &ClusterState, node: NodeId) -> bool {
    (0..state.settings.slots).map(Slot).any(|slot| {
        let owners = state.placement.owners(slot);
        state
            .placement
            .stretches(slot)
            .any(|(_, entry)| entry.misplaced(owners) > 0 && (owners.contains(&node) || entry.replicas.contains(&node)))
    })
}

impl Node {
    /// Drops what others are replicas of, as of a state that is as new as any.
    ///
    /// # Errors
    /// Says why it was not done, or not all of it.
    pub(super) async fn collect(&self) -> Result<(), String> {
        // First the lock, then the state: an attempt that completed in between would have made this node a replica of what the older
        // state calls garbage.
        let _extents = self.extents.write().await;
        let state = self.cluster.newest_state().await.map_err(|error| error.to_string())?;
        let id = self.cluster.id();
        // By the placement, a node that was removed is no replica of anything: it would drop all that it has.
        if state.member(id).is_none() {
            return Ok(());
        }
        let extent = garbage(&state, id, &self.replicas.epochs());
        if extent.is_empty() {
            return Ok(());
        }
        let dropped = self.replicas.discard(extent).await.map_err(|error| error.to_string())?;
        self.metrics.dropped.increment(dropped);
        if dropped > 0 {
            tracing::info!(spans = dropped, "dropped spans that have moved to other nodes");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::state_of;
    use common::cluster::{Move, PlacementEntry, Transfer};

    const X: NodeId = NodeId(1);
    const Y: NodeId = NodeId(2);

    fn entry(from: u32, replicas: &[NodeId]) -> PlacementEntry {
        PlacementEntry {
            from: Epoch(from),
            replicas: replicas.to_vec(),
            after_day: 0,
            lost: 0,
        }
    }

    /// Slot 0 moved from X to Y with epoch 3; the others lie on X.
    fn state() -> ClusterState {
        let mut state = state_of(1..=2);
        state.placement.slots = vec![vec![entry(0, &[X])]; 16];
        state.placement.slots[0] = vec![entry(0, &[Y]), entry(3, &[Y])];
        (state.epoch, state.sealed) = (Epoch(3), Epoch(2));
        state
    }

    fn slots(extent: &Extent) -> Vec<(u32, Vec<u16>)> {
        let range = |range: &ExtentRange| (range.epochs.0.0, range.slots.iter().map(|slot| slot.0).collect());
        extent.ranges.iter().map(range).collect()
    }

    #[test]
    fn what_others_hold_of_sealed_epochs_is_garbage() {
        let stored = [1, 2, 3].map(Epoch).into();
        assert_eq!(slots(&garbage(&state(), X, &stored)), [(1, vec![0]), (2, vec![0])]);
        assert!(garbage(&state(), X, &[Epoch(3)].into()).is_empty());
    }

    #[test]
    fn what_counts_as_lost_is_kept_by_an_only_owner() {
        let mut state = state();
        state.placement.slots[1] = vec![entry(0, &[]), entry(3, &[X])];
        state.placement.slots[2] = vec![entry(0, &[]), entry(3, &[X, Y])];
        let stored = [2].map(Epoch).into();
        assert_eq!(slots(&garbage(&state, X, &stored)), [(2, vec![0, 2])]);
    }

    #[test]
    fn what_is_coming_is_not() {
        let mut state = state();
        state.placement.slots[1] = vec![entry(0, &[X]), entry(3, &[Y])];
        let of = Move {
            slots: [Slot(1)].into_iter().collect(),
            epochs: (Epoch(0), Epoch(2)),
            from: X,
            to: Y,
            leaves: Some(X),
        };
        let stored = [2].map(Epoch).into();
        let without: Vec<u16> = (1..16).collect();
        assert_eq!(slots(&garbage(&state, Y, &stored)), [(2, without)]);
        state.transfers.running.insert(1, Transfer { id: 1, of, attempt: 1 });
        let without: Vec<u16> = (2..16).collect();
        assert_eq!(slots(&garbage(&state, Y, &stored)), [(2, without)]);
    }

    #[test]
    fn a_node_is_busy_until_all_of_its_moves_are_made() {
        let mut state = state();
        assert!(!is_busy(&state, X) && !is_busy(&state, Y));
        state.placement.slots[1] = vec![entry(0, &[X]), entry(3, &[Y])];
        assert!(is_busy(&state, Y) && is_busy(&state, X) && !is_busy(&state, NodeId(3)));
    }
}
