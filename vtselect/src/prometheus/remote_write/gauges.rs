//! Tracks gauge series. A series that ends gets a staleness marker, because Prometheus would otherwise show its last
//! value for five more minutes.

use super::message::PromSample;
use crate::prometheus::label::SeriesLabels;
use std::collections::BTreeSet;

/// The bit pattern of Prometheus' staleness marker, a special NaN.
const STALE_NAN_BITS: u64 = 0x7ff0_0000_0000_0002;

/// The gauge series of one interval, identified by rule name and labels.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct ActiveGauges(BTreeSet<(String, SeriesLabels)>);

impl ActiveGauges {
    /// Records a rule's series for the interval that ends at `end`, in milliseconds, and returns their samples.
    pub(super) fn add(
        &mut self,
        name: &str,
        values: Vec<(SeriesLabels, f64)>,
        end: i64,
    ) -> Vec<(SeriesLabels, Vec<PromSample>)> {
        let sample = |(labels, value): (SeriesLabels, f64)| {
            self.0.insert((name.to_owned(), labels.clone()));
            (labels, vec![PromSample { value, timestamp: end }])
        };
        values.into_iter().map(sample).collect()
    }

    /// Returns the name, labels and staleness marker of each series that is missing from `later`.
    pub(super) fn stale_markers<'g>(
        &'g self,
        later: &'g Self,
        end: i64,
    ) -> impl Iterator<Item = (&'g str, &'g SeriesLabels, Vec<PromSample>)> {
        let marker = PromSample {
            value: f64::from_bits(STALE_NAN_BITS),
            timestamp: end,
        };
        let ended = self.0.difference(&later.0);
        ended.map(move |(name, labels)| (name.as_str(), labels, vec![marker]))
    }
}
