//! Records how much each past time range, or window, has added to each counter. If a recount of a window gives more,
//! the difference is a late increase. If it gives less, as after an erasure, the record stays, so spans that disappear
//! and return count once. Times are in milliseconds.

use super::evaluator::{CounterValues, SeriesValues};
use super::exemplars::without_bucket;
use super::totals::DAY_MILLIS;
use crate::prometheus::label::SeriesLabels;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use xxhash_rust::xxh3::Xxh3;

/// The minimum age and the maximum length of merged windows. Most late spans are recent, and cause a short recount.
const WINDOW_TIERS: [(i64, i64); 3] = [(7_200_000, DAY_MILLIS), (1_200_000, 3_600_000), (0, 600_000)];

/// Limits the average cost of recounting a window that keeps changing.
const OUTDATED_SPANS_PER_MILLI: f64 = 50.0;

/// The same for a window whose span counts are unchanged. Its spans may still have been updated.
const UNCHANGED_SPANS_PER_MILLI: f64 = 2.0;

/// Sums of fractions depend on the order of their terms.
const RELATIVE_TOLERANCE: f64 = 1e-12;

/// Values other than 0, by the hash of their series.
type HashedValues = BTreeMap<u64, f64>;

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct CountedWindow {
    pub(super) range: Range<i64>,
    /// What the window has added to the counters. `None` if it ended before counting began, until its first recount.
    counted: Option<HashedValues>,
    /// The result of [`super::rules::RemoteWriteRule::span_counts`], which reveals late spans.
    span_counts: HashedValues,
    /// True if spans have changed since the last recount.
    pub(super) is_outdated: bool,
    /// The end of the interval in which a recount was last attempted.
    pub(super) recounted_at: i64,
}

impl CountedWindow {
    /// Creates a window that ended before counting began. Only spans that arrive after its first recount are late.
    pub(super) fn uncounted(range: Range<i64>) -> Self {
        Self {
            range,
            counted: None,
            span_counts: HashedValues::new(),
            is_outdated: false,
            recounted_at: 0,
        }
    }

    /// Creates a window whose `values` are added to the counters at the time `now`.
    pub(super) fn counted(range: Range<i64>, span_counts: &SeriesValues, values: &CounterValues, now: i64) -> Self {
        let counted = values.iter().flat_map(|(name, series)| hash_values(name, series));
        Self {
            range,
            counted: Some(counted.collect()),
            span_counts: hash_values("", span_counts).collect(),
            is_outdated: false,
            recounted_at: now,
        }
    }

    /// Stores the current span counts, and returns true if they have changed.
    pub(super) fn update_span_counts(&mut self, span_counts: &SeriesValues) -> bool {
        let span_counts: HashedValues = hash_values("", span_counts).collect();
        let has_changed = span_counts != self.span_counts;
        self.span_counts = span_counts;
        has_changed
    }

    pub(super) fn is_counted(&self) -> bool {
        self.counted.is_some()
    }

    pub(super) fn has_spans(&self) -> bool {
        !self.span_counts.is_empty()
    }

    /// True if the last recount was long enough ago for the size of the window.
    pub(super) fn may_recount(&self, now: i64) -> bool {
        let rate = if self.is_outdated {
            OUTDATED_SPANS_PER_MILLI
        } else {
            UNCHANGED_SPANS_PER_MILLI
        };
        (now - self.recounted_at) as f64 * rate > self.span_counts.values().sum::<f64>()
    }

    /// Records the result of a recount, and returns the late increases. They include all buckets of a histogram if
    /// one has increased.
    pub(super) fn record_recount(&mut self, mut values: CounterValues) -> CounterValues {
        let is_first = self.counted.is_none();
        let counted = self.counted.get_or_insert_default();
        for (name, series) in &mut values {
            let mut increased = BTreeSet::new();
            for (labels, value) in series.iter_mut() {
                let hash = hash_series(name, labels);
                let increase = *value - counted.get(&hash).copied().unwrap_or_default();
                if increase > *value * RELATIVE_TOLERANCE {
                    counted.insert(hash, *value);
                    increased.insert(without_bucket(labels));
                    *value = increase;
                } else {
                    *value = 0.0;
                }
            }
            series.retain(|labels, _| !is_first && increased.contains(&without_bucket(labels)));
        }
        self.is_outdated = false;
        values
    }

    /// Extends this window by the next one, if their age allows it. Returns true if it did.
    pub(super) fn absorb(&mut self, next: &Self, now: i64) -> bool {
        let fits = |(age, length): &(i64, i64)| {
            now - next.range.end >= *age
                && next.range.end - self.range.start <= *length
                && (self.range.end - 1) / length == (next.range.end - 1) / length
        };
        if self.range.end != next.range.start || !WINDOW_TIERS.iter().any(fits) {
            return false;
        }
        let (Some(counted), Some(next_counted)) = (&mut self.counted, &next.counted) else {
            return false;
        };
        for (sums, added) in [(counted, next_counted), (&mut self.span_counts, &next.span_counts)] {
            for (hash, value) in added {
                *sums.entry(*hash).or_default() += value;
            }
        }
        self.range.end = next.range.end;
        self.is_outdated |= next.is_outdated;
        self.recounted_at = self.recounted_at.min(next.recounted_at);
        true
    }
}

fn hash_values<'v>(name: &'v str, series: &'v SeriesValues) -> impl Iterator<Item = (u64, f64)> + 'v {
    let non_zero = series.iter().filter(|(_, value)| **value > 0.0);
    non_zero.map(move |(labels, value)| (hash_series(name, labels), *value))
}

/// The hash is stored, so it must not depend on the process or the release.
pub(super) fn hash_series(name: &str, labels: &SeriesLabels) -> u64 {
    let mut hasher = Xxh3::new();
    let parts = labels.iter().flat_map(|(label, value)| [&**label, value.as_str()]);
    for part in [name].into_iter().chain(parts) {
        hasher.update(part.as_bytes());
        // This byte does not occur in UTF-8.
        hasher.update(&[0xff]);
    }
    hasher.digest()
}
