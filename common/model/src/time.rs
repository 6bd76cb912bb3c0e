//! Timestamps and time ranges, in nanoseconds since the Unix epoch.

use crate::date::Date;
use serde::{Deserialize, Serialize};
use std::time::{SystemTime, UNIX_EPOCH};

/// Nanoseconds since the Unix epoch, as used by OTLP.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, Serialize, Deserialize)]
pub struct UnixNanos(pub u64);

/// Nanoseconds in a UTC day: the width of a partition.
pub const NANOS_PER_DAY: u64 = 86_400 * 1_000_000_000;

impl UnixNanos {
    pub const MAX: Self = Self(u64::MAX);

    /// The current wall clock time, or 0 if it is before 1970.
    pub fn now() -> Self {
        SystemTime::now().into()
    }

    pub fn from_micros(micros: u64) -> Self {
        Self(micros.saturating_mul(1_000))
    }

    pub fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000_000))
    }

    pub fn from_secs(secs: u64) -> Self {
        Self(secs.saturating_mul(1_000_000_000))
    }

    /// The UTC day that contains this time.
    pub fn day(self) -> Date {
        Date((self.0 / NANOS_PER_DAY) as u32)
    }

    pub fn saturating_sub(self, by: std::time::Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(by.as_nanos()).unwrap_or(u64::MAX)))
    }

    pub fn saturating_add(self, by: std::time::Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(by.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl From<SystemTime> for UnixNanos {
    /// Times before 1970 become 0.
    fn from(time: SystemTime) -> Self {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
    }
}

/// An inclusive range of span start times.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TimeRange {
    pub start: UnixNanos,
    pub end: UnixNanos,
}

impl TimeRange {
    /// The unbounded range.
    pub const ALL: Self = Self {
        start: UnixNanos(0),
        end: UnixNanos::MAX,
    };

    pub fn new(start: UnixNanos, end: UnixNanos) -> Self {
        Self { start, end }
    }

    pub fn contains(&self, time: UnixNanos) -> bool {
        self.start <= time && time <= self.end
    }

    /// True if the inclusive range from `first` to `last` overlaps this range.
    pub fn overlaps(&self, first: UnixNanos, last: UnixNanos) -> bool {
        self.start <= last && first <= self.end
    }

    pub fn is_empty(&self) -> bool {
        self.start > self.end
    }

    /// Returns the shortest range that contains both.
    #[must_use]
    pub fn hull(self, other: Self) -> Self {
        Self::new(self.start.min(other.start), self.end.max(other.end))
    }

    /// Extends the range by `margin` at both ends.
    #[must_use]
    pub fn widened(self, margin: std::time::Duration) -> Self {
        Self::new(self.start.saturating_sub(margin), self.end.saturating_add(margin))
    }

    /// Returns the part of the range after `time`, if there is any.
    pub fn after(&self, time: UnixNanos) -> Option<Self> {
        (time < self.end).then(|| Self::new(UnixNanos(time.0 + 1).max(self.start), self.end))
    }

    /// Sorts ranges, and combines those that overlap.
    pub fn disjoint_union(mut ranges: Vec<Self>) -> Vec<Self> {
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|later, earlier| {
            let overlaps = later.start <= earlier.end;
            if overlaps {
                earlier.end = earlier.end.max(later.end);
            }
            overlaps
        });
        ranges
    }
}
