//! The working state of the placement algorithm, which assigns owners to all slots.

use super::zones::ZoneSpread;
use crate::{ClusterMember, ClusterSettings, NodeId, NodeRing, Slot, SlotOwners};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum load of a node as a multiple of its share. Only exceeded if there is no alternative.
const MAX_LOAD_FACTOR: f64 = 1.05;
/// Minimum load of a node as a multiple of its share.
const MIN_LOAD_FACTOR: f64 = 0.95;

/// An index into the list of candidate nodes.
type CandidateIndex = usize;

/// A node that may own slots.
struct CandidateNode {
    id: NodeId,
    zone: usize,
    /// True if the node can be assigned slots that it does not have yet.
    accepts_slots: bool,
    /// Number of assigned slots, followed by its lower and upper target.
    load: usize,
    min_load: usize,
    max_load: usize,
}

/// Builds a placement step by step, starting from the previous one.
pub(super) struct PlacementBuilder {
    nodes: Vec<CandidateNode>,
    spread: ZoneSpread,
    /// Target number of owners per slot.
    owners_per_slot: usize,
    /// The owners of each slot.
    slots: Vec<Vec<CandidateIndex>>,
    /// For each slot, all nodes in order of preference.
    candidate_orders: Vec<Vec<CandidateIndex>>,
}

impl PlacementBuilder {
    /// Creates a builder with no slots assigned.
    pub(super) fn new(mut members: Vec<&ClusterMember>, settings: &ClusterSettings) -> Self {
        members.sort_by_key(|member| member.id);
        let names: BTreeSet<&str> = members.iter().map(|member| member.zone.as_str()).collect();
        let zone = |member: &ClusterMember| names.iter().position(|name| *name == member.zone).unwrap_or_default();
        let mut sizes = vec![0; names.len()];
        members.iter().for_each(|member| sizes[zone(member)] += 1);

        let owners_per_slot = usize::from(settings.replication_factor).min(members.len());
        let spread = ZoneSpread::new(sizes, owners_per_slot);
        let shares = spread.shares();
        let node = |member: &&ClusterMember| {
            let share = shares[zone(member)] * f64::from(settings.slots);
            CandidateNode {
                id: member.id,
                zone: zone(member),
                accepts_slots: !member.full,
                load: 0,
                // Bisection leaves a rounding error in the last digits, which must not add or remove a slot.
                min_load: (MIN_LOAD_FACTOR * share + 1e-6).floor() as usize,
                max_load: (MAX_LOAD_FACTOR * share - 1e-6).ceil() as usize,
            }
        };
        let nodes: Vec<CandidateNode> = members.iter().map(node).collect();
        Self {
            candidate_orders: candidate_orders(&nodes, settings.slots),
            slots: vec![Vec::new(); usize::from(settings.slots)],
            nodes,
            spread,
            owners_per_slot,
        }
    }

    /// Keeps the previous owners where they are still allowed.
    pub(super) fn keep_previous(&mut self, previous: &SlotOwners) {
        let indexes: BTreeMap<NodeId, CandidateIndex> = self
            .nodes
            .iter()
            .enumerate()
            .map(|(index, node)| (node.id, index))
            .collect();
        for (slot, replicas) in previous.iter().enumerate().take(self.slots.len()) {
            for index in replicas.iter().filter_map(|id| indexes.get(id)) {
                if self.slots[slot].len() < self.owners_per_slot && self.can_add(slot, *index) {
                    self.assign(slot, *index);
                }
            }
        }
    }

    /// Removes slots from overloaded nodes, starting with those for which the node ranks lowest.
    pub(super) fn shed_overload(&mut self) {
        for index in 0..self.nodes.len() {
            if self.nodes[index].load <= self.nodes[index].max_load {
                continue;
            }
            let mut held = self.slots_by_rank(index, |owners| owners.contains(&index));
            while let Some(slot) = held
                .pop()
                .filter(|_| self.nodes[index].load > self.nodes[index].max_load)
            {
                self.unassign(slot, index);
            }
        }
    }

    /// Assigns the missing owners of each slot.
    pub(super) fn fill_missing_owners(&mut self) {
        for slot in 0..self.slots.len() {
            while self.slots[slot].len() < self.owners_per_slot {
                let found = self
                    .first_below(slot, |node| node.min_load)
                    .or_else(|| self.first_below(slot, |node| node.max_load))
                    .or_else(|| self.free_capacity(slot))
                    .or_else(|| self.least_loaded(slot, true))
                    .or_else(|| self.least_loaded(slot, false));
                match found {
                    Some(index) => self.assign(slot, index),
                    None => break,
                }
            }
        }
    }

    /// Moves slots from the most loaded nodes to underloaded ones.
    pub(super) fn top_up_underloaded(&mut self) {
        for index in 0..self.nodes.len() {
            if !self.nodes[index].accepts_slots || self.nodes[index].load >= self.nodes[index].min_load {
                continue;
            }
            for slot in self.slots_by_rank(index, |owners| !owners.contains(&index)) {
                if self.nodes[index].load >= self.nodes[index].min_load {
                    break;
                }
                if let Some(from) = self.best_donor(slot, index) {
                    self.replace(slot, from, index);
                }
            }
        }
    }

    pub(super) fn into_owners(self) -> SlotOwners {
        let id = |index: &CandidateIndex| self.nodes[*index].id;
        self.slots
            .iter()
            .map(|owners| owners.iter().map(id).collect())
            .collect()
    }

    /// Returns the slots whose owners match `filter`, starting with those for which the node ranks highest.
    fn slots_by_rank(&self, index: CandidateIndex, filter: impl Fn(&[CandidateIndex]) -> bool) -> Vec<usize> {
        let mut slots: Vec<usize> = (0..self.slots.len())
            .filter(|slot| filter(&self.slots[*slot]))
            .collect();
        slots.sort_by_cached_key(|slot| self.candidate_orders[*slot].iter().position(|other| *other == index));
        slots
    }

    /// True if the node may be added as an owner of the slot.
    fn can_add(&self, slot: usize, index: CandidateIndex) -> bool {
        let owners = &self.slots[slot];
        let zones = owners.iter().map(|owner| self.nodes[*owner].zone);
        !owners.contains(&index) && self.spread.allows(zones, self.nodes[index].zone)
    }

    /// True if `to` may replace `from` as an owner of the slot.
    fn can_replace(&self, slot: usize, from: CandidateIndex, to: CandidateIndex) -> bool {
        let owners = &self.slots[slot];
        let others = owners.iter().filter(|owner| **owner != from);
        let zones = others.map(|owner| self.nodes[*owner].zone);
        !owners.contains(&to) && self.spread.allows(zones, self.nodes[to].zone)
    }

    /// Returns the first eligible candidate whose load is below the given threshold.
    fn first_below(&self, slot: usize, threshold: impl Fn(&CandidateNode) -> usize) -> Option<CandidateIndex> {
        let mut order = self.candidate_orders[slot].iter().copied();
        order.find(|index| {
            let node = &self.nodes[*index];
            node.accepts_slots && node.load < threshold(node) && self.can_add(slot, *index)
        })
    }

    /// Called when all eligible nodes are at their maximum load. Frees capacity on one of them by moving another of its
    /// slots elsewhere.
    fn free_capacity(&mut self, slot: usize) -> Option<CandidateIndex> {
        let order = self.candidate_orders[slot].clone();
        for index in order {
            if !self.nodes[index].accepts_slots || !self.can_add(slot, index) {
                continue;
            }
            for other in self
                .slots_by_rank(index, |owners| owners.contains(&index))
                .into_iter()
                .rev()
            {
                let mut order = self.candidate_orders[other].iter().copied();
                let to = order.find(|to| {
                    let node = &self.nodes[*to];
                    node.accepts_slots && node.load < node.max_load && self.can_replace(other, index, *to)
                });
                if let Some(to) = to {
                    self.replace(other, index, to);
                    return Some(index);
                }
            }
        }
        None
    }

    /// Fallback if no node has capacity: returns the node with the fewest slots. If `by_zone` is true, only nodes that
    /// the zone spread allows are considered.
    fn least_loaded(&self, slot: usize, by_zone: bool) -> Option<CandidateIndex> {
        let owners = &self.slots[slot];
        let order = self.candidate_orders[slot].iter().copied();
        order
            .filter(|index| self.nodes[*index].accepts_slots && !owners.contains(index))
            .filter(|index| !by_zone || self.can_add(slot, *index))
            .min_by_key(|index| self.nodes[*index].load)
    }

    /// Returns the owner that is best suited to hand the slot over to node `to`.
    fn best_donor(&self, slot: usize, to: CandidateIndex) -> Option<CandidateIndex> {
        let owners = self.slots[slot].iter().copied();
        owners
            .filter(|index| self.nodes[*index].load > self.nodes[*index].min_load && self.can_replace(slot, *index, to))
            .max_by_key(|index| self.nodes[*index].load - self.nodes[*index].min_load)
    }

    fn assign(&mut self, slot: usize, index: CandidateIndex) {
        self.slots[slot].push(index);
        self.nodes[index].load += 1;
    }

    fn unassign(&mut self, slot: usize, index: CandidateIndex) {
        self.slots[slot].retain(|owner| *owner != index);
        self.nodes[index].load -= 1;
    }

    fn replace(&mut self, slot: usize, from: CandidateIndex, to: CandidateIndex) {
        self.unassign(slot, from);
        self.assign(slot, to);
    }
}

/// Returns the ring's candidate order for each slot. Consecutive slots share an order, so that owners read contiguous
/// slot ranges, whose rows are stored together.
fn candidate_orders(nodes: &[CandidateNode], slots: u16) -> Vec<Vec<CandidateIndex>> {
    let indexes: BTreeMap<NodeId, CandidateIndex> =
        nodes.iter().enumerate().map(|(index, node)| (node.id, index)).collect();
    let ring = NodeRing::new(indexes.keys().copied());
    let run_length = (slots / CANDIDATE_RUNS).max(1);
    let order = |slot| -> Vec<CandidateIndex> {
        let candidates = ring.candidates(Slot(slot));
        candidates.filter_map(|id| indexes.get(&id).copied()).collect()
    };
    let runs = (0..slots).step_by(usize::from(run_length)).map(order);
    runs.flat_map(|order| std::iter::repeat_n(order, usize::from(run_length)))
        .collect()
}

/// Number of runs of consecutive slots that share a candidate order. Shares are still balanced per slot.
const CANDIDATE_RUNS: u16 = 64;
