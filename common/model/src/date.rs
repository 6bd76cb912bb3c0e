//! UTC days: arithmetic, and parsing and formatting as ISO 8601 dates.

use crate::calendar;
use crate::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::{Add, Sub};
use std::str::FromStr;

/// A UTC day, stored as days since 1970-01-01 and formatted like `2026-12-20`. It is serialized as the number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Date(pub u32);

impl Date {
    /// 1970-01-01, the default. As a lower bound, it excludes nothing.
    pub const MIN: Self = Self(0);
    /// Later than the day of any timestamp.
    pub const MAX: Self = Self(u32::MAX);

    /// The day of a time in seconds since the Unix epoch.
    pub fn from_unix_secs(secs: u64) -> Self {
        u32::try_from(secs / 86_400).map_or(Self::MAX, Self)
    }

    /// The midnight that starts this day. Saturates for days that are too late for a timestamp.
    pub fn start(self) -> UnixNanos {
        UnixNanos(u64::from(self.0).saturating_mul(NANOS_PER_DAY))
    }

    /// The last nanosecond of this day. Saturates like [`Self::start`].
    pub fn end(self) -> UnixNanos {
        UnixNanos(self.start().0.saturating_add(NANOS_PER_DAY - 1))
    }

    pub fn time_range(self) -> TimeRange {
        TimeRange::new(self.start(), self.end())
    }

    pub const fn saturating_add(self, days: u32) -> Self {
        Self(self.0.saturating_add(days))
    }

    pub const fn saturating_sub(self, days: u32) -> Self {
        Self(self.0.saturating_sub(days))
    }

    /// The number of days from `earlier` to this day, or 0 if `earlier` is later.
    pub fn days_since(self, earlier: Self) -> u32 {
        self.0.saturating_sub(earlier.0)
    }

    /// The number of days between two days, in either order.
    pub fn abs_diff(self, other: Self) -> u32 {
        self.0.abs_diff(other.0)
    }

    /// Iterates from this day to `last`, inclusive. A range of dates is not an iterator in stable Rust.
    pub fn through(self, last: Self) -> impl DoubleEndedIterator<Item = Self> + Clone {
        (self.0..=last.0).map(Self)
    }

    /// Iterates from this day to the day before `end`.
    pub fn until(self, end: Self) -> impl DoubleEndedIterator<Item = Self> + Clone {
        (self.0..end.0).map(Self)
    }
}

impl Add<u32> for Date {
    type Output = Self;

    fn add(self, days: u32) -> Self {
        Self(self.0 + days)
    }
}

impl Sub<u32> for Date {
    type Output = Self;

    fn sub(self, days: u32) -> Self {
        Self(self.0 - days)
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date = calendar::CalendarDate::from_days(self.0.into());
        write!(f, "{:04}-{:02}-{:02}", date.year, date.month, date.day)
    }
}

/// The string is not a valid date.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected a date in 1970 or later, such as 2026-12-20, got {0:?}")]
pub struct DateError(String);

impl FromStr for Date {
    type Err = DateError;

    fn from_str(text: &str) -> Result<Self, DateError> {
        let parts: Option<Vec<i64>> = text.split('-').map(|part| part.parse().ok()).collect();
        let date = match parts.as_deref() {
            Some(&[year @ 0..=9999, month, day]) => calendar::CalendarDate::new(year, month, day),
            _ => None,
        };
        let date = date.and_then(|date| u32::try_from(date.days()).ok()).map(Self);
        // Accept only the canonical form: other spellings are usually mistakes.
        let date = date.filter(|date| date.to_string() == text);
        date.ok_or_else(|| DateError(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_range_covers_exactly_one_day() {
        let day = Date(20_807);
        assert_eq!((day.start().day(), day.end().day()), (day, day));
        assert_eq!(day.end().0 + 1, (day + 1).start().0);
        assert_eq!(Date::MAX.time_range(), TimeRange::new(UnixNanos::MAX, UnixNanos::MAX));
    }

    #[test]
    fn dates_round_trip() {
        for (day, text) in [
            (0, "1970-01-01"),
            (11_016, "2000-02-29"),
            (19_782, "2024-02-29"),
            (19_783, "2024-03-01"),
            (20_807, "2026-12-20"),
        ] {
            assert_eq!((Date(day).to_string(), text.parse()), (text.to_owned(), Ok(Date(day))));
        }
        for day in (0..80_000).step_by(7) {
            assert_eq!(Date(day).to_string().parse(), Ok(Date(day)));
        }
        for invalid in [
            "",
            "2026-02-30",
            "2025-02-29",
            "20261220",
            "2026-1-1",
            "1969-12-31",
            "2026-12-20T00",
        ] {
            assert!(invalid.parse::<Date>().is_err(), "{invalid}");
        }
    }
}
