//! The time intervals of a metrics query, and the mapping from span start times to intervals.

use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::scalar::{BucketSize, BucketSpec};

const SECOND: u64 = 1_000_000_000;
const MINUTE: u64 = 60 * SECOND;

/// Maximum number of data points in a series.
const MAX_INTERVALS: u64 = 10_000;

/// Time allowed for spans to arrive. Spans are sent only after they end, and in batches.
const INGESTION_DELAY: u64 = 30 * SECOND;

/// Consecutive intervals of equal length, in nanoseconds. Each interval excludes its start, includes its end, and uses
/// its end as its timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MetricsIntervals {
    start: u64,
    end: u64,
    step: u64,
    is_instant: bool,
    /// True if a span that starts exactly at `start` is counted.
    includes_start: bool,
}

/// The reason why a range cannot be divided into intervals. Steps are in nanoseconds.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum MetricsRangeError {
    #[error("step of {} is too small, minimum step for given range is {}", format_duration(*.step), format_duration(*.min_step))]
    StepTooSmall { step: u64, min_step: u64 },
    #[error(
        "start is less than {} ago, and spans for that time are still arriving: use an earlier start",
        format_duration(INGESTION_DELAY)
    )]
    StartTooRecent,
}

fn format_duration(nanos: u64) -> String {
    vtselect_go_formats::duration::format(nanos.cast_signed())
}

/// Fails if the step would divide the range into too many intervals.
fn check_step(start: u64, end: u64, step: u64) -> Result<(), MetricsRangeError> {
    let min_step = end.saturating_sub(start).div_ceil(MAX_INTERVALS);
    if step < min_step {
        return Err(MetricsRangeError::StepTooSmall { step, min_step });
    }
    Ok(())
}

impl MetricsIntervals {
    /// Returns a single interval that includes both `start` and `end`.
    pub fn instant(start: u64, end: u64) -> Self {
        Self {
            start,
            end,
            step: end.saturating_sub(start).max(1),
            is_instant: true,
            includes_start: true,
        }
    }

    /// Excludes the start, which belongs to the previous interval, so that adjacent ranges count each span once.
    pub fn without_start(self) -> Self {
        let includes_start = false;
        Self { includes_start, ..self }
    }

    /// Returns the intervals that cover a range, which is widened to whole steps.
    pub fn covering(start: u64, end: u64, step: u64) -> Self {
        let step = step.max(1);
        Self {
            start: start / step * step,
            end: end.div_ceil(step).saturating_mul(step),
            step,
            is_instant: false,
            includes_start: false,
        }
    }

    /// Returns the intervals of a range query. They include the interval before the range, so that chart lines begin at
    /// its edge. The last interval has ended and its spans have arrived, because alerts evaluate the last value and it
    /// must not be incomplete.
    ///
    /// # Errors
    /// Fails if there would be too many intervals, or none. The message says how to change the request.
    pub fn for_range_query(start: u64, end: u64, step: u64, now: u64) -> Result<Self, MetricsRangeError> {
        check_step(start, end, step)?;
        let complete_until = now.saturating_sub(INGESTION_DELAY);
        if start >= complete_until {
            return Err(MetricsRangeError::StartTooRecent);
        }
        let mut intervals = Self::covering(start.saturating_sub(step), end, step);
        if intervals.end > complete_until {
            intervals.end = complete_until / intervals.step * intervals.step;
        }
        Ok(intervals)
    }

    /// Like [`Self::for_range_query`], but includes the interval that has not ended yet. Clients of `compare()` add up
    /// the intervals, and the step may be as long as the whole range.
    ///
    /// # Errors
    /// Fails if there would be too many intervals, or if the range is in the future.
    pub fn for_comparison(start: u64, end: u64, step: u64, now: u64) -> Result<Self, MetricsRangeError> {
        check_step(start, end, step)?;
        if start >= now {
            return Err(MetricsRangeError::StartTooRecent);
        }
        Ok(Self::covering(start.saturating_sub(step), end.min(now), step))
    }

    /// Splits the intervals into at most `max_parts` parts, oldest first. Each part except the last is half as long as
    /// the previous one.
    pub fn split_by_halving(self, max_parts: usize) -> Vec<Self> {
        let mut parts = Vec::new();
        let mut rest = self;
        while parts.len() + 1 < max_parts && rest.len() > 1 {
            let middle = rest.timestamp(rest.len().div_ceil(2) - 1);
            parts.push(Self { end: middle, ..rest });
            rest.start = middle;
        }
        parts.push(rest);
        parts
    }

    /// Concatenates these intervals with `later`, which must begin where they end.
    pub fn followed_by(self, later: Self) -> Self {
        Self { end: later.end, ..self }
    }

    /// Returns the number of intervals.
    pub fn len(&self) -> usize {
        if self.is_instant {
            1
        } else {
            (self.end.saturating_sub(self.start) / self.step) as usize
        }
    }

    /// Returns true if there are no intervals.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the timestamp of an interval, which is its end.
    pub fn timestamp(&self, interval: usize) -> u64 {
        if self.is_instant {
            self.end
        } else {
            self.start + (interval as u64 + 1) * self.step
        }
    }

    /// Returns the index of the interval that contains the span start time `start`.
    pub fn index_of(&self, start: u64) -> Option<usize> {
        let TimeRange { start: first, end } = self.range();
        let offset = start.checked_sub(first.0).filter(|_| start <= end.0)?;
        Some(if self.is_instant {
            0
        } else {
            (offset / self.step) as usize
        })
    }

    /// Returns the range of span start times that the intervals cover.
    pub fn range(&self) -> TimeRange {
        let start = self.start + u64::from(!self.includes_start);
        TimeRange {
            start: UnixNanos(start),
            end: UnixNanos(self.end),
        }
    }

    /// Returns the bucketing that groups span start times into these intervals. [`Self::index_of`] also accepts the
    /// start of such a bucket.
    pub fn bucket(&self) -> Option<BucketSpec> {
        let first = self.range().start.0;
        // The cast is exact: a step is far below 2^53 nanoseconds, unless it spans practically all of time.
        (!self.is_instant).then_some(BucketSpec {
            size: BucketSize::Number(self.step as f64),
            offset: (first % self.step) as f64,
        })
    }

    /// Returns the length of one interval in seconds.
    pub fn step_seconds(&self) -> f64 {
        self.step as f64 / SECOND as f64
    }

    pub fn step_nanos(&self) -> u64 {
        self.step
    }
}

/// Returns the step for a request that specifies none: a round duration that gives about 240 intervals.
pub fn default_step(range: u64) -> u64 {
    const UNITS: [u64; 6] = [60 * MINUTE, 5 * MINUTE, MINUTE, 15 * SECOND, 5 * SECOND, SECOND];
    const MIN_SHORT_RANGE_STEP: u64 = SECOND / 20;
    let step = range / 240;
    let min_step = if range < MINUTE { MIN_SHORT_RANGE_STEP } else { SECOND };
    let unit = UNITS.into_iter().find(|unit| *unit <= step).unwrap_or(min_step);
    (step / unit * unit).max(min_step)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn intervals_include_their_end_and_use_it_as_timestamp() {
        let ten = MetricsIntervals::covering(13, 45, 10);
        assert_eq!((ten.len(), ten.timestamp(0), ten.timestamp(3)), (4, 20, 50));
        let indices: Vec<_> = [10, 11, 20, 21, 50, 51].map(|start| ten.index_of(start)).to_vec();
        assert_eq!(indices, [None, Some(0), Some(0), Some(1), Some(3), None]);
        let one = MetricsIntervals::instant(13, 45);
        assert_eq!((one.len(), one.timestamp(0), one.step_seconds()), (1, 45, 32e-9));
        assert_eq!(
            [12, 13, 45, 46].map(|start| one.index_of(start)),
            [None, Some(0), Some(0), None]
        );
        let exclusive = one.without_start();
        assert_eq!(
            (
                [13, 14, 45].map(|start| exclusive.index_of(start)),
                exclusive.step_seconds()
            ),
            ([None, Some(0), Some(0)], one.step_seconds())
        );
    }

    #[test]
    fn default_steps_are_round_and_tiny_steps_are_rejected() {
        for (seconds, step) in [
            (60, 1.0),
            (1_800, 5.0),
            (3_600, 15.0),
            (86_400, 300.0),
            (30, 0.1),
            (1, 0.05),
        ] {
            assert_eq!(default_step(seconds * SECOND) as f64 / 1e9, step, "{seconds}");
        }
        assert!(MetricsIntervals::for_range_query(0, 60 * SECOND, 6_000_000, 3_600 * SECOND).is_ok());
        let rejected = MetricsIntervals::for_range_query(0, 60 * SECOND, 1_000_000, 3_600 * SECOND);
        assert_eq!(
            rejected.unwrap_err().to_string(),
            "step of 1ms is too small, minimum step for given range is 6ms"
        );
    }

    #[test]
    fn last_interval_is_always_complete() {
        let last = |start: u64, end: u64, now: u64| {
            let intervals = MetricsIntervals::for_range_query(start * SECOND, end * SECOND, MINUTE, now * SECOND)?;
            assert!(!intervals.is_empty(), "{intervals:?}");
            Ok::<_, MetricsRangeError>(intervals.timestamp(intervals.len() - 1) / SECOND)
        };
        // A range that ended long ago is extended to the end of its last step.
        assert_eq!(last(600, 1_210, 3_600), Ok(1_260));
        // At 20:29, spans of the last 30 seconds are still arriving. At 20:30, all spans of the last full minute have
        // arrived.
        assert_eq!(last(600, 1_229, 1_229), Ok(1_140));
        assert_eq!(last(600, 1_230, 1_230), Ok(1_200));
        assert_eq!(last(600, 9_999, 1_230), Ok(1_200));
        // A short range still gets the preceding interval.
        assert_eq!(last(1_190, 1_230, 1_230), Ok(1_200));
        let rejected = last(1_210, 1_230, 1_230).unwrap_err().to_string();
        assert!(rejected.contains("less than 30s ago"), "{rejected}");
    }

    proptest! {
        #[test]
        fn buckets_map_to_the_same_intervals(start in 0..1_000u64, length in 1..1_000u64, step in 1..50u64, at in 0..2_000u64) {
            let base = 1_700_000_000_000_000_000;
            let intervals = MetricsIntervals::covering(base + start, base + start + length, step);
            let at = base + at;
            prop_assume!(intervals.range().contains(UnixNanos(at)));
            let bucket = intervals.bucket().unwrap().truncate_time(at as i64);
            let index = intervals.index_of(at).unwrap();
            prop_assert_eq!(intervals.index_of(bucket as u64), Some(index));
            prop_assert!(at <= intervals.timestamp(index) && at + step > intervals.timestamp(index));
        }
    }
}
