//! Decides across which epochs two records of a span may be joined. This module has no side effects.
//!
//! Reads, transfers and garbage collection work on the entries of a slot's placement history, and each entry covers a
//! range of epochs. Within one entry, all epochs have the same replicas and are read, moved and dropped together;
//! entries are merged over time, but not split. So a row may represent a record of another epoch if and only if both
//! epochs are in the same entry.

use common_cluster::{ClusterState, DownsamplingRecord, ReadOnlyBoundary, Slot, SlotSet};
use common_model::date::Date;
use common_model::ids::Epoch;
use common_model::span::Span;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound;

/// The part of the cluster state that this decision needs. The default joins nothing across epochs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct EpochGroups {
    /// The newest epoch whose placement is known here.
    newest: Epoch,
    slots: u16,
    /// For each epoch, the slots whose history has an entry that begins with it
    boundaries: BTreeMap<Epoch, SlotSet>,
    closings: Vec<ReadOnlyBoundary>,
    /// The downsampled partitions that were reopened, each with the epoch of its first reopening.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    reopened: BTreeMap<Date, Epoch>,
}

impl EpochGroups {
    pub(crate) fn from_state(state: &ClusterState) -> Self {
        let mut boundaries: BTreeMap<Epoch, SlotSet> = BTreeMap::new();
        for slot in (0..state.settings.slots).map(Slot) {
            for entry in state.placement.history(slot) {
                boundaries.entry(entry.from).or_default().insert(slot);
            }
        }
        let mut reopened = state.downsampling.reopened.clone();
        reopened.retain(|day, _| {
            state
                .downsampling
                .days
                .get(day)
                .is_some_and(DownsamplingRecord::is_downsampled)
        });
        Self {
            newest: state.epoch,
            slots: state.settings.slots,
            boundaries,
            closings: state.downsampling.read_only_boundaries.clone(),
            reopened,
        }
    }

    /// True if a record that is stored under `stored_in` may be joined with one that arrives under `arriving_in`.
    pub(crate) fn may_join(&self, stored: &Span, stored_in: Epoch, arriving_in: Epoch) -> bool {
        let reopened_in = self.reopened.get(&stored.start.day());
        match reopened_in.filter(|first| !arriving_in.is_downsampled() && arriving_in >= **first) {
            // Queries see the new spans together with the downsampled variant.
            Some(_) if stored_in.is_downsampled() => self.share_entry(stored, stored_in.placement_epoch(), arriving_in),
            // This row belongs to the full variant, which is about to be deleted.
            Some(first) if stored_in < *first => false,
            _ => self.share_entry(stored, stored_in, arriving_in),
        }
    }

    /// True if verification merges the rows that a partition has under this epoch. A downsampled variant can gain
    /// duplicates only once it is reopened, and its full variant is then about to be deleted.
    pub(crate) fn is_verified(&self, day: Date, epoch: Epoch) -> bool {
        match self.reopened.get(&day) {
            Some(first) => epoch.is_downsampled() || epoch >= *first,
            None => !epoch.is_downsampled(),
        }
    }

    /// True if both epochs are in the same entry of the span's slot, and its partition is writable in the later one.
    fn share_entry(&self, stored: &Span, stored_in: Epoch, arriving_in: Epoch) -> bool {
        if stored_in == arriving_in {
            return true;
        }
        let earlier = stored_in.min(arriving_in);
        let later = stored_in.max(arriving_in);
        // A downsampled copy has the highest bit set in its epoch, so this keeps it apart from the full copy too.
        if later > self.newest {
            return false;
        }
        // A read-only partition must not change: it may be being downsampled or uploaded.
        if stored.start.day() < self.first_writable_day(later) {
            return false;
        }
        let slot = Slot::for_trace(stored.trace_id, self.slots);
        let mut between = self
            .boundaries
            .range((Bound::Excluded(earlier), Bound::Included(later)));
        !between.any(|(_, slots)| slots.contains(slot))
    }

    fn first_writable_day(&self, epoch: Epoch) -> Date {
        let cutoff = self.closings.iter().rfind(|cutoff| cutoff.from <= epoch);
        cutoff.map_or(Date::MIN, |cutoff| cutoff.before)
    }
}
