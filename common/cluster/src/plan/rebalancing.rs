//! Rebalancing: decides from the state which transfers to start next. Eventually all stored spans end up on the current
//! owners of their slot, except those that `history` leaves in place.

use super::history::zone_count;
use super::space::{ShareChange, SpaceForecast, SpaceShortfall};
use crate::{
    ClusterMember, ClusterState, HeartbeatReports, MemberState, NodeId, PlacementEntry, Slot, SlotSet, TransferSpec,
    estimate_slot_bytes, is_short_of_space, pending_replica_changes,
};
use common_model::ids::Epoch;
use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A node receives repairs from this many sources at once.
const REPAIR_SOURCES: usize = 4;

/// The size of a transfer from or to a nearly full node. Space is freed only when a transfer ends. Otherwise larger
/// transfers are better: the source reads each block once, and the target's blocks cover short periods.
const SMALL_TRANSFER_SLOTS: usize = 64;

/// Limits on concurrent rebalancing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RebalanceLimits {
    /// Maximum number of transfers that one node sends, and that it receives, at a time. Repairs are counted
    /// separately, and a node receives several times as many.
    pub per_node: usize,
    /// Maximum number of slots per transfer.
    pub slots: usize,
}

/// A replica that a node drops without a replacement being created.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaRelease {
    pub slots: SlotSet,
    pub epochs: (Epoch, Epoch),
    pub node: NodeId,
}

/// The next rebalancing steps. [`crate::replication_status`] reports the total amount of remaining work.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RebalancePlan {
    pub begin: Vec<TransferSpec>,
    pub release: Vec<ReplicaRelease>,
    /// Number of replicas, per slot and epoch range, that are misplaced but cannot be moved or dropped yet: their
    /// epochs are not sealed, no usable node has them, an owner is not usable or lacks space, or queries still read
    /// them.
    pub waiting: usize,
    /// The owners that receive no stored spans, because their share would not fit.
    pub shortfalls: BTreeMap<NodeId, SpaceShortfall>,
}

/// The order in which transfers start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TransferPriority {
    /// Too few usable nodes have the spans.
    Repair,
    /// The node that gives them up is short of space.
    FreeSpace,
    /// Downsampling, tiering or whole-trace queries need all epochs of the slot on one node.
    Consolidate,
    Balance,
}

/// Slots with the same key can share a transfer. Keys sort in the order in which transfers start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TransferGroupKey {
    priority: TransferPriority,
    donor_fill: Reverse<u64>,
    /// Slots that the target has in part go first, because they inflate the estimated size of a slot.
    is_new_to_target: bool,
    /// The newest spans go first. The oldest may expire meanwhile.
    epochs: Reverse<(Epoch, Epoch)>,
    from: NodeId,
    to: NodeId,
    replaces: Option<NodeId>,
}

/// Plans transfers between nodes that are `usable`: in sync and believed to be alive. `reports` has their disk usage.
pub fn plan_rebalancing(
    state: &ClusterState,
    limits: RebalanceLimits,
    reports: &HeartbeatReports,
    usable: impl Fn(NodeId) -> bool,
) -> RebalancePlan {
    let planner = TransferPlanner {
        state,
        reports,
        usable: state
            .members
            .keys()
            .copied()
            .filter(|node| usable(*node) && state.in_sync(*node))
            .collect(),
        fill_permille: OnceCell::new(),
        forecast: OnceCell::new(),
        slot_counts: OnceCell::new(),
    };
    let mut plan = RebalancePlan::default();
    let mut groups: BTreeMap<TransferGroupKey, SlotSet> = BTreeMap::new();
    let mut releases: BTreeMap<((Epoch, Epoch), NodeId), SlotSet> = BTreeMap::new();
    for slot in (0..state.settings.slots).map(Slot) {
        let owners = state.placement.owners(slot);
        for (epochs, entry) in state.placement.epoch_ranges(slot) {
            let misplaced = pending_replica_changes(state, reports, slot, entry);
            if misplaced == 0 || entry.replicas.is_empty() || is_running(state, slot, epochs) {
                continue;
            }
            if epochs.1 > state.sealed {
                plan.waiting += misplaced;
            } else if owners.iter().all(|owner| entry.replicas.contains(owner)) {
                for node in entry.replicas.iter().copied().filter(|node| !owners.contains(node)) {
                    if planner.may_release(slot, node) {
                        releases.entry((epochs, node)).or_default().insert(slot);
                    } else {
                        plan.waiting += 1;
                    }
                }
            } else if let Some(group) = planner.next_transfer(slot, epochs, entry) {
                groups.entry(group).or_default().insert(slot);
            } else {
                plan.shortfalls.extend(planner.shortfalls(slot, entry));
                plan.waiting += misplaced;
            }
        }
    }
    let release = |((epochs, node), slots)| ReplicaRelease { slots, epochs, node };
    plan.release = releases.into_iter().map(release).collect();
    if !state.transfers.paused {
        plan.begin = planner.within_limits(limits, groups);
    }
    plan
}

/// Returns the replicas that may send a transfer. A node with corrupt data is the last resort: transfers from it fail
/// until it is repaired, and its repair may need the disk space that only they can free.
pub fn transfer_sources(
    replicas: &[NodeId],
    reports: &HeartbeatReports,
    is_usable: impl Fn(NodeId) -> bool,
) -> Vec<NodeId> {
    let usable = replicas.iter().copied().filter(|node| is_usable(*node));
    let (corrupt, intact): (Vec<_>, Vec<_>) =
        usable.partition(|node| reports.get(node).is_some_and(|report| report.corrupt_items > 0));
    if intact.is_empty() { corrupt } else { intact }
}

fn is_running(state: &ClusterState, slot: Slot, epochs: (Epoch, Epoch)) -> bool {
    let mut running = state.transfers.running.values();
    running.any(|transfer| transfer.spec.epochs == epochs && transfer.spec.slots.contains(slot))
}

/// Chooses the nodes of transfers.
struct TransferPlanner<'a> {
    state: &'a ClusterState,
    reports: &'a HeartbeatReports,
    usable: BTreeSet<NodeId>,
    /// This and the following fields are computed on demand, because the leader plans several times per second and
    /// usually has nothing to move.
    fill_permille: OnceCell<BTreeMap<NodeId, u64>>,
    forecast: OnceCell<SpaceForecast<'a>>,
    slot_counts: OnceCell<BTreeMap<NodeId, usize>>,
}

impl TransferPlanner<'_> {
    /// True if queries read the slot from this node. It then keeps its replica until the readers have switched, because
    /// its rollups cover the slot. A node that needs the space does not wait for that.
    fn awaits_reader_switch(&self, slot: Slot, node: NodeId) -> bool {
        let can_wait =
            |member: &ClusterMember| member.state != MemberState::Down && !member.full && !member.disk_pressure;
        self.state.reader(slot) == Some(node) && self.state.member(node).is_some_and(can_wait)
    }

    /// True if the entry would be in fewer zones than it is now and will be in the end.
    fn loses_zone(&self, slot: Slot, entry: &PlacementEntry, replaces: Option<NodeId>, to: NodeId) -> bool {
        let remaining = entry.replicas.iter().copied().filter(|node| Some(*node) != replaces);
        let next: Vec<NodeId> = remaining.chain([to]).collect();
        let zones = |nodes: &[NodeId]| zone_count(self.state, nodes);
        zones(&next) < zones(&entry.replicas).min(zones(self.state.placement.owners(slot)))
    }

    /// While an owner is down, stale or has corrupt data, a surplus replica may be the one that is needed.
    fn may_release(&self, slot: Slot, node: NodeId) -> bool {
        let owners = self.state.placement.owners(slot);
        let is_corrupt = |owner| self.reports.get(owner).is_some_and(|report| report.corrupt_items > 0);
        owners
            .iter()
            .all(|owner| self.usable.contains(owner) && !is_corrupt(owner))
            && !self.awaits_reader_switch(slot, node)
    }

    /// True if an entry lacks a replica, or has one that cannot be read on a former owner.
    fn is_at_risk(&self, slot: Slot, replicas: &[NodeId]) -> bool {
        let owners = self.state.placement.owners(slot);
        let sound = replicas
            .iter()
            .filter(|node| owners.contains(node) || self.usable.contains(node));
        sound.count() < owners.len()
    }

    /// Returns the transfer that copies an entry to one more owner, if any is possible now.
    fn next_transfer(&self, slot: Slot, epochs: (Epoch, Epoch), entry: &PlacementEntry) -> Option<TransferGroupKey> {
        let donor = self.choose_donor(slot, entry);
        let to = self.choose_target(slot, entry, donor)?;
        // The donor sends the data. If it cannot, the slots are spread over the usable replicas.
        let sources = transfer_sources(&entry.replicas, self.reports, |node| self.usable.contains(&node));
        let spread = || sources.get(usize::from(slot.0) % sources.len().max(1)).copied();
        let from = donor.filter(|node| sources.contains(node)).or_else(spread)?;
        let priority = if self.is_at_risk(slot, &entry.replicas) {
            TransferPriority::Repair
        } else if donor.is_some_and(|node| is_short_of_space(self.state, self.reports, node)) {
            TransferPriority::FreeSpace
        } else if self.state.blocks_lifecycle(slot) {
            TransferPriority::Consolidate
        } else {
            TransferPriority::Balance
        };
        let replaces = donor.filter(|node| !self.awaits_reader_switch(slot, *node));
        // The owner in the donor's zone is unavailable, and only an urgent transfer cannot wait for it.
        if priority > TransferPriority::FreeSpace && self.loses_zone(slot, entry, replaces, to) {
            return None;
        }
        let fill = self
            .fill_permille
            .get_or_init(|| fill_permille(self.state, self.reports));
        let mut ended = self.state.placement.history(slot).iter().rev().skip(1);
        Some(TransferGroupKey {
            priority,
            donor_fill: Reverse(donor.and_then(|node| fill.get(&node).copied()).unwrap_or(0)),
            is_new_to_target: !ended.any(|other| other.replicas.contains(&to)),
            epochs: Reverse(epochs),
            from,
            to,
            replaces,
        })
    }

    /// Returns the former owner that gives up its replica next, or `None` if the entry has too few replicas. A replica
    /// that cannot be read goes first, and the reader goes last.
    fn choose_donor(&self, slot: Slot, entry: &PlacementEntry) -> Option<NodeId> {
        let owners = self.state.placement.owners(slot);
        if entry.replicas.len() < owners.len() {
            return None;
        }
        let surplus = entry.replicas.iter().copied().filter(|node| !owners.contains(node));
        surplus.min_by_key(|node| {
            let stays = self.state.member(*node).is_some_and(ClusterMember::can_own_slots);
            (
                self.usable.contains(node),
                self.awaits_reader_switch(slot, *node),
                stays,
            )
        })
    }

    /// Returns an owner that lacks the entry and can store it. It prefers a zone without a remaining replica, so that
    /// the entry survives a zone outage between two transfers.
    fn choose_target(&self, slot: Slot, entry: &PlacementEntry, donor: Option<NodeId>) -> Option<NodeId> {
        let member = |node: &NodeId| self.state.member(*node);
        let replicas_in_zone = |target: &&ClusterMember| {
            let remaining = entry.replicas.iter().filter(|node| Some(**node) != donor);
            remaining
                .filter_map(member)
                .filter(|other| other.zone == target.zone)
                .count()
        };
        let owners = self.state.placement.owners(slot).iter().filter_map(member);
        owners
            .filter(|owner| !entry.replicas.contains(&owner.id) && self.usable.contains(&owner.id) && !owner.full)
            .filter(|owner| self.shortfall(owner.id, entry, donor).is_none())
            .min_by_key(replicas_in_zone)
            .map(|target| target.id)
    }

    /// Returns the owners that lack both the entry and the space for it.
    fn shortfalls(&self, slot: Slot, entry: &PlacementEntry) -> Vec<(NodeId, SpaceShortfall)> {
        let donor = self.choose_donor(slot, entry);
        let owners = self.state.placement.owners(slot).iter().copied();
        owners
            .filter(|owner| !entry.replicas.contains(owner))
            .filter_map(|owner| Some((owner, self.shortfall(owner, entry, donor)?)))
            .collect()
    }

    /// Applies the rule for disk space to a transfer of `entry` that replaces `donor` with `target`.
    fn shortfall(&self, target: NodeId, entry: &PlacementEntry, donor: Option<NodeId>) -> Option<SpaceShortfall> {
        let change = match donor.and_then(|node| self.state.member(node)) {
            Some(donor) if !donor.is_active() => ShareChange::Grows,
            // Doing nothing would already cost partitions or writes, so any relief is better.
            Some(donor) if donor.disk_pressure || is_short_of_space(self.state, self.reports, donor.id) => return None,
            Some(_) => ShareChange::Fills,
            None if entry.lost > 0 => ShareChange::Fills,
            None => ShareChange::Grows,
        };
        let slot_counts = self.slot_counts.get_or_init(|| {
            let count = |node: &NodeId| (*node, self.state.placement.owned_slots(*node).len());
            self.state.members.keys().map(count).collect()
        });
        let forecast = self
            .forecast
            .get_or_init(|| SpaceForecast::new(self.state, self.reports));
        forecast.shortfall(target, *slot_counts.get(&target)?, change)
    }

    /// True if a transfer to this node may wait indefinitely, because the node is stale or close to its disk limit.
    fn may_stall(&self, target: NodeId) -> bool {
        !self.usable.contains(&target) || self.is_nearly_full(target)
    }

    fn is_nearly_full(&self, node: NodeId) -> bool {
        let capacity = self.reports.get(&node).and_then(|report| report.capacity);
        is_short_of_space(self.state, self.reports, node)
            || capacity.is_some_and(|capacity| capacity.data_bytes > capacity.limit_bytes / 5 * 4)
    }

    fn max_slots(&self, group: &TransferGroupKey, limits: RebalanceLimits) -> usize {
        let frees_space = group.priority != TransferPriority::Repair && self.is_nearly_full(group.from);
        if frees_space || self.is_nearly_full(group.to) {
            limits.slots.clamp(1, SMALL_TRANSFER_SLOTS)
        } else {
            limits.slots.max(1)
        }
    }

    /// Splits the groups into transfers until their nodes reach the limits. Repairs are counted separately, so that
    /// they never wait for another transfer, which may take hours. So are the transfers that may stall: two full nodes
    /// that wait for each other's space could otherwise send nothing to a new node.
    fn within_limits(&self, limits: RebalanceLimits, groups: BTreeMap<TransferGroupKey, SlotSet>) -> Vec<TransferSpec> {
        let mut sending: BTreeMap<(NodeId, bool, bool), usize> = BTreeMap::new();
        let mut receiving: BTreeMap<(NodeId, bool), usize> = BTreeMap::new();
        for transfer in self.state.transfers.running.values() {
            let spec = &transfer.spec;
            let is_at_risk = |slot| self.is_at_risk(slot, self.state.placement.replicas(slot, spec.epochs.0));
            let is_repair = spec.slots.iter().any(is_at_risk);
            *sending
                .entry((spec.from, is_repair, self.may_stall(spec.to)))
                .or_default() += 1;
            *receiving.entry((spec.to, is_repair)).or_default() += 1;
        }
        let mut begin = Vec::new();
        for (group, slots) in groups {
            let is_repair = group.priority == TransferPriority::Repair;
            let sources = if is_repair { REPAIR_SOURCES } else { 1 };
            let sends = sending
                .entry((group.from, is_repair, self.may_stall(group.to)))
                .or_default();
            let receives = receiving.entry((group.to, is_repair)).or_default();
            let slots: Vec<Slot> = slots.iter().collect();
            for chunk in slots.chunks(self.max_slots(&group, limits)) {
                if *sends >= limits.per_node || *receives >= limits.per_node.saturating_mul(sources) {
                    break;
                }
                *sends += 1;
                *receives += 1;
                begin.push(TransferSpec {
                    slots: chunk.iter().copied().collect(),
                    epochs: group.epochs.0,
                    from: group.from,
                    to: group.to,
                    replaces: group.replaces,
                });
            }
        }
        begin
    }
}

/// Returns how much of its space each node needs for the slots that it holds, in thousandths. Its reported size would
/// include the slots that it has just given away, so one node would be relieved completely while the others wait.
fn fill_permille(state: &ClusterState, reports: &HeartbeatReports) -> BTreeMap<NodeId, u64> {
    let slot_bytes = estimate_slot_bytes(state, reports).unwrap_or(0);
    let mut held_slots: BTreeMap<NodeId, u64> = BTreeMap::new();
    let oldest_entries = state.placement.slots.iter().filter_map(|history| history.first());
    for node in oldest_entries.flat_map(|entry| &entry.replicas) {
        *held_slots.entry(*node).or_default() += 1;
    }
    let fill = |(node, slots): (NodeId, u64)| {
        let capacity = reports.get(&node)?.capacity?;
        Some((
            node,
            slot_bytes.saturating_mul(slots * 1_000) / capacity.limit_bytes.max(1),
        ))
    };
    held_slots.into_iter().filter_map(fill).collect()
}
