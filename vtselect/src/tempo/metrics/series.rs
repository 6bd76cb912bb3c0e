//! Labeled time series.

use super::MetricsIntervals;
use common_plan::query::CompareOp;
use std::cmp::Ordering;
use std::sync::Arc;

/// The label that holds the function name, for series that have no other label.
pub(super) const NAME_LABEL: &str = "__name__";

/// The value of a label.
#[derive(Clone, Debug)]
pub(super) enum SeriesLabelValue {
    Str(Arc<str>),
    Int(i64),
    Double(f64),
    Bool(bool),
}

/// A label name and its value.
pub(super) type SeriesLabel = (Arc<str>, SeriesLabelValue);

/// A time series with one value per interval.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TraceQlSeries {
    pub(super) labels: Vec<SeriesLabel>,
    /// NaN marks an interval without a value.
    pub(super) values: Vec<f64>,
    pub(super) exemplars: Vec<SeriesExemplar>,
}

/// A sample span that contributed to a series.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct SeriesExemplar {
    pub(super) labels: Vec<SeriesLabel>,
    /// Start time of the span in nanoseconds.
    pub(super) start: u64,
    pub(super) interval: usize,
    /// The measured value of the span. If `None`, the value of the series is used.
    pub(super) value: Option<f64>,
}

impl SeriesLabelValue {
    /// The label value for spans that lack the attribute.
    pub(super) fn nil() -> Self {
        Self::Str("nil".into())
    }

    fn type_rank(&self) -> u8 {
        match self {
            Self::Str(_) => 0,
            Self::Int(_) => 1,
            Self::Double(_) => 2,
            Self::Bool(_) => 3,
        }
    }
}

impl Ord for SeriesLabelValue {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Str(a), Self::Str(b)) => a.cmp(b),
            (Self::Int(a), Self::Int(b)) => a.cmp(b),
            (Self::Double(a), Self::Double(b)) => a.total_cmp(b),
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (a, b) => a.type_rank().cmp(&b.type_rank()),
        }
    }
}

impl PartialOrd for SeriesLabelValue {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for SeriesLabelValue {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for SeriesLabelValue {}

impl TraceQlSeries {
    pub(super) fn new(labels: Vec<SeriesLabel>, values: Vec<f64>) -> Self {
        Self {
            labels,
            values,
            exemplars: Vec::new(),
        }
    }

    /// Returns the labels that distinguish this series from others of the same query, which excludes the function name.
    pub(super) fn identifying_labels(&self) -> Vec<SeriesLabel> {
        let labels = self.labels.iter().filter(|(name, _)| &**name != NAME_LABEL);
        labels.cloned().collect()
    }

    /// Clears the values for which `value op number` is false.
    pub(super) fn retain(&mut self, op: CompareOp, number: f64) {
        for value in &mut self.values {
            let order = f64::partial_cmp(value, &number);
            if !order.is_some_and(|order| op.accepts(order)) {
                *value = f64::NAN;
            }
        }
    }

    /// Returns true if the series has no values.
    pub(super) fn is_empty(&self) -> bool {
        self.values.iter().all(|value| value.is_nan())
    }

    /// Returns the values with their timestamps in milliseconds.
    pub(super) fn samples(&self, intervals: &MetricsIntervals) -> impl Iterator<Item = (i64, f64)> {
        let values = self.values.iter().enumerate();
        let intervals = *intervals;
        values
            .filter(|(_, value)| !value.is_nan())
            .map(move |(interval, value)| (timestamp_millis(&intervals, interval), *value))
    }

    /// Returns the value of an interval, if it has one.
    pub(super) fn value(&self, interval: usize) -> Option<f64> {
        self.values.get(interval).copied().filter(|value| !value.is_nan())
    }
}

/// Returns the sum of the absolute values, ignoring NaN.
pub(super) fn magnitude(numbers: impl Iterator<Item = f64>) -> f64 {
    numbers.filter(|number| !number.is_nan()).map(f64::abs).sum()
}

/// Keeps the `max_series` series with the largest magnitude, in descending order.
pub(super) fn keep_largest<S>(series: &mut Vec<S>, max_series: usize, magnitude: impl Fn(&S) -> f64) {
    let mut all: Vec<(f64, S)> = series.drain(..).map(|series| (magnitude(&series), series)).collect();
    all.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    series.extend(all.into_iter().take(max_series).map(|(_, series)| series));
}

/// Returns the timestamp of an interval in milliseconds, as used in responses.
pub(super) fn timestamp_millis(intervals: &MetricsIntervals, interval: usize) -> i64 {
    (intervals.timestamp(interval) / 1_000_000).cast_signed()
}
