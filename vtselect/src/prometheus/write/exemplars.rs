//! The ways from written series to traces: of each series the slowest span of an interval, as `query_exemplars` finds it.

use super::message::{Exemplar, Label};
use crate::prometheus::exemplars::SlowSpan;
use crate::prometheus::label::Labels;
use crate::prometheus::metric::BUCKET;
use std::collections::BTreeMap;

/// The label that Grafana's data sources are usually told to look for, since Tempo writes it.
const TRACE_ID: &str = "traceID";

/// Exemplars by the labels of the series that they are written with. Of a histogram, that is the first bucket that the span is in.
/// `unit` is that of its buckets, in nanoseconds.
pub(super) fn by_series<'s>(
    series: impl Iterator<Item = &'s Labels>,
    spans: Vec<(Labels, SlowSpan)>,
    unit: f64,
) -> BTreeMap<Labels, Exemplar> {
    let mut slowest: BTreeMap<Labels, SlowSpan> = BTreeMap::new();
    for (labels, span) in spans {
        let known = slowest.entry(without_bucket(&labels)).or_insert(span);
        if span.nanos > known.nanos {
            *known = span;
        }
    }
    let end = |labels: &Labels| {
        labels
            .get(BUCKET)
            .and_then(|end| end.parse().ok())
            .unwrap_or(f64::INFINITY)
    };
    let mut series: Vec<&Labels> = series.collect();
    series.sort_by(|a, b| end(a).total_cmp(&end(b)));
    let mut found = BTreeMap::new();
    for labels in series {
        let (histogram, value) = (without_bucket(labels), |span: &SlowSpan| span.nanos as f64 / unit);
        if slowest.get(&histogram).is_some_and(|span| value(span) <= end(labels))
            && let Some(span) = slowest.remove(&histogram)
        {
            found.insert(labels.clone(), exemplar(&span, value(&span)));
        }
    }
    found
}

fn without_bucket(labels: &Labels) -> Labels {
    let mut labels = labels.clone();
    labels.remove(BUCKET);
    labels
}

fn exemplar(span: &SlowSpan, value: f64) -> Exemplar {
    Exemplar {
        labels: vec![Label {
            name: TRACE_ID.to_owned(),
            value: span.trace.to_string(),
        }],
        value,
        timestamp: (span.start.0 / 1_000_000).cast_signed(),
    }
}
