//! Bounds the number of spans that an analysis reads. Storage skips blocks by their time, so a sample consists of
//! windows of time. They get rarer with their age: the last minutes are seen in detail, and older data still provides a
//! baseline. Even a short window touches several blocks, so a sample may also keep only some traces, which are a small
//! part of each block.
//!
//! A plan pays for the rows of every block that it opens, whether or not they match. So the size of a window is that of
//! all *stored* spans of the tenant, and the cost depends on neither the span rate nor the filter.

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

/// A period is as long as its age divided by the first of these. If its window would have only a part of it, the second
/// applies, because each such window costs several blocks.
const AGE_PER_PERIOD_LENGTH: [u64; 2] = [6, 3];
/// The blocks at both ends of a window also have about this many spans outside of it.
const SPANS_AROUND_WINDOW: f64 = 130_000.0;
/// A sample keeps enough traces for this many matching spans, if its windows have them.
const MIN_MATCHING_SPANS: f64 = 10_000.0;
/// The mean weight is read from windows with this many weighted spans.
const MAX_WEIGHED_SPANS: f64 = 20_000.0;

/// The number of spans per minute.
pub(super) struct SpanVolume {
    pub(super) minutes: TimeSteps,
    /// Those that match the reader's filter
    matching: Vec<f64>,
    /// Those of the whole tenant. Minutes without a matching span count as empty, because storage can skip them
    stored: Vec<f64>,
    pub(super) mean_weight: f64,
}

/// The end of a period of time.
#[derive(Clone, Copy)]
pub(super) struct TimeWindow {
    pub(super) range: TimeRange,
    /// The number of matching spans
    pub(super) spans: f64,
    stored_spans: f64,
    /// The fraction of the period's matching spans that it has
    pub(super) fraction: f64,
}

impl TimeWindow {
    pub(super) fn is_whole_period(&self) -> bool {
        self.fraction >= 1.0
    }

    /// Returns the number of spans in its blocks.
    fn spans_read(&self) -> f64 {
        self.stored_spans
            + if self.is_whole_period() {
                0.0
            } else {
                SPANS_AROUND_WINDOW
            }
    }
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

/// Counts the spans of the whole tenant in each of `minutes`. Returns `None` if the reader has no filter.
pub(super) fn count_stored_spans(
    reader: &AnalysisReader<'_>,
    minutes: TimeSteps,
) -> Result<Option<Vec<f64>>, QueryError> {
    if reader.filter == SpanFilter::All {
        return Ok(None);
    }
    let tenant = reader.unfiltered();
    tenant
        .count_per_step(minutes.full_range(), SpanFilter::All, minutes)
        .map(Some)
}

impl SpanVolume {
    /// Returns the volume of the spans in `all_series`, whose steps are `minutes`. See [`count_stored_spans`] for `stored`.
    pub(super) fn read(
        reader: &AnalysisReader<'_>,
        minutes: TimeSteps,
        all_series: &[OperationSeries],
        stored: Option<Vec<f64>>,
    ) -> Result<Self, QueryError> {
        let matching = spans_per_step(all_series, minutes);
        let mut volume = Self::new(minutes, stored.unwrap_or_else(|| matching.clone()), matching);
        // The series count weighted spans. Reading all weights would cost what the sample is meant to save.
        let sample = volume.sample(MAX_WEIGHED_SPANS);
        volume.mean_weight = reader.mean_weight(minutes.full_range(), sample.filter())?;
        let counts = volume.matching.iter_mut().chain(&mut volume.stored);
        counts.for_each(|spans| *spans /= volume.mean_weight);
        Ok(volume)
    }

    fn new(minutes: TimeSteps, mut stored: Vec<f64>, matching: Vec<f64>) -> Self {
        for (stored, matching) in stored.iter_mut().zip(&matching) {
            // The two were counted at slightly different times.
            *stored = if *matching > 0.0 { stored.max(*matching) } else { 0.0 };
        }
        Self {
            minutes,
            matching,
            stored,
            mean_weight: 1.0,
        }
    }

    /// Returns the number of spans that storage would read without a sample.
    pub(super) fn stored_spans(&self) -> f64 {
        self.stored.iter().sum()
    }

    /// Returns a sample with a window in each of the last minutes, and at most about 30 windows in all.
    pub(super) fn sample(&self, max_window_spans: f64) -> SpanSample {
        SpanSample {
            windows: self.windows(NANOS_PER_MINUTE, max_window_spans),
            traces: TraceShare::ALL,
        }
    }

    /// Divides the time into periods of at least `min_nanos`. Returns a window with at most about `max_spans` stored
    /// spans at the end of each period that has any, newest first.
    pub(super) fn windows(&self, min_nanos: u64, max_spans: f64) -> Vec<TimeWindow> {
        let range = self.minutes.full_range();
        let mut windows = Vec::new();
        let mut next_end = Some(range.end);
        while let Some(end) = next_end {
            let [short, long] = AGE_PER_PERIOD_LENGTH.map(|divisor| {
                let length = (range.end.0.saturating_sub(end.0) / divisor).max(min_nanos);
                TimeRange::new(UnixNanos(end.0.saturating_sub(length - 1)).max(range.start), end)
            });
            let fits = (self.window_in(short, max_spans)).is_none_or(|window| window.is_whole_period());
            let period = if fits { short } else { long };
            windows.extend(self.window_in(period, max_spans));
            next_end = (period.start > range.start).then(|| UnixNanos(period.start.0 - 1));
        }
        windows
    }

    fn window_in(&self, period: TimeRange, max_spans: f64) -> Option<TimeWindow> {
        let length = |range: TimeRange| (range.end.0.saturating_sub(range.start.0) + 1) as f64;
        let mut range = period;
        let mut spans = 0.0;
        let mut period_spans = 0.0;
        let mut period_stored = 0.0;
        for index in (self.minutes.index_of(period.start)..=self.minutes.index_of(period.end)).rev() {
            let minute = self.minutes.range(&(index..index + 1));
            let part = TimeRange::new(minute.start.max(period.start), minute.end.min(period.end));
            let matching = self.matching.get(index)? * length(part) / length(minute);
            let stored = self.stored.get(index)? * length(part) / length(minute);
            let missing = max_spans - period_stored;
            if missing >= stored {
                spans += matching;
            } else if missing >= 0.0 {
                spans += matching * missing / stored;
                let nanos = (length(part) * missing / stored) as u64;
                range.start = UnixNanos(part.end.0.saturating_sub(nanos)).max(part.start);
            }
            period_spans += matching;
            period_stored += stored;
        }
        (period_spans > 0.0).then(|| TimeWindow {
            range,
            spans,
            stored_spans: period_stored.min(max_spans),
            fraction: spans / period_spans,
        })
    }
}

impl SpanSample {
    /// Keeps only so many traces that storage reads about `max_spans` spans.
    pub(super) fn thin(self, max_spans: f64) -> Self {
        let read = self.windows.iter().map(TimeWindow::spans_read).sum();
        let matching = self.windows.iter().map(|window| window.spans).sum();
        let traces = TraceShare::to_reduce(read, max_spans).max(TraceShare::to_reduce(matching, MIN_MATCHING_SPANS));
        Self { traces, ..self }
    }

    /// True if it has all spans.
    pub(super) fn is_complete(&self) -> bool {
        self.traces == TraceShare::ALL && self.has_all_times()
    }

    fn has_all_times(&self) -> bool {
        self.windows.iter().all(TimeWindow::is_whole_period)
    }

    pub(super) fn filter(&self) -> SpanFilter {
        if self.has_all_times() {
            return self.traces.filter();
        }
        let windows = self.windows.iter().map(|window| window.range);
        self.traces.filter().and(starts_in(windows))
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
        SpanVolume::new(TimeSteps::new(range, NANOS_PER_MINUTE), spans.to_vec(), spans.to_vec())
    }

    #[test]
    fn few_periods_cover_three_hours_without_gaps() {
        let volume = volume(&[1.0; 180]);
        let range = volume.minutes.full_range();
        let windows = volume.windows(NANOS_PER_MINUTE / 3, f64::INFINITY);
        let periods: Vec<TimeRange> = windows.iter().map(|window| window.range).collect();
        assert!(periods.len() < 40, "{}", periods.len());
        assert!(periods.windows(2).all(|pair| pair[1].end.0 + 1 == pair[0].start.0));
        assert_eq!(
            (periods.last().unwrap().start, periods[0].end),
            (range.start, range.end)
        );
    }

    #[test]
    fn a_small_service_of_a_busy_tenant_gets_the_same_windows_and_more_traces() {
        let all = volume(&[700_000.0; 180]);
        let small = SpanVolume::new(all.minutes, all.stored.clone(), vec![3_500.0; 180]);
        let [all, small] = [all, small].map(|volume| volume.sample(100_000.0).thin(500_000.0));
        let ranges = |sample: &SpanSample| Vec::from_iter(sample.windows.iter().map(|window| window.range));
        assert_eq!(ranges(&small), ranges(&all));
        assert!(all.windows.len() < 20, "{}", all.windows.len());
        assert!(all.traces <= TraceShare(HASH_RANGES / 8));
        assert_eq!(small.traces, TraceShare::ALL);
        let represented = small.windows.iter().map(|window| window.spans / window.fraction);
        assert_eq!(represented.sum::<f64>().round(), 3_500.0 * 180.0);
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
