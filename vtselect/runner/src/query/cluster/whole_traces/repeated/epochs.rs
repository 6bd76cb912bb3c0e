//! Tells between which epochs the records of a span may not have been merged. All functions are pure.

use common_cluster::{ClusterState, Extent, ExtentRange, Slot, SlotSet};
use common_model::ids::Epoch;
use std::collections::BTreeSet;

/// First and last epoch, inclusive.
pub(super) type Epochs = (Epoch, Epoch);

/// The epochs of local partitions. Those above select cold partitions, whose duplicates were merged before the upload.
pub(super) const LOCAL_EPOCHS: Epochs = (Epoch(0), Epoch((u32::MAX >> 1) - 1));

/// The epochs whose spans were not compared with those of earlier epochs.
pub(super) struct EpochBoundaries {
    /// The slots that have such an epoch.
    pub slots: SlotSet,
    /// The epochs that begin a history entry other than the first.
    entries: BTreeSet<Epoch>,
    /// Any of these may have begun an entry that rebalancing has merged into its predecessor.
    merged: Option<Epochs>,
}

impl EpochBoundaries {
    pub(super) fn from_state(state: &ClusterState) -> Self {
        let merged = state.verification.unverified_merges_from();
        let mut slots = SlotSet::new();
        let mut entries = BTreeSet::new();
        for slot in (0..state.settings.slots).map(Slot) {
            let history = state.placement.history(slot);
            entries.extend(history.iter().skip(1).map(|entry| entry.from));
            if history.len() > 1 || merged.is_some() {
                slots.insert(slot);
            }
        }
        Self {
            slots,
            entries,
            merged: merged.map(|first| (first, state.epoch)),
        }
    }

    /// Divides the local epochs at the last boundary. Returns `None` if they have none.
    pub(super) fn divide_at_last(&self) -> Option<[Epochs; 2]> {
        let boundary = self.merged.map(|(_, last)| last).max(self.entries.last().copied())?;
        let before = Epoch(boundary.0.checked_sub(1)?);
        Some([(LOCAL_EPOCHS.0, before), (boundary, LOCAL_EPOCHS.1)])
    }

    /// Divides `epochs` at a boundary near the middle. Returns `None` if they have none.
    pub(super) fn divide(&self, (first, last): Epochs) -> Option<[Epochs; 2]> {
        let inner = first.0 + 1..=last.0;
        let merged = self.merged.and_then(|(from, to)| {
            let (from, to) = (from.0.max(*inner.start()), to.0.min(last.0));
            (from <= to).then(|| Epoch(from.midpoint(to)))
        });
        let entries: Vec<&Epoch> = self.entries.iter().filter(|epoch| inner.contains(&epoch.0)).collect();
        let boundary = merged.or(entries.get(entries.len() / 2).map(|epoch| **epoch))?;
        Some([(first, Epoch(boundary.0 - 1)), (boundary, last)])
    }
}

/// Restricts an extent to some epochs.
pub(super) fn within_epochs(extent: &Extent, (first, last): Epochs) -> Extent {
    let ranges = extent.ranges.iter().map(|range| ExtentRange {
        epochs: (range.epochs.0.max(first), range.epochs.1.min(last)),
        slots: range.slots.clone(),
    });
    Extent {
        slots: extent.slots,
        ranges: ranges.filter(|range| range.epochs.0 <= range.epochs.1).collect(),
    }
}
