//! The working state of the placement algorithm, and the steps that give every slot its owners.

use super::holders::SlotHolders;
use super::shares::target_shares;
use super::zones::ZoneSpread;
use crate::{ClusterMember, ClusterSettings, NodeId, NodeRing, Slot, SlotOwners};
use common_model::ids::Epoch;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum load of a node as a multiple of its share. Only exceeded if there is no alternative.
const MAX_LOAD_FACTOR: f64 = 1.05;
/// Minimum load of a node as a multiple of its share.
const MIN_LOAD_FACTOR: f64 = 0.95;
/// Number of runs of consecutive slots that share a candidate order, so that owners read contiguous slot ranges, whose
/// rows are stored together. Shares are still balanced per slot.
const CANDIDATE_RUNS: u16 = 64;

/// An index into the list of candidate nodes.
pub(super) type CandidateIndex = usize;

/// A node that may own slots.
pub(super) struct CandidateNode {
    pub(super) id: NodeId,
    zone: usize,
    /// True if the node can be assigned slots that it does not have yet.
    pub(super) accepts_slots: bool,
    /// True if the node owns no slot in the previous placement.
    pub(super) is_new: bool,
    pub(super) slots: BTreeSet<usize>,
    /// The ideal number of slots, followed by the bounds of the tolerance.
    share: f64,
    pub(super) min_load: usize,
    pub(super) max_load: usize,
}

impl CandidateNode {
    pub(super) fn load(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn target_load(&self) -> usize {
        self.share.round() as usize
    }

    /// Returns the load halfway through its last slot, in millionths of the share. Comparing midpoints favors neither
    /// large nor small nodes, as in the Sainte-Laguë method.
    pub(super) fn relative_load_of_last_slot(&self) -> u64 {
        self.relative_load(self.load() as f64 - 0.5)
    }

    /// Like [`Self::relative_load_of_last_slot`], with one more slot.
    pub(super) fn relative_load_of_next_slot(&self) -> u64 {
        self.relative_load(self.load() as f64 + 0.5)
    }

    fn relative_load(&self, load: f64) -> u64 {
        (load / self.share * 1e6).round() as u64
    }
}

/// Builds a placement step by step, starting from the previous one.
pub(super) struct PlacementBuilder {
    /// Sorted by id.
    pub(super) nodes: Vec<CandidateNode>,
    /// Indexed by slot.
    pub(super) previous: Vec<SlotHolders>,
    spread: ZoneSpread,
    /// Target number of owners per slot.
    owners_per_slot: usize,
    /// The owners of each slot.
    slots: Vec<Vec<CandidateIndex>>,
    /// For each run of `run_length` slots, all nodes in order of preference.
    candidate_orders: Vec<Vec<CandidateIndex>>,
    run_length: usize,
}

impl PlacementBuilder {
    /// Creates a builder with no slots assigned.
    pub(super) fn new(previous: &[SlotHolders], mut members: Vec<&ClusterMember>, settings: &ClusterSettings) -> Self {
        members.sort_by_key(|member| member.id);
        let names: BTreeSet<&str> = members.iter().map(|member| member.zone.as_str()).collect();
        let zone = |member: &ClusterMember| names.iter().position(|name| *name == member.zone).unwrap_or_default();
        let mut sizes = vec![0; names.len()];
        members.iter().for_each(|member| sizes[zone(member)] += 1);

        let mut previous = previous.to_vec();
        previous.resize_with(usize::from(settings.slots), SlotHolders::default);
        let previous_owners: BTreeSet<NodeId> = previous.iter().flat_map(|slot| &slot.owners).copied().collect();
        let shares = target_shares(members.iter().copied(), settings);
        let node = |member: &&ClusterMember| {
            let share = shares.get(&member.id).copied().unwrap_or_default();
            CandidateNode {
                id: member.id,
                zone: zone(member),
                accepts_slots: !member.full,
                is_new: !previous_owners.contains(&member.id),
                slots: BTreeSet::new(),
                share,
                // Bisection leaves a rounding error in the last digits, which must not add or remove a slot.
                min_load: ((MIN_LOAD_FACTOR * share + 1e-6).floor() as usize).max(1),
                max_load: (MAX_LOAD_FACTOR * share - 1e-6).ceil() as usize,
            }
        };
        let nodes: Vec<CandidateNode> = members.iter().map(node).collect();
        let owners_per_slot = usize::from(settings.replication_factor).min(members.len());
        let run_length = usize::from(settings.slots / CANDIDATE_RUNS).max(1);
        Self {
            candidate_orders: candidate_orders(&nodes, settings.slots, run_length),
            run_length,
            slots: vec![Vec::new(); usize::from(settings.slots)],
            nodes,
            previous,
            spread: ZoneSpread::new(sizes, owners_per_slot),
            owners_per_slot,
        }
    }

    /// Returns the epoch in which the first of the returning nodes lost its slots, or `None` if no node returns. A
    /// returning node owns no slot, but still stores spans.
    pub(super) fn start_of_absence(&self) -> Option<Epoch> {
        let left_at = |node: &CandidateNode| {
            let replaced_at = self.previous.iter().filter_map(|slot| slot.former_owners.get(&node.id));
            replaced_at.max().copied()
        };
        let new_nodes = self.nodes.iter().filter(|node| node.is_new && node.accepts_slots);
        new_nodes.filter_map(left_at).min()
    }

    /// Gives the slots back to the owners that they had before `epoch`, if those still store them. This covers all
    /// nodes, because an absence may also move slots between the others.
    pub(super) fn undo_changes_since(&mut self, epoch: Epoch) {
        // The absences of several nodes may overlap, so earlier changes are undone too unless the balance needs them.
        self.keep_holders(|holders| holders.owners_since(Epoch(0)));
        let is_balanced = |node: &CandidateNode| (node.min_load..=node.max_load).contains(&node.load());
        if !self.nodes.iter().all(is_balanced) {
            self.slots.iter_mut().for_each(Vec::clear);
            self.nodes.iter_mut().for_each(|node| node.slots.clear());
            self.keep_holders(|holders| holders.owners_since(epoch));
        }
    }

    /// Gives each slot to the first of its `preferred` holders that are still allowed.
    pub(super) fn keep_holders(&mut self, preferred: impl Fn(&SlotHolders) -> Vec<NodeId>) {
        for slot in 0..self.slots.len() {
            for id in preferred(&self.previous[slot]) {
                if let Ok(index) = self.nodes.binary_search_by_key(&id, |node| node.id)
                    && self.slots[slot].len() < self.owners_per_slot
                    && (self.nodes[index].accepts_slots || self.previous[slot].owners.contains(&id))
                    && self.can_add(slot, index)
                {
                    self.assign(slot, index);
                }
            }
        }
    }

    /// Assigns the missing owners of each slot, preferably nodes that still store some of its spans.
    pub(super) fn fill_missing_owners(&mut self) {
        for slot in 0..self.slots.len() {
            while self.slots[slot].len() < self.owners_per_slot {
                let holders = &self.previous[slot];
                let found = self
                    .first_eligible(slot, |node| {
                        holders.has_spans_on(node.id) && node.load() < node.max_load
                    })
                    .or_else(|| self.first_eligible(slot, |node| node.load() < node.min_load))
                    .or_else(|| self.first_eligible(slot, |node| node.load() < node.max_load))
                    .or_else(|| self.least_loaded(slot, true))
                    .or_else(|| self.least_loaded(slot, false));
                match found {
                    Some(index) => self.assign(slot, index),
                    None => break,
                }
            }
        }
    }

    /// Previous owners keep their order, because another order alone would start a new epoch.
    pub(super) fn into_owners(self) -> SlotOwners {
        let owners = |(slot, previous): (usize, &SlotHolders)| {
            let mut owners: Vec<NodeId> = self.owner_ids(slot).collect();
            owners.sort_by_key(|id| {
                previous
                    .owners
                    .iter()
                    .position(|owner| owner == id)
                    .unwrap_or(usize::MAX)
            });
            owners
        };
        self.previous.iter().enumerate().map(owners).collect()
    }

    pub(super) fn owner_ids(&self, slot: usize) -> impl Iterator<Item = NodeId> {
        self.slots[slot].iter().map(|index| self.nodes[*index].id)
    }

    /// Returns all nodes in order of preference for the slot.
    pub(super) fn candidate_order(&self, slot: usize) -> &[CandidateIndex] {
        &self.candidate_orders[slot / self.run_length]
    }

    /// Returns the first slot after the run that contains `slot`.
    pub(super) fn end_of_run(&self, slot: usize) -> usize {
        (slot + 1).next_multiple_of(self.run_length).min(self.slots.len())
    }

    /// True if the node may be added as an owner of the slot.
    fn can_add(&self, slot: usize, index: CandidateIndex) -> bool {
        let owners = &self.slots[slot];
        let zones = owners.iter().map(|owner| self.nodes[*owner].zone);
        !owners.contains(&index) && self.spread.allows(zones, self.nodes[index].zone)
    }

    /// True if `to` may replace `from` as an owner of the slot.
    pub(super) fn can_replace(&self, slot: usize, from: CandidateIndex, to: CandidateIndex) -> bool {
        let owners = &self.slots[slot];
        let others = owners.iter().filter(|owner| **owner != from);
        let zones = others.map(|owner| self.nodes[*owner].zone);
        !owners.contains(&to) && self.spread.allows(zones, self.nodes[to].zone)
    }

    /// Returns the first candidate that may be added to the slot and matches `filter`.
    fn first_eligible(&self, slot: usize, filter: impl Fn(&CandidateNode) -> bool) -> Option<CandidateIndex> {
        let mut order = self.candidate_order(slot).iter().copied();
        order.find(|index| {
            let node = &self.nodes[*index];
            node.accepts_slots && filter(node) && self.can_add(slot, *index)
        })
    }

    /// Fallback if no node has capacity: returns the node with the lowest load for its share. If `by_zone` is true,
    /// only nodes that the zone spread allows are considered. Otherwise a previous owner is preferred: a slot whose
    /// spread cannot be restored must not move each time the placement is computed.
    fn least_loaded(&self, slot: usize, by_zone: bool) -> Option<CandidateIndex> {
        let owners = &self.slots[slot];
        let was_owner = |index: &CandidateIndex| self.previous[slot].owners.contains(&self.nodes[*index].id);
        let order = self.candidate_order(slot).iter().copied();
        order
            .filter(|index| (self.nodes[*index].accepts_slots || was_owner(index)) && !owners.contains(index))
            .filter(|index| !by_zone || self.can_add(slot, *index))
            .min_by_key(|index| (!was_owner(index), self.nodes[*index].relative_load_of_next_slot()))
    }

    fn assign(&mut self, slot: usize, index: CandidateIndex) {
        self.slots[slot].push(index);
        self.nodes[index].slots.insert(slot);
    }

    pub(super) fn replace(&mut self, slot: usize, from: CandidateIndex, to: CandidateIndex) {
        self.slots[slot].retain(|owner| *owner != from);
        self.nodes[from].slots.remove(&slot);
        self.assign(slot, to);
    }
}

/// Returns the ring's candidate order for each run of slots.
fn candidate_orders(nodes: &[CandidateNode], slots: u16, run_length: usize) -> Vec<Vec<CandidateIndex>> {
    let indexes: BTreeMap<NodeId, CandidateIndex> =
        nodes.iter().enumerate().map(|(index, node)| (node.id, index)).collect();
    let ring = NodeRing::new(indexes.keys().copied());
    let order = |slot| -> Vec<CandidateIndex> {
        let candidates = ring.candidates(Slot(slot));
        candidates.filter_map(|id| indexes.get(&id).copied()).collect()
    };
    (0..slots).step_by(run_length).map(order).collect()
}
