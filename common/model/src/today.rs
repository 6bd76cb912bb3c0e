//! Determines the current day for retention. Clocks are sometimes wrong: a machine boots with a clock that is corrected
//! a minute later, someone sets the date manually, or a time server fails. Deletion is irreversible, so the caller
//! remembers the day, and a clock jump is not trusted immediately. This module does not read any clock
//! itself.

use crate::date::Date;
use crate::time::UnixNanos;
use std::time::Duration;

/// How long a clock must stay at its new day after a forward jump before partitions are deleted. They are deleted even
/// if one faulty time server has set the clocks of all machines, including the senders, so this gives the alerted
/// operator time to fix them.
pub const FORWARD_JUMP_DELAY: Duration = Duration::from_secs(3_600);
/// The delay for a backward jump. Such a jump deletes nothing, and until it is accepted, current spans may be rejected
/// as too old.
const BACKWARD_JUMP_DELAY: Duration = Duration::from_secs(5 * 60);

/// A clock reading, with evidence from the stored spans.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClockEvidence {
    /// The current day according to the clock.
    pub day: Date,
    /// True if some spans started on that day, which means that the senders' clocks agree.
    pub is_confirmed: bool,
    /// True if no spans are stored, so a wrong day could not delete anything.
    pub is_storage_empty: bool,
}

/// Advances the current day with the clock, and delays clock jumps.
#[derive(Clone, Copy, Debug, Default)]
pub struct DayTracker {
    /// The day that the clock has jumped to, and the uptime at which the jump was first seen.
    jump: Option<(Date, Duration)>,
}

impl DayTracker {
    /// Returns the day that replaces `today`, if the clock is trusted. `uptime` must be monotonic.
    ///
    /// The next day is accepted immediately. A forward jump would delete partitions at once, so it requires both spans
    /// from that day and a delay. A backward jump deletes nothing and requires only a delay.
    pub fn advance(&mut self, today: Date, clock: ClockEvidence, uptime: Duration) -> Option<Date> {
        let day = clock.day;
        // Slightly skewed clocks report different days around midnight. Keep the later day in that case.
        let is_near = day.abs_diff(today) <= 1;
        if is_near || clock.is_storage_empty {
            self.jump = None;
            let is_next = day > today || (clock.is_storage_empty && day < today);
            return is_next.then_some(day);
        }
        if day > today && !clock.is_confirmed {
            self.jump = None;
            return None;
        }
        let delay = if day > today {
            FORWARD_JUMP_DELAY
        } else {
            BACKWARD_JUMP_DELAY
        };
        match self.jump.filter(|(to, _)| day.abs_diff(*to) <= 1) {
            Some((_, since)) if uptime.saturating_sub(since) >= delay => {
                self.jump = None;
                Some(day)
            }
            Some(_) => None,
            None => {
                self.jump = Some((day, uptime));
                None
            }
        }
    }
}

/// Bounds on the current time. Both equal the clock, unless it is more than a day away from the remembered day. In that
/// case one of the two is wrong, and there is no way to know which.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CurrentTimeBounds {
    pub earliest: UnixNanos,
    pub latest: UnixNanos,
}

impl CurrentTimeBounds {
    /// Computes the bounds from the clock and the remembered day, if there is one.
    pub fn new(clock: UnixNanos, today: Option<Date>) -> Self {
        let mut earliest = clock;
        let mut latest = clock;
        if let Some(today) = today.filter(|today| today.abs_diff(clock.day()) > 1) {
            earliest = earliest.min(today.start());
            latest = latest.max(today.end());
        }
        Self { earliest, latest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TODAY: Date = Date(20_000);

    fn clock(day: Date) -> ClockEvidence {
        ClockEvidence {
            day,
            is_confirmed: false,
            is_storage_empty: false,
        }
    }

    fn confirmed(day: Date) -> ClockEvidence {
        ClockEvidence {
            is_confirmed: true,
            ..clock(day)
        }
    }

    #[test]
    fn idle_system_advances_day_by_day() {
        let mut tracker = DayTracker::default();
        assert_eq!(tracker.advance(TODAY, clock(TODAY), Duration::ZERO), None);
        assert_eq!(
            tracker.advance(TODAY, clock(TODAY + 1), Duration::ZERO),
            Some(TODAY + 1)
        );
        let late = tracker.advance(TODAY + 1, clock(TODAY), FORWARD_JUMP_DELAY * 2);
        assert_eq!(late, None, "clocks differ around midnight");
    }

    #[test]
    fn forward_jump_requires_spans_and_a_delay() {
        let mut tracker = DayTracker::default();
        let later = TODAY + 14;
        for uptime in [Duration::ZERO, FORWARD_JUMP_DELAY * 3] {
            assert_eq!(
                tracker.advance(TODAY, clock(later), uptime),
                None,
                "only the clock indicates the new day"
            );
        }
        assert_eq!(tracker.advance(TODAY, confirmed(later), FORWARD_JUMP_DELAY * 3), None);
        assert_eq!(
            tracker.advance(TODAY, confirmed(later), FORWARD_JUMP_DELAY * 4),
            Some(later)
        );
        // A clock that is corrected in time changes nothing.
        assert_eq!(tracker.advance(TODAY, confirmed(later), FORWARD_JUMP_DELAY * 5), None);
        assert_eq!(tracker.advance(TODAY, clock(TODAY), FORWARD_JUMP_DELAY * 5), None);
        assert_eq!(tracker.advance(TODAY, confirmed(later), FORWARD_JUMP_DELAY * 6), None);
    }

    #[test]
    fn backward_jump_requires_only_a_delay() {
        let mut tracker = DayTracker::default();
        assert_eq!(tracker.advance(TODAY, clock(TODAY - 9), Duration::ZERO), None);
        assert_eq!(
            tracker.advance(TODAY, clock(TODAY - 9), FORWARD_JUMP_DELAY),
            Some(TODAY - 9)
        );
    }

    #[test]
    fn jump_deletes_nothing_before_the_alert_fires() {
        // The `for` duration of VtClockJumped in deploy/alerts/rules.yaml.
        let alert = Duration::from_secs(15 * 60);
        let mut tracker = DayTracker::default();
        for uptime in [Duration::ZERO, alert, alert * 3] {
            assert_eq!(tracker.advance(TODAY, confirmed(TODAY + 14), uptime), None);
        }
    }

    #[test]
    fn clock_is_trusted_when_nothing_is_stored() {
        let mut tracker = DayTracker::default();
        for day in [TODAY - 900, TODAY + 900] {
            let empty = ClockEvidence {
                is_storage_empty: true,
                ..clock(day)
            };
            assert_eq!(tracker.advance(TODAY, empty, Duration::ZERO), Some(day));
        }
    }

    #[test]
    fn bounds_cover_both_when_clock_and_day_disagree() {
        let at = |day: Date| UnixNanos(day.start().0 + 5);
        for today in [None, Some(TODAY - 1), Some(TODAY), Some(TODAY + 1)] {
            let now = CurrentTimeBounds::new(at(TODAY), today);
            assert_eq!((now.earliest, now.latest), (at(TODAY), at(TODAY)));
        }
        let ahead = CurrentTimeBounds::new(at(TODAY + 30), Some(TODAY));
        assert_eq!((ahead.earliest.day(), ahead.latest), (TODAY, at(TODAY + 30)));
        let behind = CurrentTimeBounds::new(at(TODAY - 30), Some(TODAY));
        assert_eq!((behind.earliest, behind.latest.day()), (at(TODAY - 30), TODAY));
    }
}
