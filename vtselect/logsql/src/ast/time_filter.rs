//! Filters on the time of a row.

use std::fmt;

use crate::value::{DAY, LogsqlTimeRange, WEEK};

/// `_time:5m`, `_time:[a, b) offset 1h`: a time range. Relative times are resolved when the query is parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimeFilter {
    /// The range, with the offset applied.
    pub range: LogsqlTimeRange,
    /// The canonical text of the filter, without `_time:`.
    pub text: String,
}

/// `_time:day_range[08:00, 18:00) offset 2h`: a part of every day.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DayRange {
    /// First nanosecond of the day that is in the range.
    pub start: i64,
    /// Last nanosecond of the day that is in the range.
    pub end: i64,
    /// True if the range wraps around midnight, so that it starts later in the day than it ends.
    pub wraps: bool,
    /// UTC offset of the time zone, in nanoseconds.
    pub offset: i64,
    /// The canonical text of the brackets, bounds and offset.
    pub text: String,
}

/// `_time:week_range[Mon, Fri] offset 2h`: some days of every week.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WeekRange {
    /// First day, 0 for Sunday.
    pub start: i8,
    /// Last day, 6 for Saturday.
    pub end: i8,
    /// True if the range wraps around the end of Saturday, so that it starts later in the week than it ends.
    pub wraps: bool,
    /// UTC offset of the time zone, in nanoseconds. A magnitude of one day or more instead shifts the days later by
    /// this amount.
    pub offset: i64,
    /// The canonical text of the brackets, bounds and offset.
    pub text: String,
}

impl DayRange {
    /// True if the Unix timestamp `ns` is in the range.
    pub fn contains(&self, ns: i64) -> bool {
        let time = ns.saturating_add(self.offset).rem_euclid(DAY);
        in_cyclic_range(time, self.start, self.end, self.wraps)
    }
}

impl WeekRange {
    /// True if the Unix timestamp `ns` is in the range.
    pub fn contains(&self, ns: i64) -> bool {
        let local = match self.offset {
            zone if zone.saturating_abs() < DAY => ns.saturating_add(zone),
            shift => ns.saturating_sub(shift),
        };
        // 1970-01-01 was a Thursday, day 4.
        let day = (local.rem_euclid(WEEK) / DAY + 4) % 7;
        in_cyclic_range(day, self.start.into(), self.end.into(), self.wraps)
    }

    /// Advances the clock that determines day boundaries by another `nanos` nanoseconds.
    pub fn advance_clock(&mut self, nanos: i64) {
        let clock = match self.offset {
            zone if zone.saturating_abs() < DAY => zone,
            shift => shift.saturating_neg(),
        };
        let clock = clock.saturating_add(nanos);
        self.offset = clock.rem_euclid(DAY);
        let is_non_empty = if self.wraps {
            self.start <= 6 || self.end >= 0
        } else {
            self.start <= self.end
        };
        if is_non_empty {
            let earlier = |day: i8| (i64::from(day) - clock.div_euclid(DAY)).rem_euclid(7) as i8;
            (self.start, self.end) = (earlier(self.start), earlier(self.end));
            self.wraps = self.start > self.end;
        }
    }
}

fn in_cyclic_range(value: i64, start: i64, end: i64, wraps: bool) -> bool {
    if wraps {
        value >= start || value <= end
    } else {
        (start..=end).contains(&value)
    }
}

impl fmt::Display for TimeFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "_time:{}", self.text)
    }
}

impl fmt::Display for DayRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "_time:day_range{}", self.text)
    }
}

impl fmt::Display for WeekRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "_time:week_range{}", self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ast::LogsqlFilter;
    use crate::{ParseContext, parse_filter};
    use common_plan::query::scalar::{HOUR, parse_rfc3339};

    fn matches(filter: &str, time: &str) -> bool {
        let ns = parse_rfc3339(time).expect(time);
        match parse_filter(filter, &ParseContext::at(0)).expect(filter) {
            LogsqlFilter::DayRange(range) => range.contains(ns),
            LogsqlFilter::WeekRange(range) => range.contains(ns),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn day_and_week_ranges_handle_offsets_and_wraparound() {
        // 2024-05-06 was a Monday.
        for (filter, inside, outside) in [
            (
                "day_range[08:00, 18:00)",
                "2024-05-06T08:00:00Z",
                "2024-05-06T18:00:00Z",
            ),
            (
                "day_range[08:00, 18:00) offset 2h",
                "2024-05-06T06:00:00Z",
                "2024-05-06T16:00:00Z",
            ),
            (
                "day_range[08:00, 18:00) offset -5h30m",
                "2024-05-06T13:30:00Z",
                "2024-05-06T13:29:59Z",
            ),
            (
                "day_range[22:00, 06:00)",
                "2024-05-06T05:59:59Z",
                "2024-05-06T06:00:00Z",
            ),
            (
                "day_range[22:00, 06:00) offset 8h",
                "2024-05-06T14:00:00Z",
                "2024-05-06T13:59:59Z",
            ),
            (
                "day_range[22:00, 00:00)",
                "2024-05-06T23:59:59Z",
                "2024-05-06T00:00:00Z",
            ),
            ("week_range[Mon, Fri]", "2024-05-10T23:59:59Z", "2024-05-11T00:00:00Z"),
            (
                "week_range[Mon, Fri] offset 2h",
                "2024-05-05T22:00:00Z",
                "2024-05-10T22:00:00Z",
            ),
            (
                "week_range[Mon, Fri] offset -8h",
                "2024-05-11T07:59:59Z",
                "2024-05-06T07:59:59Z",
            ),
            ("week_range[Fri, Mon]", "2024-05-12T12:00:00Z", "2024-05-07T00:00:00Z"),
            ("week_range(Fri, Mon)", "2024-05-11T12:00:00Z", "2024-05-10T12:00:00Z"),
            ("week_range[Sat, Sun]", "2024-05-11T12:00:00Z", "2024-05-13T00:00:00Z"),
            ("week_range(Fri, Sun]", "2024-05-11T12:00:00Z", "2024-05-10T12:00:00Z"),
        ] {
            let filter = format!("_time:{filter}");
            assert!(matches(&filter, inside), "{filter} {inside}");
            assert!(!matches(&filter, outside), "{filter} {outside}");
        }
        for empty_range in [
            "day_range[08:00, 08:00)",
            "week_range(Mon, Tue)",
            "week_range(Sat, Sun)",
            "week_range[Mon, Mon)",
        ] {
            let filter = format!("_time:{empty_range}");
            for day in 0..7 {
                let time = format!("2024-05-{:02}T08:00:00Z", 6 + day);
                assert!(!matches(&filter, &time), "{filter} {time}");
            }
        }
    }

    proptest::proptest! {
        #[test]
        fn a_day_range_and_its_complement_cover_the_day(from in 0..24i64, to in 0..24i64, zone in -12..=14i64, time: i32) {
            proptest::prop_assume!(from != to);
            let ns = i64::from(time) * 1_000_000_000;
            let part = |from, to| {
                let filter = format!("_time:day_range[{from:02}:00, {to:02}:00) offset {zone}h");
                match parse_filter(&filter, &ParseContext::at(0)).expect("valid") {
                    LogsqlFilter::DayRange(range) => range.contains(ns),
                    other => panic!("{other:?}"),
                }
            };
            let hour = (ns + zone * HOUR).rem_euclid(DAY) / HOUR;
            let inside = if from < to { (from..to).contains(&hour) } else { hour >= from || hour < to };
            proptest::prop_assert_eq!((part(from, to), part(to, from)), (inside, !inside));
        }
    }
}
