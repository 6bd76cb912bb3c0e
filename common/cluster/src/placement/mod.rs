//! Pure functions that assign slots to nodes. The result is stored in the cluster state, so nodes of different releases
//! need not agree on the algorithm.

mod builder;
mod disk_pressure;
pub(super) mod ring;
#[cfg(test)]
mod tests;
mod zones;

use super::{ClusterMember, ClusterSettings, NodeId, SlotOwners};
use builder::PlacementBuilder;

pub use disk_pressure::{DiskCapacity, min_unrelated_permille, must_drop_days, next_disk_pressure_change};

/// Computes the next owners of all slots from the current members and owners. Owners are kept where possible. The
/// goals, in order of priority:
///
/// 1. Each slot has as many owners as the replication factor, or as there are nodes.
/// 2. The owners are spread over zones as evenly as the zone sizes allow.
/// 3. Each node has its share of the slots (which depends on its zone), within 5 % plus rounding.
/// 4. Few slots change owners. Those that do go to the first candidate on the [ring](super::NodeRing) that has
///    capacity.
///
/// A node that is draining or under disk pressure owns nothing as long as there are enough other nodes. A node that
/// currently rejects spans gets no slots that it did not already own.
pub fn compute_placement<'m>(
    previous: &SlotOwners,
    members: impl IntoIterator<Item = &'m ClusterMember>,
    settings: &ClusterSettings,
) -> SlotOwners {
    let (active, leaving): (Vec<&ClusterMember>, Vec<&ClusterMember>) =
        members.into_iter().partition(|member| member.can_own_slots());
    let mut builder = PlacementBuilder::new(active, settings);
    builder.keep_previous(previous);
    builder.shed_overload();
    builder.fill_missing_owners();
    builder.top_up_underloaded();
    let mut owners = builder.into_owners();
    let leaving: Vec<NodeId> = leaving.iter().map(|member| member.id).collect();
    for (owners, before) in owners.iter_mut().zip(previous) {
        let missing = usize::from(settings.replication_factor).saturating_sub(owners.len());
        let staying = before.iter().filter(|id| leaving.contains(id)).take(missing);
        owners.extend(staying);
    }
    owners
}
