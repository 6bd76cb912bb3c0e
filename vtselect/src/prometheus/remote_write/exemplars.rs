//! Exemplars for remote write. Each series links to its slowest span of the interval, found in the same way as by
//! `query_exemplars`.

use super::message::{PromExemplar, PromLabel};
use crate::prometheus::exemplars::ExemplarSpan;
use crate::prometheus::label::SeriesLabels;
use crate::prometheus::metric::BUCKET_LABEL;
use std::collections::BTreeMap;

/// The label that Grafana data sources are usually configured to look for, because Tempo writes it.
const TRACE_ID_LABEL: &str = "traceID";

/// Returns the exemplars, keyed by the labels of the series that they are attached to. For a histogram, that is the
/// lowest bucket that contains the span. `unit_nanos` is the unit of the bucket bounds.
///
/// No exemplar is older than `interval_start`, in milliseconds, because Prometheus drops those that are out of order.
pub(super) fn by_series<'s>(
    series: impl Iterator<Item = &'s SeriesLabels>,
    spans: Vec<(SeriesLabels, ExemplarSpan)>,
    unit_nanos: f64,
    interval_start: i64,
) -> BTreeMap<SeriesLabels, PromExemplar> {
    let mut slowest: BTreeMap<SeriesLabels, ExemplarSpan> = BTreeMap::new();
    for (labels, span) in spans {
        let current = slowest.entry(without_bucket(&labels)).or_insert(span);
        if span.duration_nanos > current.duration_nanos {
            *current = span;
        }
    }
    let upper_bound = |labels: &SeriesLabels| {
        labels
            .get(BUCKET_LABEL)
            .and_then(|bound| bound.parse().ok())
            .unwrap_or(f64::INFINITY)
    };
    let mut series: Vec<&SeriesLabels> = series.collect();
    series.sort_by(|a, b| upper_bound(a).total_cmp(&upper_bound(b)));
    let mut found = BTreeMap::new();
    for labels in series {
        let histogram = without_bucket(labels);
        let value = |span: &ExemplarSpan| span.duration_nanos as f64 / unit_nanos;
        if slowest
            .get(&histogram)
            .is_some_and(|span| value(span) <= upper_bound(labels))
            && let Some(span) = slowest.remove(&histogram)
        {
            found.insert(labels.clone(), to_exemplar(&span, value(&span), interval_start));
        }
    }
    found
}

/// Returns the labels that all series of a histogram share.
pub(super) fn without_bucket(labels: &SeriesLabels) -> SeriesLabels {
    let mut labels = labels.clone();
    labels.remove(BUCKET_LABEL);
    labels
}

fn to_exemplar(span: &ExemplarSpan, value: f64, interval_start: i64) -> PromExemplar {
    PromExemplar {
        labels: vec![PromLabel {
            name: TRACE_ID_LABEL.to_owned(),
            value: span.trace.to_string(),
        }],
        value,
        timestamp: (span.start.0 / 1_000_000).cast_signed().max(interval_start),
    }
}
