//! Who is asked for what: pure. Of each slot and each stretch of its history one replica is chosen, so that every span
//! is read once.

use super::reader_choice::{self, ReadUnit};
use crate::cluster::{ClusterState, Extent, ExtentRange, NodeId, Placement, PlacementEntry, Slot, SlotSet};
use crate::ids::Epoch;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// A plan of reading.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReadPlan {
    /// Disjoint extents, one for each node that is asked; together with `missing` all of what was asked that holds data
    pub nodes: BTreeMap<NodeId, Extent>,
    /// What no usable node holds
    pub missing: Extent,
}

impl ReadPlan {
    /// The same for some of the slots: each is read from the same nodes.
    #[must_use]
    pub fn within(&self, slots: &SlotSet) -> Self {
        let nodes = self.nodes.iter().map(|(id, extent)| (*id, extent.within(slots)));
        Self {
            nodes: nodes.filter(|(_, extent)| !extent.is_empty()).collect(),
            missing: self.missing.within(slots),
        }
    }
}

impl Extent {
    /// All epochs of some slots.
    pub fn of(slots: u16, which: SlotSet) -> Self {
        let epochs = (Epoch(0), Epoch(u32::MAX));
        let ranges = vec![ExtentRange { epochs, slots: which }];
        Self { slots, ranges }
    }

    /// All epochs of all slots.
    pub fn all(slots: u16) -> Self {
        Self::of(slots, SlotSet::all(slots))
    }

    /// Whether it is all epochs of some slots: then these.
    pub fn whole_slots(&self) -> Option<&SlotSet> {
        match self.ranges.as_slice() {
            [range] if range.epochs == (Epoch(0), Epoch(u32::MAX)) => Some(&range.slots),
            _ => None,
        }
    }

    /// The same epochs of only these slots.
    #[must_use]
    pub fn within(&self, slots: &SlotSet) -> Self {
        let ranges = self.ranges.iter().map(|range| ExtentRange {
            epochs: range.epochs,
            slots: range.slots.intersection(slots),
        });
        Self {
            slots: self.slots,
            ranges: ranges.filter(|range| !range.slots.is_empty()).collect(),
        }
    }

    /// The same without any epoch of the slots that `other` has something of.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        self.within(&self.slot_set().without(&other.slot_set()))
    }

    pub fn is_empty(&self) -> bool {
        self.ranges.iter().all(|range| range.slots.is_empty())
    }

    /// The slots of which an epoch is in it.
    pub fn slots_at(&self, epoch: Epoch) -> SlotSet {
        let (ranges, epoch) = (self.ranges.iter(), epoch.placed());
        let held = ranges.filter(|range| range.epochs.0 <= epoch && epoch <= range.epochs.1);
        held.fold(SlotSet::new(), |mut all, range| {
            all.extend(&range.slots);
            all
        })
    }

    /// The slots of which some epochs are in it.
    pub fn slot_set(&self) -> SlotSet {
        self.ranges.iter().fold(SlotSet::new(), |mut all, range| {
            all.extend(&range.slots);
            all
        })
    }
}

/// Chooses for each slot and epoch in `asked` one node that holds it and is `usable` (in sync and believed alive), such
/// that the nodes have about as much to read. Also for what a node that failed was asked for: then `asked` is its extent.
///
/// Epochs before a slot's history hold nothing, and are in no extent.
pub fn plan_reads(state: &ClusterState, asked: &Extent, usable: impl Fn(NodeId) -> bool) -> ReadPlan {
    plan_runs(&runs(state, asked), asked, usable)
}

/// As [`plan_reads`], but each slot is read from one node, which holds all that is asked of it: for what can be said of whole traces
/// only. Slots that no usable node holds all of are missing.
pub fn plan_whole_reads(state: &ClusterState, asked: &Extent, usable: impl Fn(NodeId) -> bool) -> ReadPlan {
    let runs: Vec<Run<'_>> = runs(state, asked).into_iter().map(Run::joined).collect();
    plan_runs(&runs, asked, usable)
}

fn plan_runs(runs: &[Run<'_>], asked: &Extent, usable: impl Fn(NodeId) -> bool) -> ReadPlan {
    let parts = runs.iter().flat_map(|run| run.parts(&usable));
    let mut readers = reader_choice::choose(&parts.collect::<Vec<_>>()).into_iter();
    let mut nodes: BTreeMap<NodeId, Ranges> = BTreeMap::new();
    let mut missing = Ranges::default();
    for run in runs {
        let readers: Vec<Option<NodeId>> = readers.by_ref().take(run.stretches.len()).collect();
        for slot in &run.slots {
            for ((epochs, _), reader) in run.stretches.iter().zip(&readers) {
                let ranges = match reader {
                    Some(node) => nodes.entry(*node).or_default(),
                    None => &mut missing,
                };
                ranges.add(*slot, *epochs);
            }
        }
    }
    let slots = asked.slots;
    ReadPlan {
        nodes: nodes
            .into_iter()
            .map(|(id, ranges)| (id, ranges.into_extent(slots)))
            .collect(),
        missing: missing.into_extent(slots),
    }
}

/// Slots that are read alike.
struct Run<'s> {
    slots: Vec<Slot>,
    /// Their history as far as it was asked for
    stretches: Vec<(Epochs, Cow<'s, [NodeId]>)>,
}

impl Run<'_> {
    /// The same as one stretch, on the nodes that hold all of it.
    fn joined(mut self) -> Self {
        if let ([(first, replicas), rest @ ..], Some((last, _))) = (self.stretches.as_slice(), self.stretches.last()) {
            let holds_rest = |id: &&NodeId| rest.iter().all(|(_, replicas)| replicas.contains(id));
            let holders = replicas.iter().filter(holds_rest).copied().collect();
            self.stretches = vec![((first.0, last.1), Cow::Owned(holders))];
        }
        self
    }

    /// Each stretch, with the nodes that can be asked for it.
    fn parts(&self, usable: &impl Fn(NodeId) -> bool) -> Vec<ReadUnit> {
        let part = |(_, replicas): &(Epochs, Cow<'_, [NodeId]>)| ReadUnit {
            slots: self.slots.len(),
            holders: replicas.iter().copied().filter(|id| usable(*id)).collect(),
        };
        self.stretches.iter().map(part).collect()
    }
}

/// What was asked for, in runs of slots that follow each other and have always been on the same nodes.
fn runs<'s>(state: &'s ClusterState, asked: &Extent) -> Vec<Run<'s>> {
    let (most, placement) = (run_of(asked.slots, state.members.len()), &state.placement);
    let mut runs: Vec<Run<'s>> = Vec::new();
    for range in &asked.ranges {
        let mut first = None;
        for slot in range.slots.iter() {
            let goes_on = first.is_some_and(|first: Slot| {
                first.0 / most == slot.0 / most && is_same(placement.history(first), placement.history(slot))
            });
            match runs.last_mut().filter(|_| goes_on) {
                Some(run) => run.slots.push(slot),
                None => {
                    first = Some(slot);
                    let stretches = stretches(placement, slot, range.epochs);
                    let stretches = stretches.map(|(epochs, replicas)| (epochs, replicas.into())).collect();
                    let slots = vec![slot];
                    runs.push(Run { slots, stretches });
                }
            }
        }
    }
    runs
}

/// How many slots that follow each other are read from the same node. The parts of the nodes differ by about that much,
/// so that there are to be several such runs for each node.
pub(super) fn run_of(slots: u16, nodes: usize) -> u16 {
    let run = usize::from(slots) / (RUNS_PER_NODE * nodes.max(1));
    run.checked_ilog2().map_or(1, |bits| 1 << bits)
}

/// A node's part may be larger than another's by one of so many.
const RUNS_PER_NODE: usize = 16;

/// Whether two slots have always been on the same nodes.
fn is_same(history: &[PlacementEntry], other: &[PlacementEntry]) -> bool {
    history.len() == other.len()
        && history
            .iter()
            .zip(other)
            .all(|(a, b)| a.from == b.from && a.replicas == b.replicas)
}

impl ClusterState {
    /// All nodes that hold some of the extent by this state.
    pub fn holders(&self, extent: &Extent) -> BTreeSet<NodeId> {
        let runs = runs(self, extent);
        let stretches = runs.iter().flat_map(|run| &run.stretches);
        stretches.flat_map(|(_, replicas)| replicas.iter().copied()).collect()
    }

    /// Whether the node holds all of the extent by this state. Where it does not, whoever made the extent knows an older
    /// state, or a newer one: an answer could be short.
    pub fn holds(&self, node: NodeId, extent: &Extent) -> bool {
        let mut slots = extent
            .ranges
            .iter()
            .flat_map(|range| range.slots.iter().map(|slot| (slot, range.epochs)));
        slots.all(|(slot, epochs)| {
            let mut stretches = stretches(&self.placement, slot, epochs);
            stretches.all(|(_, replicas)| replicas.contains(&node))
        })
    }
}

/// First and last epoch, both included.
type Epochs = (Epoch, Epoch);

/// The replicas of a slot between two epochs, oldest first.
fn stretches(placement: &Placement, slot: Slot, (first, last): Epochs) -> impl Iterator<Item = (Epochs, &[NodeId])> {
    placement.stretches(slot).filter_map(move |((from, end), entry)| {
        let epochs = (from.max(first), end.min(last));
        (epochs.0 <= epochs.1).then_some((epochs, entry.replicas.as_slice()))
    })
}

/// Slots by range of epochs, while they are gathered.
#[derive(Default)]
struct Ranges {
    by_epochs: BTreeMap<Epochs, SlotSet>,
    /// The slot and the range that came last
    last: Option<(Slot, Epochs)>,
}

impl Ranges {
    /// Adds epochs of a slot: of one slot in order, without another slot in between.
    fn add(&mut self, slot: Slot, mut epochs: Epochs) {
        if let Some((_, before)) = self
            .last
            .filter(|(s, before)| *s == slot && before.1.0.checked_add(1) == Some(epochs.0.0))
        {
            if let Some(slots) = self.by_epochs.get_mut(&before) {
                slots.remove(slot);
            }
            epochs.0 = before.0;
        }
        self.by_epochs.entry(epochs).or_default().insert(slot);
        self.last = Some((slot, epochs));
    }

    fn into_extent(self, slots: u16) -> Extent {
        let filled = self.by_epochs.into_iter().filter(|(_, slots)| !slots.is_empty());
        let ranges = filled.map(|(epochs, slots)| ExtentRange { epochs, slots }).collect();
        Extent { slots, ranges }
    }
}
