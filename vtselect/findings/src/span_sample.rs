//! Bounds the number of spans that an analysis reads. Storage skips blocks by their time, so a sample consists of
//! windows of time. They get rarer with their age: the last minutes are seen in detail, and older data still provides a
//! baseline. Even a short window touches several blocks, so a sample may also keep only some traces, which are a small
//! part of each block.

use super::detector::AnomalyCandidate;
use super::impact::RECENT_NANOS;
use super::reader::{AnalysisReader, starts_in};
use super::time_series::{OperationSeries, spans_per_step};
use super::time_steps::{NANOS_PER_MINUTE, TimeSteps};
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::SpanFilter;
use common_plan::query::trace_sample::{self, HASH_RANGES};

/// A period is as long as its age divided by this.
const AGE_PER_PERIOD_LENGTH: u64 = 6;
/// The mean weight is read from windows with this many weighted spans.
const MAX_WEIGHED_SPANS: f64 = 20_000.0;

/// The number of stored spans per minute.
pub(super) struct SpanVolume {
    pub(super) minutes: TimeSteps,
    spans: Vec<f64>,
    pub(super) mean_weight: f64,
}

/// The end of a period of time.
#[derive(Clone, Copy)]
pub(super) struct TimeWindow {
    pub(super) range: TimeRange,
    pub(super) spans: f64,
    /// The fraction of the period's spans that it has
    pub(super) fraction: f64,
}

/// The spans of some traces in some windows of time.
pub(super) struct SpanSample {
    /// Newest first
    windows: Vec<TimeWindow>,
    traces: TraceShare,
}

/// A share of all traces, as a number of [hash ranges](trace_sample).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct TraceShare(u32);

impl TraceShare {
    pub(super) const ALL: Self = Self(HASH_RANGES);

    /// Returns the share that reduces `spans` to about `max_spans`, or else the smallest one.
    pub(super) fn to_reduce(spans: f64, max_spans: f64) -> Self {
        let ranges = (f64::from(HASH_RANGES) * max_spans / spans.max(max_spans)).round();
        Self((ranges as u32).max(1))
    }

    /// Returns the smallest share that has this trace.
    pub(super) fn including(trace: TraceId) -> Self {
        Self(trace_sample::hash_range(trace) + 1)
    }

    pub(super) fn fraction(self) -> f64 {
        f64::from(self.0) / f64::from(HASH_RANGES)
    }

    pub(super) fn filter(self) -> SpanFilter {
        trace_sample::filter(self.0)
    }
}

impl SpanVolume {
    /// Returns the volume of the spans in `all_series`, whose steps are `minutes`.
    pub(super) fn read(
        reader: &AnalysisReader<'_>,
        minutes: TimeSteps,
        all_series: &[OperationSeries],
    ) -> Result<Self, QueryError> {
        let mut volume = Self {
            minutes,
            spans: spans_per_step(all_series, minutes),
            mean_weight: 1.0,
        };
        // The series count weighted spans. Reading all weights would cost what the sample is meant to save.
        let sample = volume.sample(MAX_WEIGHED_SPANS);
        volume.mean_weight = reader.mean_weight(minutes.full_range(), sample.filter())?;
        volume.spans.iter_mut().for_each(|spans| *spans /= volume.mean_weight);
        Ok(volume)
    }

    pub(super) fn total(&self) -> f64 {
        self.spans.iter().sum()
    }

    /// Returns a sample with a window in each of the last minutes, and about 30 windows in all.
    pub(super) fn sample(&self, max_window_spans: f64) -> SpanSample {
        SpanSample {
            windows: self.windows(NANOS_PER_MINUTE, max_window_spans),
            traces: TraceShare::ALL,
        }
    }

    /// Divides the time into periods of at least `min_nanos`. Returns a window with at most about `max_spans` spans at
    /// the end of each period that has any, newest first.
    pub(super) fn windows(&self, min_nanos: u64, max_spans: f64) -> Vec<TimeWindow> {
        let periods = periods(self.minutes.full_range(), min_nanos);
        periods.filter_map(|period| self.window_in(period, max_spans)).collect()
    }

    fn window_in(&self, period: TimeRange, max_spans: f64) -> Option<TimeWindow> {
        let length = |range: TimeRange| (range.end.0.saturating_sub(range.start.0) + 1) as f64;
        let mut window = period;
        let mut total = 0.0;
        for index in (self.minutes.index_of(period.start)..=self.minutes.index_of(period.end)).rev() {
            let minute = self.minutes.range(&(index..index + 1));
            let part = TimeRange::new(minute.start.max(period.start), minute.end.min(period.end));
            let spans_per_nano = self.spans.get(index)? / length(minute);
            let missing = max_spans - total;
            total += spans_per_nano * length(part);
            if missing > 0.0 && total >= max_spans {
                window.start = UnixNanos(part.end.0.saturating_sub((missing / spans_per_nano) as u64)).max(part.start);
            }
        }
        (total > 0.0).then_some(TimeWindow {
            range: window,
            spans: total.min(max_spans),
            fraction: (max_spans / total).min(1.0),
        })
    }
}

/// Divides the range into periods, newest first.
fn periods(range: TimeRange, min_nanos: u64) -> impl Iterator<Item = TimeRange> {
    let ending_at = move |end: UnixNanos| {
        let length = (range.end.0.saturating_sub(end.0) / AGE_PER_PERIOD_LENGTH).max(min_nanos);
        TimeRange::new(UnixNanos(end.0.saturating_sub(length - 1)).max(range.start), end)
    };
    std::iter::successors(Some(ending_at(range.end)), move |later: &TimeRange| {
        (later.start > range.start).then(|| ending_at(UnixNanos(later.start.0 - 1)))
    })
}

impl SpanSample {
    /// Keeps only as many traces as have about `max_spans` spans.
    pub(super) fn thin(self, max_spans: f64) -> Self {
        let traces = TraceShare::to_reduce(self.windows.iter().map(|window| window.spans).sum(), max_spans);
        Self { traces, ..self }
    }

    /// True if it has all spans.
    pub(super) fn is_complete(&self) -> bool {
        self.traces == TraceShare::ALL && self.has_all_times()
    }

    fn has_all_times(&self) -> bool {
        self.windows.iter().all(|window| window.fraction >= 1.0)
    }

    pub(super) fn filter(&self) -> SpanFilter {
        if self.has_all_times() {
            return self.traces.filter();
        }
        let windows = self.windows.iter().map(|window| starts_in(window.range));
        self.traces.filter().and(SpanFilter::any(windows.collect()))
    }

    /// Returns a reader of the sampled spans.
    pub(super) fn restrict<'a>(&self, reader: &AnalysisReader<'a>) -> AnalysisReader<'a> {
        reader.restricted(self.filter())
    }

    /// Scales the counts of a candidate that was found in this sample up to all spans.
    pub(super) fn extrapolate(&self, candidate: &mut AnomalyCandidate) {
        scale_counts(candidate, |range| self.weight_in(range));
    }

    /// Like [`Self::extrapolate`], if rollups have counted some spans outside the sample. `counted` is the series in
    /// which the candidate was found, and `all` has all spans of its operation.
    pub(super) fn extrapolate_to(
        &self,
        candidate: &mut AnomalyCandidate,
        counted: &OperationSeries,
        all: &OperationSeries,
    ) {
        scale_counts(candidate, |range| {
            let weight = all.span_count_in(range) / counted.span_count_in(range).max(1.0);
            weight.clamp(1.0, self.weight_in(range))
        });
    }

    /// Returns the number of spans that each sampled one in `range` represents.
    pub(super) fn weight_in(&self, range: TimeRange) -> f64 {
        let windows = self.windows.iter();
        let in_range = windows.filter(|window| window.range.overlaps(range.start, range.end));
        let weights: Vec<f64> = in_range.map(|window| window.fraction.recip()).collect();
        (weights.iter().sum::<f64>() / weights.len().max(1) as f64).max(1.0) / self.traces.fraction()
    }
}

fn scale_counts(candidate: &mut AnomalyCandidate, weight_in: impl Fn(TimeRange) -> f64) {
    let during = candidate.during;
    let recent = TimeRange::new(
        UnixNanos(during.end.0.saturating_sub(RECENT_NANOS)).max(during.start),
        during.end,
    );
    candidate.is_sampled = true;
    candidate.impact *= weight_in(recent);
    candidate.finding.affected = candidate.finding.affected.unweighted(weight_in(during).recip());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(spans: &[f64]) -> SpanVolume {
        let range = TimeRange::new(UnixNanos(0), UnixNanos(spans.len() as u64 * NANOS_PER_MINUTE - 1));
        SpanVolume {
            mean_weight: 1.0,
            minutes: TimeSteps::new(range, NANOS_PER_MINUTE),
            spans: spans.to_vec(),
        }
    }

    #[test]
    fn few_periods_cover_three_hours_without_gaps() {
        let range = volume(&[0.0; 180]).minutes.full_range();
        let periods: Vec<TimeRange> = periods(range, NANOS_PER_MINUTE / 3).collect();
        assert!(periods.len() < 40, "{}", periods.len());
        assert!(periods.windows(2).all(|pair| pair[1].end.0 + 1 == pair[0].start.0));
        assert_eq!(
            (periods.last().unwrap().start, periods[0].end),
            (range.start, range.end)
        );
    }

    #[test]
    fn window_skips_minutes_without_spans_and_shrinks_under_load() {
        let window = |spans: [f64; 3]| {
            let volume = volume(&spans);
            let found = volume.window_in(volume.minutes.full_range(), 1_000.0);
            found.map(|window| ((window.range.start.0 as f64 / 1e9).round(), window.fraction))
        };
        assert_eq!(window([0.0; 3]), None);
        assert_eq!(window([100.0; 3]), Some((0.0, 1.0)));
        assert_eq!(window([4_000.0, 4_000.0, 0.0]), Some((105.0, 0.125)));
    }

    #[test]
    fn only_a_busy_tenant_is_sampled() {
        assert_eq!(volume(&[10.0; 180]).sample(1_000.0).filter(), SpanFilter::All);
        let busy = volume(&[4_000.0; 180]);
        let sample = busy.sample(1_000.0);
        assert!(!sample.is_complete() && sample.windows.len() <= 30);
        assert_eq!(sample.weight_in(busy.minutes.range(&(177..180))).round(), 4.0);
    }

    #[test]
    fn thinned_sample_weighs_its_traces() {
        let busy = volume(&[4_000.0; 180]);
        let whole = || busy.sample(f64::INFINITY);
        assert!(whole().thin(720_000.0).is_complete());
        let sample = whole().thin(90_000.0);
        assert!(!sample.is_complete());
        assert_eq!(sample.filter(), trace_sample::filter(HASH_RANGES / 8));
        assert_eq!(sample.weight_in(busy.minutes.range(&(177..180))), 8.0);
    }
}
