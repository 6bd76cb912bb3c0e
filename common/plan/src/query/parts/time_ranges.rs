//! Sets of span start times.

use crate::query::{Column, Predicate, SpanField, SpanFilter};
use common_model::time::{TimeRange, UnixNanos};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A set of times, stored as disjoint, non-empty ranges in ascending order.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct TimeRanges(Vec<TimeRange>);

impl TimeRanges {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = TimeRange> + '_ {
        self.0.iter().copied()
    }

    /// Returns the range from the first time to the last, or `None` if the set is empty.
    pub fn bounds(&self) -> Option<TimeRange> {
        Some(TimeRange::new(self.0.first()?.start, self.0.last()?.end))
    }

    pub fn contains(&self, time: UnixNanos) -> bool {
        self.overlaps(TimeRange::new(time, time))
    }

    pub fn overlaps(&self, other: TimeRange) -> bool {
        let next = self.0.partition_point(|range| range.end < other.start);
        self.0.get(next).is_some_and(|range| range.start <= other.end)
    }

    /// Extends each range at both ends.
    #[must_use]
    pub fn widened(&self, before: Duration, after: Duration) -> Self {
        let widen =
            |range: TimeRange| TimeRange::new(range.start.saturating_sub(before), range.end.saturating_add(after));
        self.iter().map(widen).collect()
    }

    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        self.iter().chain(other.iter()).collect()
    }

    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.without(&other.complement())
    }

    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        self.complement().union(other).complement()
    }

    /// Returns all times that are not in the set.
    #[must_use]
    pub fn complement(&self) -> Self {
        let mut gaps = Vec::new();
        let mut next = Some(0);
        for range in &self.0 {
            if let Some(first) = next.filter(|first| *first < range.start.0) {
                gaps.push(TimeRange::new(UnixNanos(first), UnixNanos(range.start.0 - 1)));
            }
            next = range.end.0.checked_add(1);
        }
        gaps.extend(next.map(|first| TimeRange::new(UnixNanos(first), UnixNanos(u64::MAX))));
        Self(gaps)
    }

    /// Returns a filter for the spans that start at one of these times.
    pub fn to_filter(&self) -> SpanFilter {
        let starts_within = |range: TimeRange| {
            let min = range.start.0.into();
            let max = range.end.0.into();
            SpanFilter::Test(Column::Field(SpanField::Start), Predicate::Int { min, max })
        };
        SpanFilter::any(self.iter().map(starts_within).collect())
    }
}

impl From<TimeRange> for TimeRanges {
    fn from(range: TimeRange) -> Self {
        std::iter::once(range).collect()
    }
}

impl FromIterator<TimeRange> for TimeRanges {
    fn from_iter<I: IntoIterator<Item = TimeRange>>(ranges: I) -> Self {
        let mut ranges: Vec<TimeRange> = ranges.into_iter().filter(|range| !range.is_empty()).collect();
        ranges.sort_unstable_by_key(|range| range.start);
        let mut merged: Vec<TimeRange> = Vec::new();
        for range in ranges {
            match merged.last_mut() {
                Some(last) if range.start.0 <= last.end.0.saturating_add(1) => last.end = last.end.max(range.end),
                _ => merged.push(range),
            }
        }
        Self(merged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ranges: &[(u64, u64)]) -> TimeRanges {
        let range = |(start, end): &(u64, u64)| TimeRange::new(UnixNanos(*start), UnixNanos(*end));
        ranges.iter().map(range).collect()
    }

    #[test]
    fn time_ranges_behave_as_sets() {
        let times = set(&[(20, 30), (0, 5), (6, 10), (22, 23), (50, 40)]);
        assert_eq!(times, set(&[(0, 10), (20, 30)]));
        assert!(times.contains(UnixNanos(10)) && !times.contains(UnixNanos(11)));
        assert_eq!(times.complement(), set(&[(11, 19), (31, u64::MAX)]));
        assert_eq!(times.complement().complement(), times);
        assert_eq!(times.intersection(&set(&[(10, 25)])), set(&[(10, 10), (20, 25)]));
        assert!(times.intersection(&TimeRanges::default()).is_empty());
        assert_eq!(times.widened(Duration::MAX, Duration::ZERO), set(&[(0, 30)]));
    }
}
