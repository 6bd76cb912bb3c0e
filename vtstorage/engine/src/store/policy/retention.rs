//! Decides which spans are recent enough to be accepted and retained. This module has no side effects.

use common_model::date::Date;
use common_model::time::UnixNanos;
use common_model::today::CurrentTimeBounds;
use std::time::Duration;

/// Storage accepts spans this far outside the window, because the writer validates them with its own clock.
const CLOCK_SKEW_TOLERANCE: Duration = Duration::from_secs(3_600);

/// The range of span start times that is accepted at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct IngestWindow {
    /// The first retained day.
    pub(crate) first_day: Date,
    /// Spans that start later are rejected.
    pub(crate) end: UnixNanos,
}

impl IngestWindow {
    /// Creates the window of a standalone store. If its clock and its reference date disagree, spans that either one
    /// allows are accepted.
    pub(crate) fn around(now: CurrentTimeBounds, retention: Duration, future: Duration) -> Self {
        Self {
            first_day: now
                .earliest
                .saturating_sub(retention)
                .saturating_sub(CLOCK_SKEW_TOLERANCE)
                .day(),
            end: now.latest.saturating_add(future).saturating_add(CLOCK_SKEW_TOLERANCE),
        }
    }

    /// Creates the window of a cluster that retains days from `first_day` on. The insert node has already rejected
    /// spans from the future; rejecting them here by another clock would only make replicas diverge.
    pub(crate) fn from_day(first_day: Date) -> Self {
        Self {
            first_day,
            end: UnixNanos::MAX,
        }
    }

    /// True if spans that start between `first` and `last` are accepted.
    pub(crate) fn accepts(&self, first: u64, last: u64) -> bool {
        self.first_day.start().0 <= first && last <= self.end.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::time::NANOS_PER_DAY;

    const DAY: Duration = Duration::from_secs(86_400);

    fn at(day: u64, hour: u64) -> UnixNanos {
        UnixNanos(day * NANOS_PER_DAY + hour * 3_600_000_000_000)
    }

    fn window(clock: UnixNanos, today: Date) -> IngestWindow {
        IngestWindow::around(CurrentTimeBounds::new(clock, Some(today)), DAY * 7, DAY * 2)
    }

    #[test]
    fn a_partition_is_retained_until_all_of_it_has_expired() {
        assert_eq!(window(at(108, 0), Date(108)).first_day, Date(100));
        assert_eq!(window(at(108, 2), Date(108)).first_day, Date(101));
        assert_eq!(
            window(at(138, 2), Date(108)).first_day,
            Date(100),
            "a clock that is ahead expires nothing more"
        );
    }

    #[test]
    fn spans_outside_the_window_are_rejected() {
        let now = window(at(108, 2), Date(108));
        assert!(now.accepts(at(101, 0).0, at(110, 3).0));
        assert!(!now.accepts(at(100, 23).0, at(105, 0).0));
        assert!(!now.accepts(at(105, 0).0, at(110, 4).0));
    }

    #[test]
    fn a_wrong_clock_rejects_no_span_of_today() {
        for clock in [at(138, 2), at(78, 2)] {
            assert!(window(clock, Date(108)).accepts(at(108, 1).0, at(108, 2).0));
        }
    }
}
