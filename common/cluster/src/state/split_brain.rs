//! Describes the data that one side of a split brain brings with it when it rejoins the cluster.

use crate::{ClusterId, ClusterState, PlacementEntry, Slot, SlotSet};
use common_model::ids::Epoch;
use serde::{Deserialize, Serialize};

/// The placement history of a split-brain branch: nodes that continued without the rest of the cluster after a forced
/// recovery.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SplitBrainBranch {
    /// The id of the branch's Raft group.
    pub consensus: ClusterId,
    /// The first and last epoch that the branch wrote under.
    pub epochs: (Epoch, Epoch),
    /// The version of the branch's state.
    pub version: u64,
    /// The placement history of these epochs, by slot.
    pub slots: Vec<Vec<PlacementEntry>>,
    /// Slots for which no node of the branch had all spans.
    pub incomplete: SlotSet,
}

impl SplitBrainBranch {
    /// Extracts the branch from the state of a forced recovery. Returns `None` if nothing was written after a forced
    /// recovery.
    pub fn from_state(state: &ClusterState, consensus: ClusterId) -> Option<Self> {
        let epochs = (state.recovery_epoch, state.epoch);
        let mut incomplete = SlotSet::new();
        let mut history = |slot: Slot| {
            let entries = state
                .placement
                .epoch_ranges(slot)
                .filter(|((_, end), _)| *end >= epochs.0);
            let entry = |((from, _), entry): ((Epoch, Epoch), &PlacementEntry)| {
                let (in_sync, stale): (Vec<_>, Vec<_>) = entry.replicas.iter().partition(|node| state.in_sync(**node));
                if in_sync.is_empty() && !stale.is_empty() {
                    incomplete.insert(slot);
                }
                PlacementEntry {
                    from: from.max(epochs.0),
                    replicas: if in_sync.is_empty() { stale } else { in_sync },
                    ..entry.clone()
                }
            };
            entries.map(entry).collect()
        };
        let slots = (0..state.settings.slots).map(Slot).map(&mut history).collect();
        (epochs.0 > Epoch(0)).then_some(Self {
            consensus,
            epochs,
            version: state.version,
            slots,
            incomplete,
        })
    }
}
