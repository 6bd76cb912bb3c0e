//! Time in equal steps: that which is shown, and some before it, which tells what is usual.

use common::query::scalar::{Bucket, BucketSize};
use common::query::{Column, GroupKey, KeyValue, SpanField};
use common::time::{TimeRange, UnixNanos};
use std::ops::Range;

pub(super) const MINUTE: u64 = 60_000_000_000;

/// The last minutes are judged against so many, however short the range that is shown.
const RECENT_MINUTES: u64 = 180;

/// Steps that begin at multiples of their length. The last one may be cut short.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Steps {
    first: u64,
    /// Nanoseconds
    length: u64,
    end: UnixNanos,
}

impl Steps {
    /// Those that `range` lies in; `length` is in nanoseconds.
    pub(super) fn new(range: TimeRange, length: u64) -> Self {
        let length = length.max(1);
        Self {
            first: range.start.min(range.end).0 / length * length,
            length,
            end: range.end,
        }
    }

    /// About `count` steps of whole minutes.
    pub(super) fn of_minutes(range: TimeRange, count: u64) -> Self {
        let minutes = (range.end.0.saturating_sub(range.start.0) / MINUTE).div_ceil(count);
        Self::new(range, minutes.max(1) * MINUTE)
    }

    /// The minutes before the end of `shown`.
    pub(super) fn recent(shown: TimeRange) -> Self {
        let start = UnixNanos(shown.end.0.saturating_sub(RECENT_MINUTES * MINUTE));
        Self::new(TimeRange::new(start, shown.end), MINUTE)
    }

    /// All of `shown` and as much before it, where the recent minutes leave too little before it.
    pub(super) fn long(shown: TimeRange) -> Option<Self> {
        let is_long = shown.end.0.saturating_sub(shown.start.0) > RECENT_MINUTES * MINUTE / 3 * 2;
        is_long.then(|| Self::of_minutes(TimeRange::new(before(shown, 0).start, shown.end), RECENT_MINUTES))
    }

    pub(super) fn count(self) -> usize {
        self.place(self.end) + 1
    }

    /// The step of a moment; the first one for what is earlier.
    pub(super) fn place(self, at: UnixNanos) -> usize {
        (at.min(self.end).0.saturating_sub(self.first) / self.length) as usize
    }

    pub(super) fn start(self, step: usize) -> UnixNanos {
        UnixNanos(self.first.saturating_add(self.length.saturating_mul(step as u64)))
    }

    pub(super) fn all(self) -> TimeRange {
        TimeRange::new(UnixNanos(self.first), self.end)
    }

    pub(super) fn range(self, steps: &Range<usize>) -> TimeRange {
        let end = UnixNanos(self.start(steps.end).0.saturating_sub(1));
        TimeRange::new(self.start(steps.start), end.min(self.end))
    }

    pub(super) fn bucket(self) -> Bucket {
        Bucket {
            size: BucketSize::Number(self.length as f64),
            offset: 0.0,
        }
    }

    /// What groups spans by steps.
    pub(super) fn key(self) -> GroupKey {
        GroupKey {
            column: Column::Field(SpanField::Start),
            bucket: Some(self.bucket()),
        }
    }

    /// The step that a part of a group's key stands for.
    pub(super) fn of_key(self, key: Option<KeyValue<'_>>) -> usize {
        match key {
            Some(KeyValue::Int(start)) => self.place(UnixNanos(start.max(0).cast_unsigned())),
            _ => 0,
        }
    }
}

/// The time before `range`: as long as it, and at least `least` nanoseconds.
pub(super) fn before(range: TimeRange, least: u64) -> TimeRange {
    let length = range.end.0.saturating_sub(range.start.0).max(least);
    let [start, end] = [length, 1].map(|earlier| UnixNanos(range.start.0.saturating_sub(earlier)));
    TimeRange::new(start, end)
}
