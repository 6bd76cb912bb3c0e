//! A sample of the spans that match a filter, in which each has the same chance. A plan pays for every block that it
//! opens, so the sample consists of a few windows of time. They lie at equal distances among the matching spans, so a
//! short burst gets its share.

use super::reader::{AnalysisReader, starts_in};
use super::time_steps::{NANOS_PER_MINUTE, TimeSteps};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::SpanFilter;

/// The number of spans in a full block.
const SPANS_PER_BLOCK: f64 = 65_536.0;
/// Spans arrive with a delay, so a window with one block's worth of spans touches about this many blocks.
const BLOCKS_PER_WINDOW: u64 = 3;

/// Spans are counted in this many steps, and again in shorter ones if they lie in a small part of the range.
const STEP_COUNT: u64 = 240;
const MIN_NARROWING: u64 = 8;

/// How large a sample is.
#[derive(Clone, Copy)]
pub struct SampleSize {
    /// It reads about this many blocks,
    pub max_blocks: u64,
    /// or more if they would have fewer matching spans than this.
    pub min_spans: f64,
}

pub struct WindowSample {
    /// Selects the sample among the matching spans.
    pub filter: SpanFilter,
    /// The expected share of the matching spans that it has.
    pub fraction: f64,
    /// The weighted number of all matching spans.
    pub total: f64,
    /// See [`AnalysisReader::mean_weight`].
    pub mean_weight: f64,
}

/// A step with matching spans.
struct CountedStep {
    range: TimeRange,
    spans: f64,
}

impl WindowSample {
    /// # Errors
    /// Returns an error if a storage query fails.
    pub fn read(
        reader: &AnalysisReader<'_>,
        range: TimeRange,
        filter: &SpanFilter,
        size: SampleSize,
    ) -> Result<Self, QueryError> {
        let mut steps = count_by_step(reader, range, filter)?;
        let total: f64 = steps.iter().map(|step| step.spans).sum();
        let window_count = (size.max_blocks / BLOCKS_PER_WINDOW).max(1);
        let mut fraction = 1.0;
        if total > size.min_spans {
            let mut counted = range;
            while let Some(narrowed) = narrow(counted, &steps) {
                counted = narrowed;
                steps = count_by_step(reader, counted, filter)?;
            }
            let mut volume = count_by_step(&reader.unfiltered(), counted, &SpanFilter::All)?;
            volume.retain(|all| steps.iter().any(|step| step.range == all.range));
            let volume: f64 = volume.iter().map(|step| step.spans).sum();
            fraction = f64::max(window_count as f64 * SPANS_PER_BLOCK / volume, size.min_spans / total);
        }
        // The counts are weighted, and the size is not. Reading all weights would cost what the sample is meant to save.
        let pilot = window_filter(&steps, window_count, fraction);
        let mean_weight = reader.mean_weight(range, filter.clone().and(pilot))?;
        let fraction = (fraction * mean_weight).min(1.0);
        Ok(Self {
            filter: window_filter(&steps, window_count, fraction),
            fraction,
            total,
            mean_weight,
        })
    }

    pub fn is_complete(&self) -> bool {
        self.fraction >= 1.0
    }
}

/// Returns the steps that have matching spans, in time order.
fn count_by_step(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    filter: &SpanFilter,
) -> Result<Vec<CountedStep>, QueryError> {
    let steps = TimeSteps::in_whole_minutes(range, STEP_COUNT);
    let counts = reader.count_per_step(range, filter.clone(), steps)?;
    let counted = counts.into_iter().enumerate().map(|(index, spans)| {
        let step = steps.range(&(index..index + 1));
        let range = TimeRange::new(step.start.max(range.start), step.end);
        CountedStep { range, spans }
    });
    Ok(counted.filter(|step| step.spans > 0.0).collect())
}

fn length(range: TimeRange) -> u64 {
    range.end.0.saturating_sub(range.start.0)
}

/// Returns the part of `range` that has the steps, if shorter steps in it would locate the spans much better.
fn narrow(range: TimeRange, steps: &[CountedStep]) -> Option<TimeRange> {
    let used = steps.first()?.range.hull(steps.last()?.range);
    (length(range) > STEP_COUNT * NANOS_PER_MINUTE && length(used) < length(range) / MIN_NARROWING).then_some(used)
}

fn window_filter(steps: &[CountedStep], window_count: u64, fraction: f64) -> SpanFilter {
    if fraction >= 1.0 || steps.is_empty() {
        return SpanFilter::All;
    }
    starts_in(windows(steps, window_count, fraction))
}

/// Divides the spans into equal parts, and returns the times of a `fraction` in the middle of each.
fn windows(steps: &[CountedStep], window_count: u64, fraction: f64) -> Vec<TimeRange> {
    let part_spans = steps.iter().map(|step| step.spans).sum::<f64>() / window_count as f64;
    let mut windows: Vec<TimeRange> = Vec::new();
    let mut spans_before = 0.0;
    for step in steps {
        let time_of = |rank: f64| {
            let offset = ((rank - spans_before) / step.spans).clamp(0.0, 1.0) * length(step.range) as f64;
            UnixNanos(step.range.start.0.saturating_add(offset as u64)).min(step.range.end)
        };
        let first_part = (spans_before / part_spans) as u64;
        let last_part = ((spans_before + step.spans) / part_spans) as u64;
        for part in first_part..=last_part.min(window_count - 1) {
            let [start, end] = [-fraction, fraction].map(|side| time_of((part as f64 + 0.5 + side / 2.0) * part_spans));
            match windows.last_mut() {
                _ if start == end => {}
                Some(last) if last.end.0.saturating_add(1) >= start.0 => last.end = end,
                _ => windows.push(TimeRange::new(start, end)),
            }
        }
        spans_before += step.spans;
    }
    windows
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minutes(spans: &[f64]) -> Vec<CountedStep> {
        let step = |(minute, spans): (u64, &f64)| CountedStep {
            range: TimeRange::new(
                UnixNanos(minute * NANOS_PER_MINUTE),
                UnixNanos((minute + 1) * NANOS_PER_MINUTE - 1),
            ),
            spans: *spans,
        };
        (0..).zip(spans).map(step).filter(|step| step.spans > 0.0).collect()
    }

    fn in_seconds(windows: Vec<TimeRange>) -> Vec<[f64; 2]> {
        let seconds = |time: UnixNanos| (time.0 as f64 / 1e8).round() / 10.0;
        let bounds = windows.into_iter().map(|window| [window.start, window.end]);
        bounds.map(|bounds| bounds.map(seconds)).collect()
    }

    #[test]
    fn a_burst_gets_its_share_of_the_windows() {
        let found = windows(&minutes(&[100.0, 0.0, 300.0]), 4, 0.1);
        let expected = [[27.0, 33.0], [129.0, 131.0], [149.0, 151.0], [169.0, 171.0]];
        assert_eq!(in_seconds(found), expected);
    }

    #[test]
    fn a_window_continues_in_the_next_step_with_spans() {
        assert_eq!(in_seconds(windows(&minutes(&[100.0, 100.0]), 1, 0.5)), [[30.0, 90.0]]);
        let found = windows(&minutes(&[100.0, 0.0, 100.0]), 1, 0.5);
        assert_eq!(in_seconds(found), [[30.0, 60.0], [120.0, 150.0]]);
    }
}
