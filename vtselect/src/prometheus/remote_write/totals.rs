//! Counter totals since midnight UTC. They depend only on the stored spans, so an interval has the same values no
//! matter which node writes it, or how often.

use super::message::PromSample;
use crate::prometheus::label::SeriesLabels;
use std::collections::BTreeMap;

const DAY_MILLIS: i64 = 86_400_000;

/// A counter without spans for this long is not written until it increases again.
const IDLE_TIMEOUT_MILLIS: i64 = 900_000;

/// The name of each counter rule, with the total of each of its series.
pub(super) type TotalsByName = Vec<(String, Vec<(SeriesLabels, f64)>)>;

/// The state of all counters at the end of an interval. Times are in milliseconds.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct CounterTotals {
    /// The end of that interval.
    pub(super) until: Option<i64>,
    /// Counters by metric name and labels.
    counters: BTreeMap<String, BTreeMap<SeriesLabels, CounterTotal>>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct CounterTotal {
    total: f64,
    /// The lowest value that may be written. See [`CounterTotals::set_minimums`].
    minimum: f64,
    /// The end of the last interval in which it had spans.
    last_active: i64,
}

impl CounterTotal {
    fn new(total: f64, last_active: i64) -> Self {
        Self {
            total,
            minimum: 0.0,
            last_active,
        }
    }

    fn value(&self) -> f64 {
        self.total.max(self.minimum)
    }
}

/// Returns the start of the first interval of the day that contains the interval ending at `end`.
pub(super) fn first_interval_start(end: i64, interval: i64) -> i64 {
    let midnight = (end - 1) - (end - 1).rem_euclid(DAY_MILLIS);
    midnight - midnight.rem_euclid(interval)
}

impl CounterTotals {
    /// Restores the counters as of `until`. `is_written` is true if they were written at that time.
    pub(super) fn restore(until: i64, counters: TotalsByName, is_written: bool) -> Self {
        let last_active = if is_written { until } else { i64::MIN };
        let counter = |(labels, total)| (labels, CounterTotal::new(total, last_active));
        let counters = counters.into_iter();
        Self {
            until: Some(until),
            counters: counters
                .map(|(name, totals)| (name, totals.into_iter().map(counter).collect()))
                .collect(),
        }
    }

    /// Keeps the counters from falling below what was written at a stored position that counted spans by their start,
    /// including long spans that had not ended. Prometheus would take a lower value for a reset, and count the whole
    /// day again.
    pub(super) fn set_minimums(&mut self, until: i64, written: TotalsByName) {
        for (name, values) in written {
            let counters = self.counters.entry(name).or_default();
            for (labels, value) in values {
                counters.entry(labels).or_insert(CounterTotal::new(0.0, until)).minimum = value;
            }
        }
    }

    /// Adds the increases of the interval that ends at `end`, and returns the samples of all active counters with this
    /// name.
    ///
    /// A counter that was not being written first gets a sample with its previous value, so that its increase is
    /// visible. That sample is placed just after the end of the previous interval, which may have a sample of its own.
    /// An increase of 0 also counts as activity, because empty buckets are part of a histogram.
    pub(super) fn add(
        &mut self,
        name: &str,
        increases: Vec<(SeriesLabels, f64)>,
        (end, interval): (i64, i64),
    ) -> Vec<(SeriesLabels, Vec<PromSample>)> {
        let counters = self.counters.entry(name.to_owned()).or_default();
        if first_interval_start(end, interval) == end - interval {
            counters.clear();
        }
        let mut samples = BTreeMap::new();
        for (labels, increase) in increases.into_iter().filter(|(_, increase)| *increase >= 0.0) {
            let counter = counters
                .entry(labels.clone())
                .or_insert(CounterTotal::new(0.0, i64::MIN));
            if end.saturating_sub(counter.last_active) >= IDLE_TIMEOUT_MILLIS {
                let before = PromSample {
                    value: counter.value(),
                    timestamp: end - interval + 1,
                };
                samples.insert(labels, vec![before]);
            }
            counter.total += increase;
            counter.last_active = end;
        }
        let active = counters
            .iter()
            .filter(|(_, counter)| end.saturating_sub(counter.last_active) < IDLE_TIMEOUT_MILLIS);
        for (labels, counter) in active {
            samples.entry(labels.clone()).or_default().push(PromSample {
                value: counter.value(),
                timestamp: end,
            });
        }
        samples.into_iter().collect()
    }
}
