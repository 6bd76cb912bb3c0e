//! Tells the records of one span from different spans with the same identity. CI exporters produce the latter: they
//! derive ids from job names and have times in whole seconds.

use super::precision::TimePrecision;
use crate::span::StatusCode;

/// When and how a span ended, according to one record.
///
/// To divide records with the same identity into spans, sort them by descending ending. A record then belongs to the
/// previous span if that span's first record [supersedes](Self::supersedes) it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct SpanEnding {
    /// In nanoseconds
    pub duration: u64,
    pub status: StatusCode,
}

impl SpanEnding {
    /// True if `earlier` may be a copy or an earlier state of this record. A record with a duration and a status is
    /// final, so one that ends later is another span.
    ///
    /// Records with the same duration are always one span, because replicas compare rows by identity and duration.
    pub fn supersedes(self, earlier: Self) -> bool {
        // With times in whole seconds, a job that fails at once has no duration.
        let contradicts_failure = earlier.status == StatusCode::ERROR && self.status == StatusCode::OK;
        let is_final = earlier.status != StatusCode::UNSET && (earlier.duration > 0 || contradicts_failure);
        !is_final || self.duration.abs_diff(earlier.duration) <= self.rounding_error().max(earlier.rounding_error())
    }

    /// True if one span may have both endings, in either order.
    pub(crate) fn is_compatible_with(self, other: Self) -> bool {
        self.max(other).supersedes(self.min(other))
    }

    fn rounding_error(self) -> u64 {
        TimePrecision::from_times(&[self.duration]).duration_error()
    }
}
