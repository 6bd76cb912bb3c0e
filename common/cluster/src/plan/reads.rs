//! Read planning: decides which node is queried for which data. One replica is chosen for each slot and each epoch
//! range of its history, so that every span is read exactly once.

use super::reader_choice::{self, ReadUnit};
use crate::{ClusterState, Extent, ExtentRange, NodeId, Placement, PlacementEntry, Slot, SlotSet};
use common_model::ids::Epoch;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// An assignment of the requested data to the nodes that read it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReadPlan {
    /// Disjoint extents, one per queried node. Together with `missing`, they cover all requested data.
    pub nodes: BTreeMap<NodeId, Extent>,
    /// The data that no usable node holds.
    pub missing: Extent,
}

impl ReadPlan {
    /// Restricts the plan to `slots`. Each slot is still read from the same nodes.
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
    /// Returns the extent with all epochs of the `selected` slots, in a cluster with `slots` slots.
    pub fn for_slots(slots: u16, selected: SlotSet) -> Self {
        let epochs = (Epoch(0), Epoch(u32::MAX));
        let ranges = vec![ExtentRange {
            epochs,
            slots: selected,
        }];
        Self { slots, ranges }
    }

    /// Returns the extent with all epochs of all slots.
    pub fn all(slots: u16) -> Self {
        Self::for_slots(slots, SlotSet::all(slots))
    }

    /// Returns the slots if the extent covers all of their epochs.
    pub fn whole_slots(&self) -> Option<&SlotSet> {
        match self.ranges.as_slice() {
            [range] if range.epochs == (Epoch(0), Epoch(u32::MAX)) => Some(&range.slots),
            _ => None,
        }
    }

    /// True if the extent covers the whole history of each of its slots, so that its traces have no spans outside it.
    pub fn has_whole_traces(&self, placement: &Placement) -> bool {
        self.ranges.iter().all(|range| {
            let (first, last) = range.epochs;
            let starts_with_history = |slot| placement.history(slot).iter().all(|entry| first <= entry.from);
            last == Epoch(u32::MAX) && range.slots.iter().all(starts_with_history)
        })
    }

    /// Restricts the extent to `slots`.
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

    /// Removes every slot that occurs in `other`, with all its epochs.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        self.within(&self.slot_set().without(&other.slot_set()))
    }

    pub fn is_empty(&self) -> bool {
        self.ranges.iter().all(|range| range.slots.is_empty())
    }

    /// Returns the slots that the extent contains at `epoch`.
    pub fn slots_at(&self, epoch: Epoch) -> SlotSet {
        let ranges = self.ranges.iter();
        let epoch = epoch.placement_epoch();
        let held = ranges.filter(|range| range.epochs.0 <= epoch && epoch <= range.epochs.1);
        held.fold(SlotSet::new(), |mut all, range| {
            all.extend(&range.slots);
            all
        })
    }

    /// Returns the slots that the extent contains at any epoch.
    pub fn slot_set(&self) -> SlotSet {
        self.ranges.iter().fold(SlotSet::new(), |mut all, range| {
            all.extend(&range.slots);
            all
        })
    }
}

/// For each slot and epoch in `requested`, chooses one node that holds it and is `usable` (in sync and believed to be
/// alive). That is the slot's [reader](ClusterState::reader), or else the first replica: unlike a balanced choice,
/// neither depends on other slots, so rollups stay in use. The data of nodes that are not usable is spread evenly, and
/// so is all data while no readers are assigned. Also used to replan after a node has failed; `requested` is then that
/// node's extent.
///
/// Epochs before the start of a slot's history hold no data and appear in no extent.
pub fn plan_reads(state: &ClusterState, requested: &Extent, usable: impl Fn(NodeId) -> bool) -> ReadPlan {
    let mut runs = slot_runs(state, requested);
    for run in runs.iter_mut().filter(|run| run.reader.is_some_and(&usable)) {
        run.keep_cold_partitions_with_reader();
    }
    plan_runs(&runs, requested, usable)
}

/// Like [`plan_reads`], but each slot is read from a single node that holds all its requested epochs. Used for queries
/// that need complete traces. Slots that no usable node holds completely are missing.
pub fn plan_whole_trace_reads(state: &ClusterState, requested: &Extent, usable: impl Fn(NodeId) -> bool) -> ReadPlan {
    let runs: Vec<SlotRun<'_>> = slot_runs(state, requested)
        .into_iter()
        .map(SlotRun::into_single_range)
        .collect();
    plan_runs(&runs, requested, usable)
}

fn plan_runs(runs: &[SlotRun<'_>], requested: &Extent, usable: impl Fn(NodeId) -> bool) -> ReadPlan {
    let units = runs.iter().flat_map(|run| run.read_units(&usable));
    let mut readers = reader_choice::choose_readers(&units.collect::<Vec<_>>()).into_iter();
    let mut nodes: BTreeMap<NodeId, ExtentBuilder> = BTreeMap::new();
    let mut missing = ExtentBuilder::default();
    for run in runs {
        let readers: Vec<Option<NodeId>> = readers.by_ref().take(run.epoch_ranges.len()).collect();
        for slot in &run.slots {
            for ((epochs, _), reader) in run.epoch_ranges.iter().zip(&readers) {
                let ranges = match reader {
                    Some(node) => nodes.entry(*node).or_default(),
                    None => &mut missing,
                };
                ranges.add(*slot, *epochs);
            }
        }
    }
    let slots = requested.slots;
    ReadPlan {
        nodes: nodes
            .into_iter()
            .map(|(id, ranges)| (id, ranges.into_extent(slots)))
            .collect(),
        missing: missing.into_extent(slots),
    }
}

/// Consecutive slots that are read from the same nodes.
struct SlotRun<'s> {
    slots: Vec<Slot>,
    reader: Option<NodeId>,
    /// The requested part of their placement history.
    epoch_ranges: Vec<(Epochs, Cow<'s, [NodeId]>)>,
}

impl SlotRun<'_> {
    /// Merges all epoch ranges into one, held by the nodes that hold all of them.
    fn into_single_range(mut self) -> Self {
        if let ([(first, replicas), rest @ ..], Some((last, _))) =
            (self.epoch_ranges.as_slice(), self.epoch_ranges.last())
        {
            let holds_rest = |id: &&NodeId| rest.iter().all(|(_, replicas)| replicas.contains(id));
            let holders = replicas.iter().filter(holds_rest).copied().collect();
            self.epoch_ranges = vec![((first.0, last.1), Cow::Owned(holders))];
        }
        self
    }

    /// Cold partitions are usually read together with the newest epoch. But a reader that is no longer an owner still
    /// has their rollups, and any node can read object storage.
    fn keep_cold_partitions_with_reader(&mut self) {
        let (Some(reader), [earlier @ .., (newest, owners)]) = (self.reader, self.epoch_ranges.as_mut_slice()) else {
            return;
        };
        let is_departing = !owners.contains(&reader) && earlier.iter().any(|(_, replicas)| replicas.contains(&reader));
        if is_departing && newest.1 == COLD_EPOCHS.1 {
            newest.1 = Epoch(COLD_EPOCHS.0.0 - 1);
            self.epoch_ranges.push((COLD_EPOCHS, Cow::Owned(vec![reader])));
        }
    }

    /// Returns the one of `replicas` that is queried while all nodes are usable.
    fn assigned_among(&self, replicas: &[NodeId]) -> Option<NodeId> {
        let reader = self.reader?;
        replicas.iter().find(|id| **id == reader).or(replicas.first()).copied()
    }

    /// Returns one unit per epoch range, with the usable nodes that hold it.
    fn read_units(&self, usable: &impl Fn(NodeId) -> bool) -> Vec<ReadUnit> {
        let unit = |(_, replicas): &(Epochs, Cow<'_, [NodeId]>)| ReadUnit {
            slots: self.slots.len(),
            assigned: self.assigned_among(replicas).filter(|id| usable(*id)),
            holders: replicas.iter().copied().filter(|id| usable(*id)).collect(),
        };
        self.epoch_ranges.iter().map(unit).collect()
    }
}

/// Splits the requested extent into runs of consecutive slots with the same placement history and reader.
fn slot_runs<'s>(state: &'s ClusterState, requested: &Extent) -> Vec<SlotRun<'s>> {
    let max_length = run_length(requested.slots, state.members.len());
    let placement = &state.placement;
    let mut runs: Vec<SlotRun<'s>> = Vec::new();
    for range in &requested.ranges {
        let mut first = None;
        for slot in range.slots.iter() {
            let extends_run = first.is_some_and(|first: Slot| {
                first.0 / max_length == slot.0 / max_length
                    && state.reader(first) == state.reader(slot)
                    && is_same_history(placement.history(first), placement.history(slot))
            });
            match runs.last_mut().filter(|_| extends_run) {
                Some(run) => run.slots.push(slot),
                None => {
                    first = Some(slot);
                    let ranges = replicas_between(placement, slot, range.epochs);
                    let ranges = ranges.map(|(epochs, replicas)| (epochs, replicas.into())).collect();
                    let slots = vec![slot];
                    runs.push(SlotRun {
                        slots,
                        reader: state.reader(slot),
                        epoch_ranges: ranges,
                    });
                }
            }
        }
    }
    runs
}

/// Returns the number of consecutive slots that are read from the same node. The nodes' shares differ by about this
/// much, so each node should get several runs.
pub(super) fn run_length(slots: u16, nodes: usize) -> u16 {
    let run = usize::from(slots) / (RUNS_PER_NODE * nodes.max(1));
    run.checked_ilog2().map_or(1, |bits| 1 << bits)
}

/// Target number of runs per node. One node's share may exceed another's by about one run.
const RUNS_PER_NODE: usize = 16;

/// True if two slots have always been on the same nodes.
fn is_same_history(history: &[PlacementEntry], other: &[PlacementEntry]) -> bool {
    history.len() == other.len()
        && history
            .iter()
            .zip(other)
            .all(|(a, b)| a.from == b.from && a.replicas == b.replicas)
}

impl ClusterState {
    /// Returns the slots and epochs that `node` is a replica of.
    pub fn held_extent(&self, node: NodeId) -> Extent {
        let mut ranges: BTreeMap<(Epoch, Epoch), SlotSet> = BTreeMap::new();
        for slot in (0..self.settings.slots).map(Slot) {
            if self.placement.is_complete_on(slot, node) {
                ranges.entry((Epoch(0), Epoch(u32::MAX))).or_default().insert(slot);
                continue;
            }
            let entries = self.placement.epoch_ranges(slot);
            for (epochs, _) in entries.filter(|(_, entry)| entry.replicas.contains(&node)) {
                ranges.entry(epochs).or_default().insert(slot);
            }
        }
        Extent {
            slots: self.settings.slots,
            ranges: ranges
                .into_iter()
                .map(|(epochs, slots)| ExtentRange { epochs, slots })
                .collect(),
        }
    }

    /// Splits an extent into parts in which each slot has epochs of only one history entry.
    pub fn split_by_entry(&self, extent: &Extent) -> Vec<Extent> {
        let mut parts: BTreeMap<Epochs, SlotSet> = BTreeMap::new();
        for range in &extent.ranges {
            for slot in range.slots.iter() {
                for (epochs, _) in replicas_between(&self.placement, slot, range.epochs) {
                    parts.entry(epochs).or_default().insert(slot);
                }
            }
        }
        let to_extent = |(epochs, slots)| Extent {
            slots: extent.slots,
            ranges: vec![ExtentRange { epochs, slots }],
        };
        parts.into_iter().map(to_extent).collect()
    }

    /// Returns all nodes that hold part of the extent in this state.
    pub fn holders(&self, extent: &Extent) -> BTreeSet<NodeId> {
        let runs = slot_runs(self, extent);
        let ranges = runs.iter().flat_map(|run| &run.epoch_ranges);
        ranges.flat_map(|(_, replicas)| replicas.iter().copied()).collect()
    }

    /// True if the node holds the whole extent in this state. If not, the extent was computed from an older or newer
    /// state, and a result could be incomplete.
    pub fn holds(&self, node: NodeId, extent: &Extent) -> bool {
        let mut slots = extent
            .ranges
            .iter()
            .filter(|range| range.epochs != COLD_EPOCHS)
            .flat_map(|range| range.slots.iter().map(|slot| (slot, range.epochs)));
        slots.all(|(slot, epochs)| {
            let mut ranges = replicas_between(&self.placement, slot, epochs);
            ranges.all(|(_, replicas)| replicas.contains(&node))
        })
    }
}

/// First and last epoch, inclusive.
type Epochs = (Epoch, Epoch);

/// The part of an extent that selects only cold partitions. Their blocks have the highest epoch, and the range starts
/// at its [placement epoch](Epoch::placement_epoch).
const COLD_EPOCHS: Epochs = (Epoch(u32::MAX >> 1), Epoch(u32::MAX));

/// Returns the replicas of a slot for each epoch range within the given bounds, oldest first.
fn replicas_between(
    placement: &Placement,
    slot: Slot,
    (first, last): Epochs,
) -> impl Iterator<Item = (Epochs, &[NodeId])> {
    placement.epoch_ranges(slot).filter_map(move |((from, end), entry)| {
        let epochs = (from.max(first), end.min(last));
        (epochs.0 <= epochs.1).then_some((epochs, entry.replicas.as_slice()))
    })
}

/// Builds an extent by collecting slots per epoch range.
#[derive(Default)]
struct ExtentBuilder {
    by_epochs: BTreeMap<Epochs, SlotSet>,
    /// The most recently added slot and range.
    last: Option<(Slot, Epochs)>,
}

impl ExtentBuilder {
    /// Adds an epoch range of a slot. The ranges of one slot must be added in order, with no other slot in between.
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
