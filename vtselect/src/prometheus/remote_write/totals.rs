//! The values of the written counters. They start at 0 at midnight UTC, and then only increase. Times are in
//! milliseconds.

use super::evaluator::CounterValues;
use super::message::PromSample;
use super::windows::hash_series;
use crate::prometheus::label::SeriesLabels;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const DAY_MILLIS: i64 = 86_400_000;

/// A counter without spans for this long is not written until it increases again.
const IDLE_TIMEOUT_MILLIS: i64 = 900_000;

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(super) struct CounterTotals {
    /// The start of the first interval of the counters' day.
    day_start: i64,
    /// Counters by the hash of their series.
    counters: BTreeMap<u64, CounterTotal>,
    /// The hashes by metric name and labels. Labels are not stored, because an erasure would not reach them.
    #[serde(skip)]
    series: BTreeMap<String, BTreeMap<SeriesLabels, u64>>,
}

#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
struct CounterTotal {
    total: f64,
    /// The lowest value that may be written. See [`CounterTotals::set_minimums`].
    minimum: f64,
    /// The end of the last interval in which it had spans. `None` if it was never written.
    last_active: Option<i64>,
    /// The end of the last interval that followed a pause, and the value before it.
    resumed: Option<(i64, f64)>,
}

impl CounterTotal {
    fn value(&self) -> f64 {
        self.total.max(self.minimum)
    }

    fn is_active(&self, end: i64) -> bool {
        self.last_active.is_some_and(|last| end - last < IDLE_TIMEOUT_MILLIS)
    }
}

/// Returns the start of the first interval of the day that contains the interval ending at `end`.
pub(super) fn first_interval_start(end: i64, interval: i64) -> i64 {
    let midnight = (end - 1) - (end - 1).rem_euclid(DAY_MILLIS);
    midnight - midnight.rem_euclid(interval)
}

impl CounterTotals {
    /// Adds increases to the samples of the interval that ends at `end`. An increase of 0 also counts as activity,
    /// because empty buckets are part of a histogram.
    pub(super) fn add(&mut self, increases: CounterValues, (end, interval): (i64, i64)) {
        let day_start = first_interval_start(end, interval);
        // A change of the interval can move the start of a day, but only by less than an interval.
        if (day_start - self.day_start).abs() > DAY_MILLIS / 2 {
            *self = Self::default();
        }
        self.day_start = day_start;
        for (hash, increase) in self.record_labels(increases) {
            let counter = self.counters.entry(hash).or_default();
            if !counter.is_active(end) {
                counter.resumed = Some((end, counter.value()));
            }
            counter.total += increase;
            counter.last_active = Some(end);
        }
    }

    /// Records the labels of these series, and returns their values by hash.
    pub(super) fn record_labels(&mut self, values: CounterValues) -> Vec<(u64, f64)> {
        let mut hashed = Vec::new();
        for (name, values) in values {
            let series = self.series.entry(name.clone()).or_default();
            for (labels, value) in values {
                let hash = hash_series(&name, &labels);
                series.insert(labels, hash);
                hashed.push((hash, value));
            }
        }
        hashed
    }

    /// True if a counter that is active at `end` cannot be written, because its labels are unknown.
    pub(super) fn lacks_labels(&self, end: i64) -> bool {
        let known: BTreeSet<&u64> = self.series.values().flat_map(BTreeMap::values).collect();
        let mut active = self.counters.iter().filter(|(_, counter)| counter.is_active(end));
        active.any(|(hash, _)| !known.contains(hash))
    }

    /// Records that the server has not seen the current values.
    pub(super) fn mark_unwritten(&mut self) {
        for counter in self.counters.values_mut() {
            counter.last_active = None;
        }
    }

    /// Keeps the counters from falling below what was written at a stored position that counted spans by their start,
    /// including long spans that had not ended. Prometheus would take a lower value for a reset, and count the whole
    /// day again.
    pub(super) fn set_minimums(&mut self, until: i64, written: CounterValues) {
        for (hash, value) in self.record_labels(written) {
            let counter = self.counters.entry(hash).or_default();
            counter.minimum = value;
            counter.last_active = Some(until);
        }
    }

    /// Raises the counters to the values that were written with other rules on the same day.
    pub(super) fn continue_from(&mut self, written: Self) {
        if (written.day_start - self.day_start).abs() > DAY_MILLIS / 2 {
            return;
        }
        for (hash, written) in written.counters {
            let counter = self.counters.entry(hash).or_default();
            counter.total = counter.total.max(written.value());
        }
    }

    /// Returns the samples of the active counters with this name, for the interval that ends at `end`.
    ///
    /// A counter that was not being written first gets a sample with its previous value, so that its increase is
    /// visible. That sample is placed just after the end of the previous interval, which may have a sample of its own.
    pub(super) fn samples(&self, name: &str, (end, interval): (i64, i64)) -> Vec<(SeriesLabels, Vec<PromSample>)> {
        let mut series = Vec::new();
        let hashes = self.series.get(name).into_iter().flatten();
        let counters = hashes.filter_map(|(labels, hash)| Some((labels, self.counters.get(hash)?)));
        for (labels, counter) in counters.filter(|(_, counter)| counter.is_active(end)) {
            let resumed = counter.resumed.filter(|(time, _)| *time == end);
            let before = resumed.map(|(_, value)| PromSample {
                value,
                timestamp: end - interval + 1,
            });
            let current = PromSample {
                value: counter.value(),
                timestamp: end,
            };
            series.push((labels.clone(), before.into_iter().chain([current]).collect()));
        }
        series
    }
}
