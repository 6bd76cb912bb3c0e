//! The time series of an operation: for each time step, a histogram with power-of-two buckets of some value of its
//! spans, such as their duration.

use super::SpanOperation;
use super::change_point::Proportion;
use super::finding::FieldValuePair;
use super::statistics::weighted_quantile;
use super::time_steps::TimeSteps;
use common_model::time::TimeRange;
use std::collections::BTreeMap;
use std::ops::Range;

/// The spans of one time step whose values fall into the same histogram bucket.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct HistogramCell {
    pub(super) step: usize,
    /// The values are at most `2^power`, and more than half of that
    pub(super) power: u32,
    pub(super) count: f64,
    pub(super) sum: f64,
    /// Only the sum over all cells of a step is meaningful
    pub(super) failed: f64,
    /// Likewise
    pub(super) refused: f64,
}

impl HistogramCell {
    /// Creates a cell of `count` spans that all have the same value.
    pub(super) fn uniform(step: usize, value: f64, count: f64) -> Self {
        Self {
            step,
            power: bucket_power(value),
            count,
            sum: value * count,
            failed: 0.0,
            refused: 0.0,
        }
    }
}

/// Returns the histogram bucket of a value. See [`HistogramCell::power`].
pub(super) fn bucket_power(value: f64) -> u32 {
    let below = (value.ceil() as u64).saturating_sub(1);
    (u64::BITS - below.leading_zeros()).min(BUCKET_COUNT - 1)
}

const BUCKET_COUNT: u32 = 64;

/// A histogram per time step for the spans of one operation.
#[derive(Clone, Debug)]
pub(super) struct OperationSeries {
    pub(super) operation: SpanOperation,
    /// If set, the series only covers the operation's spans with this field value
    pub(super) subgroup: Option<FieldValuePair>,
    /// The series of the whole operation. Set if the subgroup's value is new, so that its history is borrowed from the
    /// whole operation
    pub(super) whole_operation: Option<Box<OperationSeries>>,
    pub(super) steps: TimeSteps,
    pub(super) cells: Vec<HistogramCell>,
    /// Number of spans that each counted span represents, if the series is a sample
    pub(super) weight: f64,
}

impl OperationSeries {
    pub(super) fn new(operation: SpanOperation, steps: TimeSteps, cells: Vec<HistogramCell>) -> Self {
        Self {
            operation,
            subgroup: None,
            whole_operation: None,
            steps,
            cells,
            weight: 1.0,
        }
    }

    pub(super) fn per_operation(steps: TimeSteps, cells: BTreeMap<SpanOperation, Vec<HistogramCell>>) -> Vec<Self> {
        let to_series = |(operation, cells)| Self::new(operation, steps, cells);
        cells.into_iter().map(to_series).collect()
    }

    /// Returns the proportion of hits in each time step. `hits` counts the hits in a cell.
    pub(super) fn proportions(&self, hits: impl Fn(&HistogramCell) -> f64) -> Vec<Proportion> {
        let mut series = vec![Proportion::default(); self.steps.count()];
        for cell in &self.cells {
            if let Some(step) = series.get_mut(cell.step) {
                step.hits += hits(cell);
                step.total += cell.count;
            }
        }
        series
    }

    /// Returns, for each time step, the proportion of spans whose value exceeds `2^power`.
    pub(super) fn proportions_above(&self, power: u32) -> Vec<Proportion> {
        self.proportions(|cell| if cell.power > power { cell.count } else { 0.0 })
    }

    /// Returns the powers of two that split the spans, with some above and some not.
    pub(super) fn threshold_powers(&self) -> Range<u32> {
        let powers = self.cells.iter().map(|cell| cell.power);
        powers.clone().min().unwrap_or_default()..powers.max().unwrap_or_default()
    }

    pub(super) fn span_count(&self) -> f64 {
        self.cells.iter().map(|cell| cell.count).sum()
    }

    /// Counts the spans of the steps that overlap `range`.
    pub(super) fn span_count_in(&self, range: TimeRange) -> f64 {
        let steps = self.steps.index_of(range.start)..=self.steps.index_of(range.end);
        let cells = self.cells.iter().filter(|cell| steps.contains(&cell.step));
        cells.map(|cell| cell.count).sum()
    }

    /// Estimates the quantile `rank` of the spans in the steps that `includes_step` selects. Within a bucket, values
    /// are assumed to be spread evenly around their mean, so that a small shift across a bucket boundary stays small.
    pub(super) fn estimate_quantile(&self, includes_step: impl Fn(usize) -> bool, rank: f64) -> f64 {
        let mut buckets = [(0.0, 0.0); BUCKET_COUNT as usize];
        for cell in self.cells.iter().filter(|cell| includes_step(cell.step)) {
            if let Some((count, sum)) = buckets.get_mut(cell.power as usize) {
                *count += cell.count;
                *sum += cell.sum;
            }
        }
        let mut remaining = rank * buckets.iter().map(|(count, _)| count).sum::<f64>();
        for (power, (count, sum)) in (0..BUCKET_COUNT).zip(buckets).filter(|(_, (count, _))| *count > 0.0) {
            if remaining <= count {
                let mean = sum / count;
                let upper_bound = f64::from(power).exp2();
                let half_width = (upper_bound - mean).min(mean - upper_bound / 2.0).max(0.0);
                return mean + half_width * (2.0 * remaining / count - 1.0);
            }
            remaining -= count;
        }
        0.0
    }

    /// Like `estimate_quantile`, for series in which the spans of each cell have the same or nearly the same value.
    pub(super) fn quantile(&self, includes_step: impl Fn(usize) -> bool, rank: f64) -> f64 {
        let cells = self.cells.iter().filter(|cell| includes_step(cell.step));
        weighted_quantile(cells.map(|cell| (cell.sum / cell.count, cell.count)), rank)
    }
}

/// Returns the number of spans of all operations in each step.
pub(super) fn spans_per_step<'s>(
    all_series: impl IntoIterator<Item = &'s OperationSeries>,
    steps: TimeSteps,
) -> Vec<f64> {
    let mut counts = vec![0.0; steps.count()];
    for cell in all_series.into_iter().flat_map(|series| &series.cells) {
        if let Some(count) = counts.get_mut(cell.step) {
            *count += cell.count;
        }
    }
    counts
}
