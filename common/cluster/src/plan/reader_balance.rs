//! Balances the readers of the slots with few changes, because a node whose slots change rebuilds all its rollups.

use crate::NodeId;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// A node may read this much more or less than its share.
const TOLERANCE_PERCENT: usize = 10;

/// A slot is divided among its candidates in these units. Every number up to 10 divides it.
const UNITS_PER_SLOT: usize = 2_520;

/// The number of slots that a node reads, and should read.
#[derive(Clone, Copy, Default)]
struct ReadLoad {
    slots: usize,
    /// The sum of an equal part of each slot that it is a candidate for. So the shares follow the weights of the nodes,
    /// and can always be met.
    share_units: usize,
}

impl ReadLoad {
    fn min_slots(self) -> usize {
        self.share_units / UNITS_PER_SLOT
    }

    fn max_slots(self) -> usize {
        self.share_units.div_ceil(UNITS_PER_SLOT)
    }

    fn can_give(self) -> usize {
        self.slots.saturating_sub(self.min_slots())
    }

    fn can_take(self) -> usize {
        self.max_slots().saturating_sub(self.slots)
    }

    fn is_too_high(self) -> bool {
        self.slots * 100 > self.max_slots() * (100 + TOLERANCE_PERCENT)
    }

    fn is_too_low(self) -> bool {
        self.slots * 100 < self.min_slots() * (100 - TOLERANCE_PERCENT)
    }
}

/// For each reader and each other candidate, the slots that could go from one to the other, in ascending order.
type MovableSlots = BTreeMap<NodeId, BTreeMap<NodeId, Vec<usize>>>;

struct ReaderBalancer<'c> {
    candidates: &'c [Vec<NodeId>],
    readers: Vec<NodeId>,
    loads: BTreeMap<NodeId, ReadLoad>,
}

/// Returns a reader for each slot from its `candidates`, as close to `current` as the balance allows. Balancing the
/// result again does not change it.
pub(super) fn balance_readers(current: &[NodeId], candidates: &[Vec<NodeId>]) -> Vec<NodeId> {
    let mut loads: BTreeMap<NodeId, ReadLoad> = BTreeMap::new();
    for (reader, nodes) in current.iter().zip(candidates) {
        for node in nodes {
            let load = loads.entry(*node).or_default();
            load.share_units += UNITS_PER_SLOT / nodes.len();
            load.slots += usize::from(node == reader);
        }
    }
    let mut balancer = ReaderBalancer {
        candidates,
        readers: current.to_vec(),
        loads,
    };
    balancer.replace_departing();
    // Each step brings a node closer to its share, and takes none further from it.
    while balancer.improve() {}
    balancer.readers
}

impl ReaderBalancer<'_> {
    fn load(&self, node: NodeId) -> ReadLoad {
        self.loads.get(&node).copied().unwrap_or_default()
    }

    /// Replaces the readers that are not candidates. A node gets consecutive slots until it has its share.
    fn replace_departing(&mut self) {
        let mut last = None;
        for (reader, nodes) in self.readers.iter_mut().zip(self.candidates) {
            if nodes.contains(reader) {
                continue;
            }
            let can_take = |node: &NodeId| self.loads.get(node).map_or(0, |load| load.can_take());
            let same = last.filter(|node| nodes.contains(node) && can_take(node) > 0);
            last = same.or_else(|| nodes.iter().copied().max_by_key(can_take));
            if let Some(node) = last {
                *reader = node;
                self.loads.entry(node).or_default().slots += 1;
            }
        }
    }

    /// Moves slots from or to one node that is out of tolerance. Returns false if there is no such move.
    fn improve(&mut self) -> bool {
        let mut movable = MovableSlots::new();
        for (slot, (reader, nodes)) in self.readers.iter().zip(self.candidates).enumerate() {
            for node in nodes.iter().filter(|node| *node != reader) {
                movable.entry(*reader).or_default().entry(*node).or_default().push(slot);
            }
        }
        let has_low_node = self.loads.values().any(|load| load.is_too_low());
        let is_source = |load: &ReadLoad| load.is_too_high() || (has_low_node && load.can_give() > 0);
        let sources = self.loads.iter().filter(|(_, load)| is_source(load));
        let paths = sources.filter_map(|(source, _)| self.shortest_path(*source, &movable));
        let Some(path) = paths.min_by_key(|path| path.hops.len()) else {
            return false;
        };
        let wanted = self.load(path.source).can_give().min(self.load(path.target).can_take());
        let count = path.hops.iter().map(|(slots, _)| slots.len()).fold(wanted, usize::min);
        for (slots, node) in path.hops {
            for slot in slots.iter().take(count) {
                self.readers[*slot] = node;
            }
        }
        self.loads.entry(path.source).or_default().slots -= count;
        self.loads.entry(path.target).or_default().slots += count;
        true
    }

    /// Searches breadth first for a node that should take slots from `source`.
    fn shortest_path<'m>(&self, source: NodeId, movable: &'m MovableSlots) -> Option<HandoverPath<'m>> {
        let must_give = self.load(source).is_too_high();
        let mut reached_from: BTreeMap<NodeId, (NodeId, &'m [usize])> = BTreeMap::new();
        let mut queue = VecDeque::from([source]);
        let target = loop {
            let node = queue.pop_front()?;
            let load = self.load(node);
            if load.is_too_low() || (must_give && load.can_take() > 0) {
                break node;
            }
            for (next, slots) in movable.get(&node).into_iter().flatten() {
                if *next != source
                    && let Entry::Vacant(entry) = reached_from.entry(*next)
                {
                    entry.insert((node, slots.as_slice()));
                    queue.push_back(*next);
                }
            }
        };
        let mut hops = Vec::new();
        let mut node = target;
        while let Some((previous, slots)) = reached_from.get(&node) {
            hops.push((*slots, node));
            node = *previous;
        }
        Some(HandoverPath { source, target, hops })
    }
}

/// A way to shift load between two nodes, which may have no slot in common. Each node in between gives away as many
/// slots as it takes.
struct HandoverPath<'m> {
    source: NodeId,
    target: NodeId,
    /// The slots to choose from, and their new reader.
    hops: Vec<(&'m [usize], NodeId)>,
}
