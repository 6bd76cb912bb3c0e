//! Decides which variant of a partition (full or downsampled) is visible, and which may be deleted. This module has no
//! side effects.
//!
//! A row belongs to the downsampled variant if its epoch says so ([`Epoch::is_downsampled`]). So both variants are
//! ordinary spans in ordinary blocks, and only the view that includes them keeps them apart.

use common_cluster::{DownsamplingRecord, DownsamplingStage, DownsamplingState};
use common_model::date::Date;
use common_model::ids::Epoch;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Selects the partition variants that a view includes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VariantSelector {
    /// For queries: the active variant.
    Visible,
    /// For finding or counting spans to erase or retain: the full variant, as long as it can be restored.
    MostComplete,
    /// For copying and comparing: every variant that is active or can become active.
    Replicated,
    /// For the job that has just built a downsampled variant: that variant, even though it is not active.
    Downsampled,
}

/// The variants of all partitions at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct VariantSnapshot {
    pub(crate) downsampling: Arc<DownsamplingState>,
    /// Days whose full variant this store has started to delete. The store records them itself: if the cluster state
    /// loses track of that, for example after a restart or forced recovery, the only remaining variant must not be
    /// hidden or deleted.
    pub(crate) permanently_downsampled: BTreeSet<Date>,
}

impl VariantSnapshot {
    /// Returns the first day from which on the full variant of every partition is visible.
    pub(crate) fn first_untouched_day(&self) -> Date {
        let local = self.permanently_downsampled.last().map_or(Date::MIN, |day| *day + 1);
        let from_state = self
            .downsampling
            .days
            .last_key_value()
            .map_or(Date::MIN, |(day, _)| *day + 1);
        local.max(from_state)
    }

    /// True if `selector` includes the rows of this day that are stored under `epoch`.
    pub(crate) fn includes(&self, selector: VariantSelector, day: Date, epoch: Epoch) -> bool {
        self.for_day(day).includes(selector, epoch)
    }

    /// Returns the visibility of one partition's variants, for checking many of its blocks.
    pub(crate) fn for_day(&self, day: Date) -> VariantVisibility {
        VariantVisibility {
            downsampled: self
                .downsampling
                .days
                .get(&day)
                .copied()
                .filter(DownsamplingRecord::is_downsampled),
            is_permanent: self.permanently_downsampled.contains(&day),
            reopened_in: self.downsampling.reopened.get(&day).copied(),
            is_being_built: self
                .downsampling
                .current_attempt
                .as_ref()
                .is_some_and(|job| job.day == day),
        }
    }
}

/// The visibility of the variants of one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VariantVisibility {
    /// Set if queries see the downsampled variant.
    downsampled: Option<DownsamplingRecord>,
    is_permanent: bool,
    is_being_built: bool,
    /// See [`DownsamplingState::reopened`].
    reopened_in: Option<Epoch>,
}

impl VariantVisibility {
    /// True if `selector` includes the rows that are stored under `epoch`.
    pub(crate) fn includes(&self, selector: VariantSelector, epoch: Epoch) -> bool {
        let is_downsampled = epoch.is_downsampled();
        match (selector, self.downsampled) {
            (VariantSelector::Downsampled, _) => is_downsampled,
            _ if !is_downsampled && self.reopened_in.is_some_and(|first| epoch >= first) => true,
            (VariantSelector::Replicated, None) if self.is_permanent => true,
            (_, None) => is_downsampled == self.is_permanent,
            // These rows come from a split-brain branch of the cluster, which may have downsampled them independently.
            (_, Some(downsampled)) if epoch.placement_epoch() > downsampled.epoch => {
                !is_downsampled || self.is_permanent
            }
            (_, Some(downsampled)) if self.is_permanent || downsampled.stage == DownsamplingStage::Final => {
                is_downsampled
            }
            (VariantSelector::Visible, Some(_)) => is_downsampled,
            (VariantSelector::MostComplete, Some(_)) => !is_downsampled,
            (VariantSelector::Replicated, Some(_)) => true,
        }
    }

    /// True if such rows will never be visible again, provided that this snapshot is current.
    pub(crate) fn is_obsolete(&self, epoch: Epoch) -> bool {
        let is_being_built = epoch.is_downsampled() && self.is_being_built;
        !is_being_built && !self.includes(VariantSelector::Replicated, epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNDOABLE: DownsamplingStage = DownsamplingStage::Undoable {
        left_seconds: 1,
        until: 1,
    };

    /// Returns whether the full and the downsampled variant of day 5 are included by `Visible`, `MostComplete` and
    /// `Replicated`.
    fn visibility(stage: Option<DownsamplingStage>, is_permanent: bool) -> [(bool, bool); 3] {
        let day = |stage| DownsamplingRecord {
            stage,
            one_in: 2,
            spans_before: 2,
            spans_after: 1,
            epoch: Epoch(3),
        };
        let downsampling = DownsamplingState {
            days: stage.map(|stage| (Date(5), day(stage))).into_iter().collect(),
            ..DownsamplingState::default()
        };
        let variants = VariantSnapshot {
            downsampling: downsampling.into(),
            permanently_downsampled: is_permanent.then_some(Date(5)).into_iter().collect(),
        };
        assert!(
            !variants.for_day(Date(5)).is_obsolete(Epoch(4)),
            "a later epoch was never downsampled"
        );
        let split_brain_rows =
            [Epoch(4), Epoch(4).downsampled()].map(|epoch| variants.includes(VariantSelector::Visible, Date(5), epoch));
        assert!(is_permanent || split_brain_rows == [true, false]);
        [
            VariantSelector::Visible,
            VariantSelector::MostComplete,
            VariantSelector::Replicated,
        ]
        .map(|selector| {
            (
                variants.includes(selector, Date(5), Epoch(3)),
                variants.includes(selector, Date(5), Epoch(3).downsampled()),
            )
        })
    }

    #[test]
    fn queries_see_one_variant_and_replication_all_that_can_become_active() {
        let full = (true, false);
        let downsampled = (false, true);
        let both = (true, true);
        for stage in [None, Some(DownsamplingStage::Undone), Some(DownsamplingStage::Again)] {
            assert_eq!(visibility(stage, false), [full; 3]);
            assert_eq!(visibility(stage, true), [downsampled, downsampled, both]);
        }
        assert_eq!(visibility(Some(UNDOABLE), false), [downsampled, full, both]);
        assert_eq!(visibility(Some(UNDOABLE), true), [downsampled; 3]);
        assert_eq!(visibility(Some(DownsamplingStage::Final), false), [downsampled; 3]);
    }
}
