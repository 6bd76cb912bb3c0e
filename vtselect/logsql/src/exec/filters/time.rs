//! Filters on a row's timestamp, which is an RFC 3339 string or Unix nanoseconds.

use crate::ast::{DayRange, WeekRange};
use crate::value::{LogsqlTimeRange, parse_int, parse_rfc3339};

/// A condition on a row's timestamp.
#[derive(Debug, Clone)]
pub(super) enum RowTimePredicate {
    Range(LogsqlTimeRange),
    Day(DayRange),
    Week(WeekRange),
}

impl RowTimePredicate {
    /// Returns false if the string is not a valid timestamp.
    pub(super) fn matches(&self, time: &str) -> bool {
        let Some(ns) = parse_rfc3339(time).or_else(|| parse_int(time)) else {
            return false;
        };
        match self {
            Self::Range(range) => (range.start..=range.end).contains(&ns),
            Self::Day(range) => range.contains(ns),
            Self::Week(range) => range.contains(ns),
        }
    }
}
