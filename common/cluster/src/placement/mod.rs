//! Pure functions that assign slots to nodes. The result is stored in the cluster state, so nodes of different releases
//! need not agree on the algorithm.

mod balance;
mod builder;
#[cfg(test)]
mod change_tests;
mod disk_pressure;
mod holders;
pub(super) mod ring;
pub(super) mod shares;
pub(super) mod slot_size;
#[cfg(test)]
mod tests;
mod zones;

use super::{ClusterMember, ClusterSettings, ClusterState, NodeId, Slot, SlotOwners};
use balance::SlotReceivers;
use builder::PlacementBuilder;
use holders::SlotHolders;

pub use disk_pressure::{
    DiskCapacity, due_disk_pressure_changes, is_short_of_space, min_unrelated_permille, must_drop_days,
};

/// Computes the next owners of all slots from the current members and owners. Owners are kept where possible. The
/// goals, in order of priority:
///
/// 1. Each slot has as many owners as the replication factor, or as there are nodes.
/// 2. The owners are spread over zones as evenly as the zone sizes allow.
/// 3. Each node has its share of the slots (which depends on its weight and its zone), within 5 % plus rounding.
/// 4. A node that returns gets back the slots that it still stores.
/// 5. Slots move only to new nodes and away from leaving ones, because the others may have no space for an exchange.
/// 6. Each slot keeps an owner that holds its whole history, and keeps its reader.
/// 7. Slots move in contiguous ranges, to a node that comes early on the [ring](super::NodeRing).
///
/// A placement that meets the first three goals is left unchanged, whichever release computed it.
///
/// A node that is draining or under disk pressure owns nothing as long as there are enough other nodes. A node that
/// currently rejects spans gets no slots that it did not already own.
pub fn next_placement<'m>(state: &ClusterState, members: impl IntoIterator<Item = &'m ClusterMember>) -> SlotOwners {
    let holders = |slot| {
        let mut holders = SlotHolders::from_history(state.placement.history(slot), state.reader(slot));
        let former = state
            .transfers
            .former_slots
            .iter()
            .filter(|(_, slots)| slots.contains(slot));
        holders.leftover_holders = former.map(|(node, _)| *node).collect();
        holders
    };
    let previous: Vec<SlotHolders> = (0..state.settings.slots).map(Slot).map(holders).collect();
    assign_owners(&previous, members, &state.settings)
}

/// Like [`next_placement`], for slots without readers or history. `previous` is empty for a new cluster.
pub fn compute_placement<'m>(
    previous: &SlotOwners,
    members: impl IntoIterator<Item = &'m ClusterMember>,
    settings: &ClusterSettings,
) -> SlotOwners {
    let previous: Vec<SlotHolders> = previous.iter().map(|owners| SlotHolders::from_owners(owners)).collect();
    assign_owners(&previous, members, settings)
}

fn assign_owners<'m>(
    previous: &[SlotHolders],
    members: impl IntoIterator<Item = &'m ClusterMember>,
    settings: &ClusterSettings,
) -> SlotOwners {
    let (active, leaving): (Vec<&ClusterMember>, Vec<&ClusterMember>) =
        members.into_iter().partition(|member| member.can_own_slots());
    let mut builder = PlacementBuilder::new(previous, active, settings);
    let start_of_absence = builder.start_of_absence();
    match start_of_absence {
        Some(epoch) => builder.undo_changes_since(epoch),
        None => builder.keep_holders(SlotHolders::owners_by_importance),
    }
    builder.fill_missing_owners();
    if !previous.is_empty() {
        if start_of_absence.is_some() {
            // Exact shares would move history that is already in place.
            builder.redo_needed_changes();
        } else {
            builder.spread_reassigned_slots();
            builder.fill_new_nodes();
        }
        builder.enforce_tolerance(SlotReceivers::NewNodes);
    }
    builder.enforce_tolerance(SlotReceivers::AllNodes);
    let mut owners = builder.into_owners();
    let leaving: Vec<NodeId> = leaving.iter().map(|member| member.id).collect();
    for (owners, before) in owners.iter_mut().zip(previous) {
        let missing = usize::from(settings.replication_factor).saturating_sub(owners.len());
        let staying = before.owners.iter().filter(|id| leaving.contains(id)).take(missing);
        owners.extend(staying);
    }
    owners
}
