//! Translates conditions on the duration into ranges of histogram buckets.

use crate::leaf::filter::matching_int_range;
use common_plan::query::{Column, SpanField, SpanFilter};
use std::ops::RangeInclusive;
use vtstorage_format::rollup::buckets;

/// Consecutive histogram buckets. `end` is exclusive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct BucketRange {
    pub(super) start: u16,
    pub(super) end: u16,
}

impl BucketRange {
    pub(super) const ALL: Self = Self {
        start: 0,
        end: u16::MAX,
    };
    /// All durations but 0.
    pub(super) const POSITIVE: Self = Self {
        start: 1,
        end: u16::MAX,
    };

    /// Returns the buckets that hold exactly these durations, if there are such buckets.
    pub(super) fn exactly(nanos: RangeInclusive<i128>) -> Option<Self> {
        let boundary = |nanos: i128| match i64::try_from(nanos.max(0)) {
            // Rollups never contain a duration above `i64::MAX`, so this bound is past their last bucket.
            Err(_) => Some(u16::MAX),
            Ok(nanos) => {
                let bucket = buckets::bucket_of(nanos.cast_unsigned());
                (buckets::start(bucket) == nanos.cast_unsigned()).then_some(bucket)
            }
        };
        Some(Self {
            start: boundary(*nanos.start())?,
            end: boundary(nanos.end().saturating_add(1))?,
        })
    }

    pub(super) fn intersection(self, other: Self) -> Self {
        Self {
            start: self.start.max(other.start),
            end: self.end.min(other.end),
        }
    }
}

/// Splits a filter into the buckets that its conditions on the duration select, and the other conditions. Returns
/// `None` if a threshold is not a bucket boundary.
pub(super) fn split_filter(filter: &SpanFilter) -> Option<(BucketRange, SpanFilter)> {
    match filter {
        SpanFilter::And(filters) => filters
            .iter()
            .try_fold((BucketRange::ALL, SpanFilter::All), |all, filter| {
                let (durations, rest) = split_filter(filter)?;
                Some((all.0.intersection(durations), all.1.and(rest)))
            }),
        SpanFilter::Test(column @ Column::Field(SpanField::Duration), predicate) => {
            let durations = BucketRange::exactly(matching_int_range(column, predicate)?)?;
            Some((durations, SpanFilter::All))
        }
        other => Some((BucketRange::ALL, other.clone())),
    }
}
