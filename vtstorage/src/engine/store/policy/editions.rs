//! Which edition of a day is seen, and which may be deleted. It decides and touches nothing.
//!
//! A row is of the thinned edition if its epoch says so ([`Epoch::is_thinned`]). So both editions are ordinary spans in ordinary
//! blocks, and what keeps them apart is only which of them a view has.

use common::cluster::{Keeping, ThinStage, ThinnedDay};
use common::ids::Epoch;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Who looks at the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sight {
    /// Queries: the edition that is shown
    Shown,
    /// Who looks for what is to be erased or kept, or counts it: the whole edition for as long as it can come back
    Fullest,
    /// Who copies or compares: all editions that are shown or can be
    Copies,
    /// Who has just made a thinned edition: that one, though nobody else sees it
    Thinned,
}

/// The editions of all days at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Editions {
    pub(crate) keeping: Arc<Keeping>,
    /// Days whose whole edition this store has begun to delete. It remembers them itself: a state that has forgotten it, as after a
    /// restart or a forced recovery, must not have the only edition that is left hidden, or deleted
    pub(crate) thinned_for_good: BTreeSet<u32>,
}

impl Editions {
    /// All of the whole edition of this day and of later ones is seen.
    pub(crate) fn first_untouched_day(&self) -> u32 {
        let own = self.thinned_for_good.last().map_or(0, |day| day + 1);
        let agreed = self.keeping.days.last_key_value().map_or(0, |(day, _)| day + 1);
        own.max(agreed)
    }

    /// Whether rows of a day that are stored under an epoch are in sight.
    pub(crate) fn has(&self, sight: Sight, day: u32, epoch: Epoch) -> bool {
        self.of_day(day).has(sight, epoch)
    }

    /// For who asks about many blocks of a day.
    pub(crate) fn of_day(&self, day: u32) -> DayInSight {
        DayInSight {
            shown: self.keeping.days.get(&day).copied().filter(ThinnedDay::is_shown),
            is_for_good: self.thinned_for_good.contains(&day),
            is_being_made: self.keeping.making.as_ref().is_some_and(|of| of.day == day),
        }
    }
}

/// The editions of one day.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DayInSight {
    /// Where queries see the thinned one
    shown: Option<ThinnedDay>,
    is_for_good: bool,
    is_being_made: bool,
}

impl DayInSight {
    /// Whether rows that are stored under an epoch are in sight.
    pub(crate) fn has(&self, sight: Sight, epoch: Epoch) -> bool {
        let is_thinned = epoch.is_thinned();
        match (sight, self.shown) {
            (Sight::Thinned, _) => is_thinned,
            (Sight::Copies, None) if self.is_for_good => true,
            (_, None) => is_thinned == self.is_for_good,
            // They come from a part of the cluster that had gone on alone, and may have thinned them by itself.
            (_, Some(shown)) if epoch.placed() > shown.epoch => !is_thinned || self.is_for_good,
            (_, Some(shown)) if self.is_for_good || shown.stage == ThinStage::Final => is_thinned,
            (Sight::Shown, Some(_)) => is_thinned,
            (Sight::Fullest, Some(_)) => !is_thinned,
            (Sight::Copies, Some(_)) => true,
        }
    }

    /// Whether such rows are never seen again, if these are the newest editions.
    pub(crate) fn is_surplus(&self, epoch: Epoch) -> bool {
        let is_being_made = epoch.is_thinned() && self.is_being_made;
        !is_being_made && !self.has(Sight::Copies, epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNDOABLE: ThinStage = ThinStage::Undoable {
        left_seconds: 1,
        until: 1,
    };

    /// Whether the whole and the thinned edition of day 5 are shown, are the fullest, and are copied.
    fn seen(stage: Option<ThinStage>, is_for_good: bool) -> [(bool, bool); 3] {
        let day = |stage| ThinnedDay {
            stage,
            one_in: 2,
            spans_before: 2,
            spans_after: 1,
            epoch: Epoch(3),
        };
        let keeping = Keeping {
            days: stage.map(|stage| (5, day(stage))).into_iter().collect(),
            ..Keeping::default()
        };
        let editions = Editions {
            keeping: keeping.into(),
            thinned_for_good: is_for_good.then_some(5).into_iter().collect(),
        };
        assert!(!editions.of_day(5).is_surplus(Epoch(4)), "it was never judged");
        let of_a_part = [Epoch(4), Epoch(4).thinned()].map(|epoch| editions.has(Sight::Shown, 5, epoch));
        assert!(is_for_good || of_a_part == [true, false]);
        [Sight::Shown, Sight::Fullest, Sight::Copies].map(|sight| {
            (
                editions.has(sight, 5, Epoch(3)),
                editions.has(sight, 5, Epoch(3).thinned()),
            )
        })
    }

    #[test]
    fn queries_see_one_edition_and_copies_all_that_can_be_shown() {
        let (whole, thinned, both) = ((true, false), (false, true), (true, true));
        for stage in [None, Some(ThinStage::Undone), Some(ThinStage::Again)] {
            assert_eq!(seen(stage, false), [whole; 3]);
            assert_eq!(seen(stage, true), [thinned, thinned, both]);
        }
        assert_eq!(seen(Some(UNDOABLE), false), [thinned, whole, both]);
        assert_eq!(seen(Some(UNDOABLE), true), [thinned; 3]);
        assert_eq!(seen(Some(ThinStage::Final), false), [thinned; 3]);
    }
}
