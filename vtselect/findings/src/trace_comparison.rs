//! Compares whole traces: finds values, on any span, that occur more often in the traces of selected spans than in
//! other traces of the same operations. A trace counts once per value, and a value's proportion only considers the
//! traces that reach its service.

use super::change_point::Proportion;
use super::event_comparison::{EVENT_NAME, event_names};
use super::finding::may_be_cause;
use super::prefetch::Prefetcher;
use super::reader::{AnalysisReader, TraceSearchHit};
use super::trace_sample::{limit_total_spans, sample_similar_traces, sample_traces};
use super::{FieldValuePair, SpanOperation};
use common_model::span::Span;
use common_model::time::TimeRange;
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::QueryError;
use common_plan::query::{Column, SpanField, SpanFilter};
use common_plan::schedule::maybe_yield;
use hashbrown::{HashMap, HashSet};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum number of traces on each side, and of their spans in total.
const MAX_TRACES_PER_SIDE: usize = 200;
const MAX_SPANS_PER_SIDE: u64 = 30_000;
const MAX_REPORTED_VALUES: usize = 12;
/// Thresholds for reporting a value: the difference between its two proportions, and the evidence on top of the
/// correction for the number of values.
const MIN_FRACTION_DIFFERENCE: f64 = 0.15;
const MIN_EVIDENCE: f64 = 1.0;
/// A value that occurs in fewer traces may just be an id.
const MIN_TRACES_PER_VALUE: f64 = 3.0;

/// How the traces of a selection differ from others.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct TraceDifferences {
    /// Number of traces read on each side
    pub selected: usize,
    pub rest: usize,
    /// Largest difference first
    pub values: Vec<TraceValueDifference>,
}

/// A span value in one service that is more frequent in the selected traces.
#[derive(Clone, PartialEq, Debug)]
pub struct TraceValueDifference {
    pub service: String,
    /// Number of further services with the same difference
    pub more_services: usize,
    pub value: FieldValuePair,
    pub selected: Proportion,
    pub rest: Proportion,
}

/// A service with a field and the text of its value. Without a field, it stands for the service itself.
type ServiceValueKey = (Arc<str>, Option<(Column, String)>);

/// Number of traces per key, with the typed value that the key's text represents.
type TraceCountsByValue = HashMap<ServiceValueKey, (AttrValue, f64)>;

/// Compares a sample of the traces that have a span matching `selection` with a sample of the other traces.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn trace_differences(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    selection: &SpanFilter,
) -> Result<TraceDifferences, QueryError> {
    let mut selected = sample_traces(reader, range, selection.clone(), MAX_TRACES_PER_SIDE)?;
    limit_total_spans(&mut selected, MAX_SPANS_PER_SIDE);
    let mut rest = sample_similar_traces(reader, &selected, range, &!selection.clone(), MAX_TRACES_PER_SIDE)?;
    rest.sort_by_key(|found| found.example.trace.hash());
    limit_total_spans(&mut rest, MAX_SPANS_PER_SIDE);
    let mut values = significant_differences(
        &count_traces_by_value(reader, &selected, values_and_events)?,
        &count_traces_by_value(reader, &rest, values_and_events)?,
    );
    values.truncate(MAX_REPORTED_VALUES);
    Ok(TraceDifferences {
        selected: selected.len(),
        rest: rest.len(),
        values,
    })
}

/// Compares the `selected` traces with each of several other samples. Returns the differences, largest first. Findings
/// name them as causes, so events are left out: they are as often an effect.
pub(super) fn compare_traces<const N: usize>(
    reader: &AnalysisReader<'_>,
    mut selected: Vec<TraceSearchHit>,
    mut others: [Vec<TraceSearchHit>; N],
) -> Result<[Vec<TraceValueDifference>; N], QueryError> {
    limit_total_spans(&mut selected, MAX_SPANS_PER_SIDE);
    let prefetcher = Prefetcher::new(reader);
    let reader = &reader.with_executor(&prefetcher);
    for rest in &mut others {
        limit_total_spans(rest, MAX_SPANS_PER_SIDE);
        prefetcher.queue(reader, |reader| count_traces_by_value(reader, rest, span_values));
    }
    let selected = count_traces_by_value(reader, &selected, span_values)?;
    let mut differences = [const { Vec::new() }; N];
    for (found, rest) in differences.iter_mut().zip(others) {
        *found = significant_differences(&selected, &count_traces_by_value(reader, &rest, span_values)?);
    }
    Ok(differences)
}

fn count_traces_by_value(
    reader: &AnalysisReader<'_>,
    traces: &[TraceSearchHit],
    values_of: fn(&Span) -> Vec<(Column, AttrValue)>,
) -> Result<TraceCountsByValue, QueryError> {
    let ids = traces.iter().map(|found| found.example.trace);
    let mut spans = reader.whole_traces(ids, 2 * MAX_SPANS_PER_SIDE as usize)?;
    let selected: HashMap<_, &SpanOperation> = traces.iter().map(|f| (f.example.trace, &f.operation)).collect();
    spans.sort_by_key(|span| span.trace_id);
    let mut counts = TraceCountsByValue::new();
    for trace in spans.chunk_by(|a, b| a.trace_id == b.trace_id) {
        // Skip the values of the selected spans themselves, such as a region. Those are known for all selected spans,
        // not just for a sample.
        let is_selected = |span: &&Span| {
            selected
                .get(&span.trace_id)
                .is_some_and(|operation| operation.matches(span))
        };
        let selected_values: Vec<(Column, AttrValue)> =
            trace.iter().find(is_selected).into_iter().flat_map(values_of).collect();
        let mut seen = HashSet::new();
        for span in trace.iter().filter(|span| !is_selected(span)) {
            maybe_yield()?;
            let service: Arc<str> = span.service_name().into();
            let values = values_of(span)
                .into_iter()
                .filter(|value| !selected_values.contains(value));
            let values = values.map(|(column, value)| (Some((column, value.to_text())), value));
            for (field_value, value) in values.chain([(None, AttrValue::Empty)]) {
                if seen.insert((service.clone(), field_value.clone())) {
                    counts.entry((service.clone(), field_value)).or_insert((value, 0.0)).1 += 1.0;
                }
            }
        }
    }
    Ok(counts)
}

fn values_and_events(span: &Span) -> Vec<(Column, AttrValue)> {
    let events = event_names(span).into_iter();
    let mut values = span_values(span);
    values.extend(events.map(|name| (EVENT_NAME, AttrValue::Str(name.into()))));
    values
}

fn span_values(span: &Span) -> Vec<(Column, AttrValue)> {
    let to_pair = |column: fn(Arc<str>) -> Column| {
        move |attribute: &Attribute| (column(attribute.key.clone()), attribute.value.clone())
    };
    let strings = [
        (SpanField::Name, &span.name),
        (SpanField::StatusMessage, &span.status_message),
    ];
    let strings = strings.into_iter().filter(|(_, text)| !text.is_empty());
    let resource = span.resource.attributes.iter().map(to_pair(Column::resource));
    let attributes = resource.chain(span.attributes.iter().map(to_pair(Column::span)));
    strings
        .map(|(field, text)| (Column::Field(field), AttrValue::Str(text.clone())))
        .chain(attributes.filter(|(column, _)| may_be_cause(column)))
        .collect()
}

fn significant_differences(selected: &TraceCountsByValue, rest: &TraceCountsByValue) -> Vec<TraceValueDifference> {
    let proportion = |counts: &TraceCountsByValue, key: &ServiceValueKey| {
        let count = |key: &ServiceValueKey| counts.get(key).map_or(0.0, |(_, count)| *count);
        Proportion {
            hits: count(key),
            total: count(&(key.0.clone(), None)),
        }
    };
    let required_evidence = MIN_EVIDENCE
        + (selected
            .values()
            .filter(|(_, count)| *count >= MIN_TRACES_PER_VALUE)
            .count()
            .max(1) as f64)
            .ln();
    let found = selected.iter().filter_map(|(key, (value, _))| {
        let column = key.1.as_ref()?.0.clone();
        let value = value.clone();
        let found = TraceValueDifference {
            service: key.0.to_string(),
            more_services: 0,
            value: FieldValuePair { column, value },
            selected: proportion(selected, key),
            rest: proportion(rest, key),
        };
        let is_significant = found.selected.hits >= MIN_TRACES_PER_VALUE
            && found.difference() >= MIN_FRACTION_DIFFERENCE
            && found.selected.evidence_above(found.rest) >= required_evidence;
        is_significant.then_some((key, found))
    });
    let mut found: Vec<(&ServiceValueKey, TraceValueDifference)> = found.collect();
    found.sort_by(|a, b| {
        b.1.affected_traces()
            .total_cmp(&a.1.affected_traces())
            .then(a.0.cmp(b.0))
    });
    deduplicate(found.into_iter().map(|(_, found)| found))
}

/// Keeps the first value of each field of a service, and lists each value only for its first service. A region, for
/// example, is the same for all services.
fn deduplicate(found: impl Iterator<Item = TraceValueDifference>) -> Vec<TraceValueDifference> {
    let mut fields = BTreeSet::new();
    let mut values = Vec::<TraceValueDifference>::new();
    for found in found.filter(|found| fields.insert((found.service.clone(), found.value.column.clone()))) {
        match values.iter_mut().find(|known| known.value == found.value) {
            Some(known) => known.more_services += 1,
            None => values.push(found),
        }
    }
    values
}

impl TraceValueDifference {
    fn difference(&self) -> f64 {
        self.selected.fraction() - self.rest.fraction()
    }

    /// Returns the number of selected traces that the difference accounts for.
    fn affected_traces(&self) -> f64 {
        self.difference() * self.selected.total
    }
}
