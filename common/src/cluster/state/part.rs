//! What nodes that went on without the others bring along when they come back.

use crate::cluster::{ClusterId, ClusterState, PlacementEntry, Slot, SlotSet};
use crate::ids::Epoch;
use serde::{Deserialize, Serialize};

/// What a part of the cluster brings along.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Part {
    /// The consensus that it had
    pub consensus: ClusterId,
    /// The epochs that it wrote under, first and last
    pub epochs: (Epoch, Epoch),
    /// Of its state
    pub version: u64,
    /// Where the spans of these epochs lie, by slot
    pub slots: Vec<Vec<PlacementEntry>>,
    /// Slots of which nobody there had all
    pub incomplete: SlotSet,
}

impl Part {
    /// Of a state that was begun anew; `None` where nothing was written under it.
    pub fn of(state: &ClusterState, consensus: ClusterId) -> Option<Self> {
        let epochs = (state.begun, state.epoch);
        let mut incomplete = SlotSet::new();
        let mut history = |slot: Slot| {
            let stretches = state.placement.stretches(slot).filter(|((_, end), _)| *end >= epochs.0);
            let entry = |((from, _), entry): ((Epoch, Epoch), &PlacementEntry)| {
                let (whole, short): (Vec<_>, Vec<_>) = entry.replicas.iter().partition(|node| state.in_sync(**node));
                if whole.is_empty() && !short.is_empty() {
                    incomplete.insert(slot);
                }
                PlacementEntry {
                    from: from.max(epochs.0),
                    replicas: if whole.is_empty() { short } else { whole },
                    ..entry.clone()
                }
            };
            stretches.map(entry).collect()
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
