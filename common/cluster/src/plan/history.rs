//! Decides which stored spans must follow their slot to its current owners. By default all do. An operator can keep
//! history where it is, and then only the moves that serve more than balance remain.

use crate::{ClusterMember, ClusterState, HeartbeatReports, NodeId, PlacementEntry, Slot, is_short_of_space};
use std::collections::BTreeSet;

/// Returns the number of replicas of a history entry that rebalancing has to create, move or drop.
pub fn pending_replica_changes(
    state: &ClusterState,
    reports: &HeartbeatReports,
    slot: Slot,
    entry: &PlacementEntry,
) -> usize {
    let misplaced = entry.misplaced_count(state.placement.owners(slot));
    if misplaced > 0 && state.transfers.keeps_history && may_stay(state, reports, slot, entry) {
        0
    } else {
        misplaced
    }
}

fn may_stay(state: &ClusterState, reports: &HeartbeatReports, slot: Slot, entry: &PlacementEntry) -> bool {
    let owners = state.placement.owners(slot);
    let is_short = |node: &NodeId| is_short_of_space(state, reports, *node);
    let new_owner_has_space = owners
        .iter()
        .any(|node| !entry.replicas.contains(node) && !is_short(node));
    let must_give_up = |node: &NodeId| {
        let is_leaving = !state.member(*node).is_some_and(ClusterMember::can_own_slots);
        !owners.contains(node) && (is_leaving || (is_short(node) && new_owner_has_space))
    };
    let uses_lifecycle = state.downsampling.rules.is_some() || state.tiering.folder.is_some();
    // A reader gives up all its entries at once, so a slot that has begun to leave it must move completely.
    let has_surplus = state
        .placement
        .history(slot)
        .iter()
        .any(|other| other.replicas.len() > owners.len());
    let must_move = has_surplus
        || state.verification.split_duplicates.contains(slot)
        || entry.replicas.len() < owners.len()
        || entry.replicas.iter().any(must_give_up)
        || zone_count(state, &entry.replicas) < zone_count(state, owners)
        || (uses_lifecycle && state.blocks_lifecycle(slot));
    !must_move
}

pub(super) fn zone_count(state: &ClusterState, nodes: &[NodeId]) -> usize {
    let members = nodes.iter().filter_map(|node| state.member(*node));
    members.map(|member| &member.zone).collect::<BTreeSet<_>>().len()
}
