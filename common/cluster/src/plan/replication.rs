//! Replication status: whether every span has all its replicas, and which are missing. This is the single source for
//! all reports on replication: to operators, to rolling upgrades and in metrics.
//!
//! The status is based on the desired placement, not on the transfers that the leader has planned so far. A node that
//! joins, a disk that comes back empty, or a new replication factor counts as soon as it is in the state.

use crate::{ClusterMember, ClusterState, DiskCapacity, MemberState, NodeId, Slot, SlotSet, pending_replica_changes};
use common_model::ids::Epoch;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// First and last epoch, inclusive.
type Epochs = (Epoch, Epoch);

/// The status that a node sends with each heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HeartbeatReport {
    /// Number of corrupt items in its store that have not been repaired from a replica yet.
    pub corrupt_items: u32,
    /// True if its disk is unresponsive, so it cannot store anything.
    pub is_disk_stalled: bool,
    /// True if it rejects writes because its heads are full and no flush finishes.
    pub are_writes_stalled: bool,
    /// True if it lacks the disk space to rewrite blocks, so it cannot drop spans that have moved away.
    pub is_rewrite_waiting: bool,
    /// True if it lacks the disk space to receive a transfer.
    pub is_transfer_waiting: bool,
    /// True if its restore flags had no effect, or its restore was incomplete.
    pub has_restore_warnings: bool,
    /// Disk capacity; `None` if the node does not monitor it.
    pub capacity: Option<DiskCapacity>,
    pub position: NodeLogPosition,
}

/// The position of a node's WAL and state. If it ever decreases, the node's disk was rolled back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeLogPosition {
    /// The WAL's sync marker, which increases as spans arrive; 0 if the node does not report it.
    #[serde(rename = "log_mark")]
    pub sync_marker: u64,
    /// The version of the cluster state that the node has applied.
    pub version: u64,
}

/// The reports of the nodes that have sent a heartbeat recently.
pub type HeartbeatReports = BTreeMap<NodeId, HeartbeatReport>;

/// The replication status of all spans in the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReplicationStatus {
    /// Members that hold or should hold spans, but are down, stopping, stale or have an unresponsive disk.
    pub missing: Vec<NodeId>,
    /// The subset of `missing` that has sent no recent heartbeat. The others are running.
    pub unreachable: BTreeSet<NodeId>,
    /// The subset of `missing` that is running but has an unresponsive disk.
    pub hung: BTreeSet<NodeId>,
    /// Slots with too few replicas on usable nodes, by the affected epoch range.
    pub under_replicated: BTreeMap<Epochs, SlotSet>,
    /// Slots with epochs that no usable node holds. Query results lack these spans.
    pub unreadable: SlotSet,
    /// Slots with epochs that no node holds any more. These replicas cannot be restored; the loss has to be accepted.
    pub lost: SlotSet,
    /// Number of replicas, per slot and epoch range, that must be created because there are too few.
    pub to_copy: usize,
    /// Number of replicas that must be moved or dropped.
    pub to_move: usize,
    /// Nodes with corrupt items that have not been repaired from replicas yet, and the number of those items.
    pub to_repair: BTreeMap<NodeId, u32>,
}

impl ReplicationStatus {
    /// Returns the number of corrupt items on all nodes.
    pub fn items_to_repair(&self) -> usize {
        self.to_repair.values().map(|count| *count as usize).sum()
    }

    /// True if every span has all its replicas, even if some still have to move. With two replicas, any single node can
    /// then be taken down.
    pub fn has_all_replicas(&self) -> bool {
        self.missing.is_empty() && self.under_replicated.is_empty() && self.to_copy == 0 && self.to_repair.is_empty()
    }

    /// True if every span has all its replicas, and rebalancing has nothing left to do.
    pub fn is_fully_replicated(&self) -> bool {
        self.has_all_replicas() && self.to_move == 0
    }

    /// Returns the number of replicas, per slot and epoch range, that are not yet on the right nodes.
    pub fn misplaced_count(&self) -> usize {
        self.to_copy + self.to_move
    }

    /// Returns the slots that have too few replicas on usable nodes in any epoch.
    pub fn under_replicated_slots(&self) -> SlotSet {
        self.under_replicated.values().fold(SlotSet::new(), |mut all, slots| {
            all.extend(slots);
            all
        })
    }
}

/// Computes the replication status, treating exactly the nodes in `reports` as alive.
pub fn replication_status(state: &ClusterState, reports: &HeartbeatReports) -> ReplicationStatus {
    let usable = |node: &NodeId| {
        let member = state.member(*node);
        member.is_some_and(|member| member.in_sync() && !member.stopped) && reports.contains_key(node)
    };
    let active_count = active_members(state).count();
    let mut status = ReplicationStatus::default();
    let mut owning = BTreeSet::new();
    let mut holding = BTreeSet::<&NodeId>::new();
    for slot in (0..state.settings.slots).map(Slot) {
        let owners = state.placement.owners(slot);
        let target = ReplicationTarget::new(state, active_count, owners);
        owning.extend(owners);
        for (epochs, entry) in state.placement.epoch_ranges(slot) {
            holding.extend(&entry.replicas);
            let usable_count = entry.replicas.iter().filter(|node| usable(node)).count();
            if usable_count < target.replicas {
                status.under_replicated.entry(epochs).or_default().insert(slot);
            }
            if usable_count == 0 {
                status.unreadable.insert(slot);
            }
            if entry.replicas.is_empty() {
                // There is nothing to copy from, so nobody should wait for these replicas.
                status.lost.insert(slot);
                continue;
            }
            let misplaced = pending_replica_changes(state, reports, slot, entry).max(target.pending_owner_changes);
            let kept = entry
                .replicas
                .iter()
                .filter(|node| !is_down_or_removed(state, **node))
                .count();
            let missing = target.replicas.saturating_sub(kept).min(misplaced);
            status.to_copy += missing;
            status.to_move += misplaced - missing;
        }
    }
    if status.misplaced_count() == 0 {
        status.to_move = pending_slot_assignments(state, &owning);
    }
    let members = state.members.values();
    let relevant = members.filter(|member| member.state == MemberState::Active || holding.contains(&member.id));
    let hangs = |node: &NodeId| reports.get(node).is_some_and(|report| report.is_disk_stalled);
    status.missing = relevant
        .map(|member| member.id)
        .filter(|node| !usable(node) || hangs(node))
        .collect();
    status.unreachable = status
        .missing
        .iter()
        .copied()
        .filter(|node| !reports.contains_key(node))
        .collect();
    status.hung = status.missing.iter().copied().filter(hangs).collect();
    let corrupt = reports.iter().map(|(node, report)| (*node, report.corrupt_items));
    status.to_repair = corrupt
        .filter(|(node, count)| *count > 0 && state.members.contains_key(node))
        .collect();
    status
}

/// Returns the number of replicas that `node` must still create to replace those on lost disks or on nodes declared
/// down. Replicas that it takes over for balance, or because the replication factor was raised, are not counted.
pub fn replicas_to_restore(state: &ClusterState, node: NodeId) -> usize {
    let active_count = active_members(state).count();
    let to_restore = |slot: Slot| {
        let owners = state.placement.owners(slot);
        let target_count = ReplicationTarget::new(state, active_count, owners).replicas;
        let entries = state.placement.epoch_ranges(slot);
        let lacks = entries.filter(|(_, entry)| {
            let kept = entry
                .replicas
                .iter()
                .filter(|node| !is_down_or_removed(state, **node))
                .count();
            let before = entry.replicas.len() + usize::from(entry.lost);
            // Data that no node holds cannot be copied, so waiting for it would never end.
            !entry.replicas.contains(&node) && kept > 0 && kept < before.min(target_count)
        });
        if owners.contains(&node) { lacks.count() } else { 0 }
    };
    (0..state.settings.slots).map(Slot).map(to_restore).sum()
}

impl ClusterState {
    /// True if a node is up and has no known reason to differ from other replicas: hints, corruption or an erasure.
    pub fn is_comparable(&self, reports: &HeartbeatReports, node: NodeId) -> bool {
        self.member(node)
            .is_some_and(|member| member.in_sync() && !member.stopped)
            && reports.get(&node).is_some_and(|report| report.corrupt_items == 0)
            && self.erasures.active().all(|erasure| erasure.done_by.contains(&node))
    }
}

/// True if other nodes are replacing this one. It may return with its data, but that is not relied on.
fn is_down_or_removed(state: &ClusterState, node: NodeId) -> bool {
    state
        .member(node)
        .is_none_or(|member| member.state == MemberState::Down)
}

/// Returns the members that can own slots.
fn active_members(state: &ClusterState) -> impl Iterator<Item = &ClusterMember> {
    state.members.values().filter(|member| member.can_own_slots())
}

/// The desired replication of a slot, as [`crate::compute_placement`] would assign it to the current members.
struct ReplicationTarget {
    replicas: usize,
    /// Number of owners that are missing, surplus or leaving, because the leader has not updated the placement yet.
    pending_owner_changes: usize,
}

impl ReplicationTarget {
    /// Computes the target for a cluster with `active` members. Full disks do not lower it: one replica is not enough
    /// just because there is no space for a second.
    fn new(state: &ClusterState, active: usize, owners: &[NodeId]) -> Self {
        let factor = usize::from(state.settings.replication_factor);
        let is_leaving = |node: &&NodeId| {
            let member = state.member(**node);
            member.is_none_or(|member| !member.can_own_slots())
        };
        let leaving = owners.iter().filter(is_leaving).count();
        let replicas = factor.min(active + leaving);
        let may_stay = factor.saturating_sub(active);
        Self {
            replicas,
            pending_owner_changes: owners.len().abs_diff(replicas).max(leaving.saturating_sub(may_stay)),
        }
    }
}

/// Returns the number of slots that are about to be assigned to members that can own slots but have none yet. If there
/// are few slots per member, some may stay without any.
fn pending_slot_assignments(state: &ClusterState, owning: &BTreeSet<&NodeId>) -> usize {
    let members = active_members(state).count();
    let replicas = usize::from(state.settings.replication_factor).min(members);
    let share = usize::from(state.settings.slots) * replicas / members.max(1);
    let waiting = active_members(state).filter(|member| !member.full && !owning.contains(&member.id));
    if share >= MIN_SLOTS_PER_NODE {
        waiting.count() * share
    } else {
        0
    }
}

/// If nodes have at least this many slots on average, every node gets some.
const MIN_SLOTS_PER_NODE: usize = 4;
