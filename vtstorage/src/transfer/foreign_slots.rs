//! Decides from the cluster state which stored slots a node may drop.

use common_cluster::{
    ClusterState, Extent, ExtentRange, HeartbeatReports, NodeId, PlacementEntry, Slot, SlotSet, pending_replica_changes,
};
use common_model::ids::Epoch;
use std::collections::BTreeSet;

/// Returns the extent of the `stored` epochs that a node can drop according to `state`. It excludes everything that a
/// transfer to this node covers, because that may complete at any moment.
pub(super) fn garbage_extent(state: &ClusterState, node: NodeId, stored: &BTreeSet<Epoch>) -> Extent {
    let slots = state.settings.slots;
    let sealed = stored.iter().copied().filter(|epoch| *epoch <= state.sealed);
    let ranges = sealed.map(|epoch| ExtentRange {
        epochs: (epoch, epoch),
        slots: foreign_slots(state, node, epoch),
    });
    Extent {
        slots,
        ranges: ranges.filter(|range| !range.slots.is_empty()).collect(),
    }
}

/// Returns the slots of an epoch for which this node neither is a replica nor is about to become one.
pub(super) fn foreign_slots(state: &ClusterState, node: NodeId, epoch: Epoch) -> SlotSet {
    let is_foreign = |slot: &Slot| {
        let replicas = state.placement.replicas(*slot, epoch);
        // The next transfer resumes from the partial copy that a canceled one has left.
        let awaits_transfer =
            !replicas.is_empty() && state.placement.owners(*slot).contains(&node) && is_moving(state, *slot, node);
        !replicas.contains(&node) && !awaits_transfer
    };
    let foreign: SlotSet = (0..state.settings.slots).map(Slot).filter(is_foreign).collect();
    // A node that returns gets these slots back, and their transfers then keep the spans that it still has.
    let foreign = match state.transfers.former_slots.get(&node) {
        Some(former) => foreign.without(former),
        None => foreign,
    };
    let incoming = state.transfers.targeting(node).filter(|transfer| {
        let (first, last) = transfer.spec.epochs;
        first <= epoch && epoch <= last
    });
    incoming.fold(foreign, |remaining, transfer| remaining.without(&transfer.spec.slots))
}

/// Returns the slots with spans whose replicas are all down or report corrupt data. A foreign row of these may be the
/// last copy.
pub(super) fn endangered_slots(state: &ClusterState, live: &HeartbeatReports) -> SlotSet {
    let is_intact = |node: &NodeId| live.get(node).is_some_and(|report| report.corrupt_items == 0);
    let is_endangered = |entry: &PlacementEntry| !entry.replicas.iter().any(is_intact);
    let slots = (0..state.settings.slots).map(Slot);
    slots
        .filter(|slot| state.placement.history(*slot).iter().any(is_endangered))
        .collect()
}

/// True if any spans that the node holds, or is to hold, still have to be transferred.
pub(super) fn has_pending_transfers(state: &ClusterState, node: NodeId) -> bool {
    let mut running = state.transfers.running.values();
    running.any(|transfer| transfer.spec.from == node || transfer.spec.to == node)
        || (0..state.settings.slots).any(|slot| is_moving(state, Slot(slot), node))
}

/// Like [`has_pending_transfers`], for one slot. History that is kept in place does not count.
fn is_moving(state: &ClusterState, slot: Slot, node: NodeId) -> bool {
    let is_owner = state.placement.owners(slot).contains(&node);
    state.placement.history(slot).iter().any(|entry| {
        (is_owner || entry.replicas.contains(&node))
            && pending_replica_changes(state, &HeartbeatReports::new(), slot, entry) > 0
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{HeartbeatReport, SlotTransfer, TransferSpec};
    use common_model::date::Date;
    use vtstorage_raft::testing::state_with_members;

    const X: NodeId = NodeId(1);
    const Y: NodeId = NodeId(2);

    fn entry(from: u32, replicas: &[NodeId]) -> PlacementEntry {
        PlacementEntry {
            from: Epoch(from),
            replicas: replicas.to_vec(),
            last_day_of_earlier_epochs: Date::MIN,
            lost: 0,
        }
    }

    /// Slot 0 moved from X to Y in epoch 3. The other slots are on X.
    fn state() -> ClusterState {
        let mut state = state_with_members(1..=2);
        state.placement.slots = vec![vec![entry(0, &[X])]; 16];
        state.placement.slots[0] = vec![entry(0, &[Y]), entry(3, &[Y])];
        state.epoch = Epoch(3);
        state.sealed = Epoch(2);
        state
    }

    fn slots(extent: &Extent) -> Vec<(u32, Vec<u16>)> {
        let range = |range: &ExtentRange| (range.epochs.0.0, range.slots.iter().map(|slot| slot.0).collect());
        extent.ranges.iter().map(range).collect()
    }

    #[test]
    fn slots_of_other_nodes_in_sealed_epochs_are_garbage() {
        let stored = [1, 2, 3].map(Epoch).into();
        assert_eq!(
            slots(&garbage_extent(&state(), X, &stored)),
            [(1, vec![0]), (2, vec![0])]
        );
        assert!(garbage_extent(&state(), X, &[Epoch(3)].into()).is_empty());
    }

    #[test]
    fn slots_without_a_live_and_intact_replica_are_endangered() {
        let mut state = state();
        state.placement.slots[1] = vec![entry(0, &[]), entry(3, &[X])];
        state.placement.slots[2] = vec![entry(0, &[X, Y])];
        let endangered = |live: &[(NodeId, u32)]| {
            let report = |&(node, corrupt_items): &(NodeId, u32)| {
                let report = HeartbeatReport {
                    corrupt_items,
                    ..HeartbeatReport::default()
                };
                (node, report)
            };
            let reports = live.iter().map(report).collect();
            endangered_slots(&state, &reports).iter().collect::<Vec<_>>()
        };
        assert_eq!(endangered(&[(X, 0), (Y, 0)]), [Slot(1)]);
        assert_eq!(endangered(&[(X, 0)]), [Slot(0), Slot(1)]);
        assert_eq!(endangered(&[(X, 0), (Y, 1)]), [Slot(0), Slot(1)]);
    }

    #[test]
    fn owner_keeps_a_partial_copy_between_two_transfers() {
        let mut state = state();
        state.placement.slots[1] = vec![entry(0, &[X]), entry(3, &[Y])];
        let expected: Vec<u16> = (2..16).collect();
        assert_eq!(slots(&garbage_extent(&state, Y, &[Epoch(2)].into())), [(2, expected)]);
    }

    #[test]
    fn slots_of_an_incoming_transfer_are_not_garbage() {
        let mut state = state();
        let spec = TransferSpec {
            slots: [Slot(1)].into_iter().collect(),
            epochs: (Epoch(0), Epoch(2)),
            from: X,
            to: Y,
            replaces: Some(X),
        };
        let stored = [2].map(Epoch).into();
        let expected: Vec<u16> = (1..16).collect();
        assert_eq!(slots(&garbage_extent(&state, Y, &stored)), [(2, expected)]);
        state.transfers.running.insert(
            1,
            SlotTransfer {
                id: 1,
                spec,
                attempt: 1,
            },
        );
        let expected: Vec<u16> = (2..16).collect();
        assert_eq!(slots(&garbage_extent(&state, Y, &stored)), [(2, expected)]);
    }

    #[test]
    fn transfers_are_pending_until_all_slots_are_on_their_owners() {
        let mut state = state();
        assert!(!has_pending_transfers(&state, X) && !has_pending_transfers(&state, Y));
        state.placement.slots[1] = vec![entry(0, &[X]), entry(3, &[Y])];
        assert!(
            has_pending_transfers(&state, Y)
                && has_pending_transfers(&state, X)
                && !has_pending_transfers(&state, NodeId(3))
        );
        state.transfers.keeps_history = true;
        assert!(!has_pending_transfers(&state, X) && !has_pending_transfers(&state, Y));
    }
}
