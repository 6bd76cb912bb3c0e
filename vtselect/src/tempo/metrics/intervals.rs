//! When the numbers of an answer are of, and which of them a span belongs to.

use common::query::scalar::{Bucket, BucketSize};
use common::time::{TimeRange, UnixNanos};

const SECOND: u64 = 1_000_000_000;
const MINUTE: u64 = 60 * SECOND;

/// The most numbers in a series.
const MAX_INTERVALS: u64 = 10_000;

/// How long spans take to come: they are sent once they have ended, in batches.
const UNDER_WAY: u64 = 30 * SECOND;

/// Intervals of one length, in nanoseconds. Each is called by its end, which belongs to it, and begins after the one before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Intervals {
    start: u64,
    end: u64,
    step: u64,
    is_instant: bool,
    /// Whether a span counts that begins exactly with the first of them
    has_start: bool,
}

impl Intervals {
    /// One interval with both of its ends.
    pub fn instant(start: u64, end: u64) -> Self {
        Self {
            start,
            end,
            step: end.saturating_sub(start).max(1),
            is_instant: true,
            has_start: true,
        }
    }

    /// The same without its start, which belongs to the interval before: side by side, they count each span once.
    pub fn without_start(self) -> Self {
        let has_start = false;
        Self { has_start, ..self }
    }

    /// Those that cover a range: it is widened to whole steps.
    pub fn of(start: u64, end: u64, step: u64) -> Self {
        let step = step.max(1);
        Self {
            start: start / step * step,
            end: end.div_ceil(step).saturating_mul(step),
            step,
            is_instant: false,
            has_start: false,
        }
    }

    /// Those of an answer: the one before the range is among them, so that lines begin at its edge. The last one is over, and its spans
    /// have come: alerts judge the last number, which must not be a part of the truth.
    ///
    /// # Errors
    /// With what to ask for where there would be too many, or none.
    pub fn of_answer(start: u64, end: u64, step: u64, now: u64) -> Result<Self, String> {
        let shown = |nanos: u64| crate::go::duration::format(nanos.cast_signed());
        let least = end.saturating_sub(start).div_ceil(MAX_INTERVALS);
        if step < least {
            return Err(format!(
                "step of {} is too small, minimum step for given range is {}",
                shown(step),
                shown(least)
            ));
        }
        let complete = now.saturating_sub(UNDER_WAY);
        if start >= complete {
            return Err(format!(
                "start is less than {} ago, and spans for that time are still arriving: use an earlier start",
                shown(UNDER_WAY)
            ));
        }
        let mut intervals = Self::of(start.saturating_sub(step), end, step);
        if intervals.end > complete {
            intervals.end = complete / intervals.step * intervals.step;
        }
        Ok(intervals)
    }

    /// The same in pieces, the oldest first. Each is half as long as the one before, but for the last.
    pub fn in_halves(self, most: usize) -> Vec<Self> {
        let (mut pieces, mut rest) = (Vec::new(), self);
        while pieces.len() + 1 < most && rest.len() > 1 {
            let middle = rest.time(rest.len().div_ceil(2) - 1);
            pieces.push(Self { end: middle, ..rest });
            rest.start = middle;
        }
        pieces.push(rest);
        pieces
    }

    /// These and the ones that begin where they end.
    pub fn followed_by(self, later: Self) -> Self {
        Self { end: later.end, ..self }
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        match self.is_instant {
            true => 1,
            false => (self.end.saturating_sub(self.start) / self.step) as usize,
        }
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The time that an interval is called by.
    pub fn time(&self, interval: usize) -> u64 {
        match self.is_instant {
            true => self.end,
            false => self.start + (interval as u64 + 1) * self.step,
        }
    }

    /// The interval of a span that starts then.
    pub fn place(&self, start: u64) -> Option<usize> {
        let TimeRange { start: first, end } = self.range();
        let after = start.checked_sub(first.0).filter(|_| start <= end.0)?;
        Some(if self.is_instant {
            0
        } else {
            (after / self.step) as usize
        })
    }

    /// When the spans of all of them start.
    pub fn range(&self) -> TimeRange {
        let start = self.start + u64::from(!self.has_start);
        TimeRange {
            start: UnixNanos(start),
            end: UnixNanos(self.end),
        }
    }

    /// What puts the starts of spans into intervals: [`Self::place`] knows the start of a bucket, too.
    pub fn bucket(&self) -> Option<Bucket> {
        let first = self.range().start.0;
        // Exact: a step is far below 2^53 nanoseconds, unless it is as long as all of time.
        (!self.is_instant).then_some(Bucket {
            size: BucketSize::Number(self.step as f64),
            offset: (first % self.step) as f64,
        })
    }

    /// The length of one.
    pub fn seconds(&self) -> f64 {
        self.step as f64 / SECOND as f64
    }
}

/// The step for a range whose request names none: some 240 of them, each of a round length.
pub fn default_step(range: u64) -> u64 {
    const UNITS: [u64; 6] = [60 * MINUTE, 5 * MINUTE, MINUTE, 15 * SECOND, 5 * SECOND, SECOND];
    const SHORT: u64 = SECOND / 20;
    let step = range / 240;
    let least = if range < MINUTE { SHORT } else { SECOND };
    let unit = UNITS.into_iter().find(|unit| *unit <= step).unwrap_or(least);
    (step / unit * unit).max(least)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn intervals_end_with_their_times() {
        let ten = Intervals::of(13, 45, 10);
        assert_eq!((ten.len(), ten.time(0), ten.time(3)), (4, 20, 50));
        let places: Vec<_> = [10, 11, 20, 21, 50, 51].map(|start| ten.place(start)).to_vec();
        assert_eq!(places, [None, Some(0), Some(0), Some(1), Some(3), None]);
        let one = Intervals::instant(13, 45);
        assert_eq!((one.len(), one.time(0), one.seconds()), (1, 45, 32e-9));
        assert_eq!(
            [12, 13, 45, 46].map(|start| one.place(start)),
            [None, Some(0), Some(0), None]
        );
        let beside = one.without_start();
        assert_eq!(
            ([13, 14, 45].map(|start| beside.place(start)), beside.seconds()),
            ([None, Some(0), Some(0)], one.seconds())
        );
    }

    #[test]
    fn steps_are_round_and_not_too_many() {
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
        assert!(Intervals::of_answer(0, 60 * SECOND, 6_000_000, 3_600 * SECOND).is_ok());
        let refused = Intervals::of_answer(0, 60 * SECOND, 1_000_000, 3_600 * SECOND);
        assert_eq!(
            refused,
            Err("step of 1ms is too small, minimum step for given range is 6ms".to_owned())
        );
    }

    #[test]
    fn the_last_interval_is_over() {
        let last = |start: u64, end: u64, now: u64| {
            let intervals = Intervals::of_answer(start * SECOND, end * SECOND, MINUTE, now * SECOND)?;
            assert!(!intervals.is_empty(), "{intervals:?}");
            Ok::<_, String>(intervals.time(intervals.len() - 1) / SECOND)
        };
        // What is long over is given to the end of the step.
        assert_eq!(last(600, 1_210, 3_600), Ok(1_260));
        // At 20:29, spans of the last half minute are still coming; at 20:30, those of the last whole minute are there.
        assert_eq!(last(600, 1_229, 1_229), Ok(1_140));
        assert_eq!(last(600, 1_230, 1_230), Ok(1_200));
        assert_eq!(last(600, 9_999, 1_230), Ok(1_200));
        // Of a short time there is the interval before.
        assert_eq!(last(1_190, 1_230, 1_230), Ok(1_200));
        let refused = last(1_210, 1_230, 1_230).unwrap_err();
        assert!(refused.contains("less than 30s ago"), "{refused}");
    }

    proptest! {
        #[test]
        fn buckets_are_intervals(start in 0..1_000u64, length in 1..1_000u64, step in 1..50u64, at in 0..2_000u64) {
            let base = 1_700_000_000_000_000_000;
            let intervals = Intervals::of(base + start, base + start + length, step);
            let at = base + at;
            prop_assume!(intervals.range().contains(UnixNanos(at)));
            let bucket = intervals.bucket().unwrap().truncate_time(at as i64);
            let place = intervals.place(at).unwrap();
            prop_assert_eq!(intervals.place(bucket as u64), Some(place));
            prop_assert!(at <= intervals.time(place) && at + step > intervals.time(place));
        }
    }
}
