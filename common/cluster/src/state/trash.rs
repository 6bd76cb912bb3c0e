//! The trash: partitions that are hidden from queries but still on disk, so that a mistaken retention change can be
//! reverted. Pure logic, shared by clusters and standalone stores.
//!
//! The trash does not expire by wall clock. Instead, the process that manages it periodically reports its uptime since
//! the previous report. These reports add up across restarts and leader changes, and unreported time only keeps
//! partitions in the trash longer.

use common_model::date::Date;
use common_model::time::UnixNanos;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::Duration;

/// The days in the trash. They directly precede the first visible day.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TrashState {
    /// Oldest first. Each batch starts where the previous one ends.
    #[serde(rename = "lots")]
    batches: Vec<TrashBatch>,
}

/// Days that were moved to the trash together.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TrashBatch {
    /// Starts at [`Date::MIN`] if the first day with spans is unknown.
    pub days: Range<Date>,
    /// True if a disk limit moved these days to the trash, false if their age did.
    #[serde(rename = "is_for_room")]
    pub is_for_disk_space: bool,
    /// `None` until the trash is first aged after this batch was added.
    #[serde(rename = "stay")]
    pub countdown: Option<TrashCountdown>,
}

/// The time that a batch has left in the trash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TrashCountdown {
    pub left_seconds: u64,
    /// Expected end of the countdown if there is no downtime, in seconds since 1970. For display only.
    pub until: u64,
}

/// One step of a countdown, such as that of the trash. All values are in seconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CountdownTick {
    /// Time elapsed since the previous tick, or less.
    #[serde(rename = "passed")]
    pub elapsed: u64,
    /// Length of the countdown for newly added days. Running countdowns are unaffected, so a flag cannot shorten a
    /// period that was already granted.
    pub period: u64,
    /// Wall-clock time since 1970, used for [`TrashCountdown::until`].
    pub clock: u64,
}

impl CountdownTick {
    pub fn new(elapsed: u64, period: Duration, clock: UnixNanos) -> Self {
        Self {
            elapsed,
            period: period.as_secs(),
            clock: Duration::from_nanos(clock.0).as_secs(),
        }
    }
}

impl TrashState {
    /// Returns the batches, oldest first.
    pub fn batches(&self) -> &[TrashBatch] {
        &self.batches
    }

    /// True if a disk limit has moved days to this trash.
    pub fn has_days_for_disk_space(&self) -> bool {
        self.batches.iter().any(|batch| batch.is_for_disk_space)
    }

    /// True if [`Self::empty_before`] would delete any days.
    pub fn has_days_before(&self, day: Date) -> bool {
        self.batches.first().is_some_and(|batch| batch.days.start < day)
    }

    /// Returns the first day that must still be stored, given the first day that queries see.
    pub fn first_stored_day(&self, first_visible_day: Date) -> Date {
        self.batches.first().map_or(first_visible_day, |batch| batch.days.start)
    }

    /// Handles a change of the first visible day: the days in between are moved to the trash or restored from it.
    pub fn update_first_day(&mut self, old_first_day: Date, new_first_day: Date, is_for_disk_space: bool) {
        if new_first_day > old_first_day {
            self.batches.push(TrashBatch {
                days: old_first_day..new_first_day,
                is_for_disk_space,
                countdown: None,
            });
        }
        self.batches.retain_mut(|batch| {
            batch.days.end = batch.days.end.min(new_first_day);
            !batch.days.is_empty()
        });
    }

    /// Adds the hidden days from `day` on to the trash, and restarts all countdowns.
    pub fn extend_to(&mut self, day: Date, first_visible_day: Date) {
        let days = day..self.first_stored_day(first_visible_day);
        if !days.is_empty() {
            let batch = TrashBatch {
                days,
                is_for_disk_space: false,
                countdown: None,
            };
            self.batches.insert(0, batch);
        }
        self.restart_countdowns();
    }

    pub fn restart_countdowns(&mut self) {
        for batch in &mut self.batches {
            batch.countdown = None;
        }
    }

    /// Deletes the days before `day` from the trash.
    pub fn empty_before(&mut self, day: Date) {
        self.batches.retain_mut(|batch| {
            batch.days.start = batch.days.start.max(day);
            !batch.days.is_empty()
        });
    }

    /// Advances all countdowns and deletes the days whose countdown has ended.
    pub fn age(&mut self, tick: CountdownTick) {
        // Days are deleted oldest first, even if the period has been shortened.
        let mut left_seconds = 0;
        for batch in &mut self.batches {
            let batch_left_seconds = batch.countdown.map_or(tick.period, |countdown| {
                countdown.left_seconds.saturating_sub(tick.elapsed)
            });
            left_seconds = batch_left_seconds.max(left_seconds);
            let until = tick.clock.saturating_add(left_seconds);
            batch.countdown = Some(TrashCountdown { left_seconds, until });
        }
        self.batches
            .retain(|batch| batch.countdown.is_some_and(|countdown| countdown.left_seconds > 0));
    }

    /// Returns the number of seconds until [`Self::age`] starts or ends a countdown; `None` if the trash is empty.
    pub fn due_in(&self) -> Option<u64> {
        let left = |batch: &TrashBatch| batch.countdown.map_or(0, |countdown| countdown.left_seconds);
        self.batches.iter().map(left).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const PERIOD: u64 = 100;

    fn tick(elapsed: u64) -> CountdownTick {
        CountdownTick {
            elapsed,
            period: PERIOD,
            clock: 5_000,
        }
    }

    fn countdowns(trash: &TrashState) -> Vec<(Range<Date>, Option<u64>)> {
        let summarize = |batch: &TrashBatch| {
            (
                batch.days.clone(),
                batch.countdown.map(|countdown| countdown.left_seconds),
            )
        };
        trash.batches().iter().map(summarize).collect()
    }

    #[test]
    fn countdown_starts_when_days_enter_the_trash() {
        let mut trash = TrashState::default();
        trash.update_first_day(Date(10), Date(12), false);
        assert_eq!(trash.due_in(), Some(0));
        trash.age(tick(70));
        trash.update_first_day(Date(12), Date(20), false);
        trash.age(tick(60));
        assert_eq!(
            countdowns(&trash),
            [(Date(10)..Date(12), Some(40)), (Date(12)..Date(20), Some(PERIOD))]
        );
        assert_eq!(trash.batches()[0].countdown.unwrap().until, 5_040);
        trash.age(tick(40));
        assert_eq!((trash.first_stored_day(Date(20)), trash.due_in()), (Date(12), Some(60)));
        trash.age(tick(u64::MAX));
        assert_eq!((trash.first_stored_day(Date(20)), trash.due_in()), (Date(20), None));
    }

    #[test]
    fn restored_days_get_a_new_countdown_when_trashed_again() {
        let mut trash = TrashState::default();
        trash.update_first_day(Date(10), Date(20), false);
        trash.age(tick(0));
        trash.age(tick(90));
        trash.update_first_day(Date(20), Date(15), false);
        trash.update_first_day(Date(15), Date(20), false);
        assert_eq!(
            countdowns(&trash),
            [(Date(10)..Date(15), Some(10)), (Date(15)..Date(20), None)]
        );
        trash.update_first_day(Date(20), Date(5), false);
        assert_eq!(trash.first_stored_day(Date(5)), Date(5));
    }

    #[test]
    fn shorter_period_does_not_shorten_running_countdowns() {
        let mut trash = TrashState::default();
        trash.update_first_day(Date(10), Date(12), false);
        trash.age(tick(0));
        trash.update_first_day(Date(12), Date(13), false);
        trash.age(CountdownTick { period: 0, ..tick(1) });
        assert_eq!(
            countdowns(&trash),
            [(Date(10)..Date(12), Some(99)), (Date(12)..Date(13), Some(99))]
        );
    }

    #[test]
    fn released_json_format_is_still_readable() {
        let released_json =
            r#"{"lots":[{"days":{"start":10,"end":12},"is_for_room":true,"stay":{"left_seconds":100,"until":5100}}]}"#;
        let mut trash = TrashState::default();
        trash.update_first_day(Date(10), Date(12), true);
        trash.age(tick(0));
        assert_eq!(serde_json::from_str::<TrashState>(released_json).unwrap(), trash);
    }

    proptest! {
        #[test]
        fn trash_is_contiguous_up_to_the_first_visible_day(steps in proptest::collection::vec((0..3, 0_u32..60), 0..30)) {
            let (mut trash, mut first_visible_day) = (TrashState::default(), Date(30));
            for (step, number) in steps {
                match step {
                    0 => trash.update_first_day(std::mem::replace(&mut first_visible_day, Date(number)), Date(number), false),
                    1 => trash.empty_before(Date(number)),
                    _ => trash.age(tick(number.into())),
                }
                let days = trash.batches().iter().flat_map(|batch| batch.days.start.until(batch.days.end));
                prop_assert!(trash.first_stored_day(first_visible_day) <= first_visible_day && days.eq(trash.first_stored_day(first_visible_day).until(first_visible_day)));
            }
        }
    }
}
