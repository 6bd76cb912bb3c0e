//! The time range of a request, and the steps into which results divide it.

use super::arguments::LogsqlArgs;
use super::error::LogsqlApiError;
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::value::truncate_i64;

/// The half-open range from `start` to `end` in Unix nanoseconds, so adjacent windows share no row. `i64::MIN` and
/// `i64::MAX` mean unbounded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RequestWindow {
    pub(super) start: i64,
    pub(super) end: i64,
}

/// A division of time into steps of equal length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StepGrid {
    /// Step length in nanoseconds, at least 1.
    pub(super) length: i64,
    /// UTC offset of the time zone that steps are aligned to, in nanoseconds.
    zone_offset: i64,
    /// True if the client gave `step`, and therefore expects whole steps.
    is_explicit: bool,
}

impl StepGrid {
    /// Parses the `step` argument, which defaults to one day, and `offset`.
    pub(super) fn from_args(args: &LogsqlArgs) -> Result<Self, LogsqlApiError> {
        let length = args.get_duration("step", "1d")?;
        if length < 1 {
            return Err(LogsqlApiError::bad_request("'step' must be bigger than zero"));
        }
        Ok(Self {
            length,
            zone_offset: args.get_duration("offset", "0s")?,
            is_explicit: args.get("step").is_some(),
        })
    }

    /// Returns the offset of step boundaries from multiples of the step length, in nanoseconds. For example, days at
    /// +08:00 start 8 hours earlier than in UTC.
    pub(super) fn shift(self) -> i64 {
        self.zone_offset.saturating_neg()
    }

    pub(super) fn step_start(self, time: i64) -> i64 {
        truncate_i64(time, self.length, self.shift())
    }
}

impl RequestWindow {
    /// Limits `query` and its subqueries to the window.
    pub(super) fn restrict(self, query: &mut LogsqlQuery) {
        if (self.start, self.end) != (i64::MIN, i64::MAX) {
            query.add_half_open_time_filter(self.start, self.end);
        }
    }

    /// Widens the window to step boundaries, so that the first and last steps are counted in full.
    pub(super) fn aligned_to(self, steps: StepGrid) -> Self {
        if !steps.is_explicit {
            return self;
        }
        let start = match self.start {
            i64::MIN => i64::MIN,
            start => steps.step_start(start),
        };
        let end = match self.end {
            i64::MAX | i64::MIN => self.end,
            end => steps.step_start(end - 1).saturating_add(steps.length),
        };
        Self { start, end }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const HOUR: i64 = 3_600_000_000_000;

    fn steps(length: i64, zone_offset: i64) -> StepGrid {
        let is_explicit = true;
        StepGrid {
            length,
            zone_offset,
            is_explicit,
        }
    }

    fn window(start: i64, end: i64) -> RequestWindow {
        RequestWindow { start, end }
    }

    #[test]
    fn windows_are_aligned_to_steps_in_their_time_zone() {
        let day = steps(24 * HOUR, 0);
        assert_eq!(window(HOUR, 2 * HOUR).aligned_to(day), window(0, 24 * HOUR));
        assert_eq!(window(0, 24 * HOUR).aligned_to(day), window(0, 24 * HOUR));
        assert_eq!(window(HOUR, HOUR).aligned_to(day), window(0, 24 * HOUR));
        assert_eq!(window(0, 0).aligned_to(day), window(0, 0));
        let shanghai = steps(24 * HOUR, 8 * HOUR);
        assert_eq!(
            window(HOUR, 17 * HOUR).aligned_to(shanghai),
            window(-8 * HOUR, 40 * HOUR)
        );
        let open = window(i64::MIN, i64::MAX);
        assert_eq!(open.aligned_to(shanghai), open);
        let implicit = StepGrid {
            is_explicit: false,
            ..day
        };
        assert_eq!(window(HOUR, 2 * HOUR).aligned_to(implicit), window(HOUR, 2 * HOUR));
    }

    proptest! {
        #[test]
        fn windows_adjacent_at_a_step_boundary_do_not_overlap(start: i32, first in 1..1_000i64, second in 1..1_000i64, length in 1..10_000i64, zone_offset: i16) {
            let steps = steps(length, zone_offset.into());
            let start = steps.step_start(start.into());
            let middle = start + first * length;
            let (a, b) = (window(start, middle).aligned_to(steps), window(middle, middle + second * length).aligned_to(steps));
            prop_assert_eq!((a, b.start), (window(start, middle), middle));
        }

        #[test]
        fn aligned_window_contains_the_original(start: i64, end: i64, length in 1..i64::MAX, zone_offset: i64) {
            let original = window(start, end);
            let aligned = original.aligned_to(steps(length, zone_offset));
            prop_assert!(aligned.start <= start && (end <= start || aligned.end >= end));
        }
    }
}
