//! What differs for whole traces: values of any span that the traces of selected spans have more often than other traces of the same
//! operations. A trace counts once for each value, and only among those that reach the value's service.

use super::alike::{alike, keep_small, spread};
use super::change::Share;
use super::finding::may_be_cause;
use super::reader::{Found, Reader, one_of};
use super::{Operation, Value};
use common::contract::QueryError;
use common::query::{Column, Filter, SpanField};
use common::schedule::give_way;
use common::span::Span;
use common::time::TimeRange;
use common::value::{AttrValue, Attribute};
use hashbrown::{HashMap, HashSet};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Traces of each side, and their spans.
const TRACES: usize = 200;
const SPANS: u64 = 30_000;
const TOLD: usize = 12;
/// What a value has to show: the difference of its shares, and evidence beyond that for the choice among all.
const LEAST_DIFFERENCE: f64 = 0.15;
const NEEDED: f64 = 1.0;
/// What fewer traces have may be their ids.
const LEAST_TRACES: f64 = 3.0;

/// How the traces of a selection differ from others.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct TraceDifferences {
    /// How many traces of both sides were read
    pub selected: usize,
    pub rest: usize,
    /// The largest difference first
    pub values: Vec<TraceValue>,
}

/// A value of spans of a service.
#[derive(Clone, PartialEq, Debug)]
pub struct TraceValue {
    pub service: String,
    /// Further services for which the same differs
    pub also: usize,
    pub value: Value,
    pub selected: Share,
    pub rest: Share,
}

/// A service, a field and a text; the service alone where there is no field.
type Key = (Arc<str>, Option<(Column, String)>);

/// Traces by what they have, with the value that the text stands for.
type Counts = HashMap<Key, (AttrValue, f64)>;

/// Compares a sample of the traces with a span that `selection` holds for with one of the others.
///
/// # Errors
/// Those of storage.
pub fn trace_differences(
    reader: &Reader<'_>,
    range: TimeRange,
    selection: &Filter,
) -> Result<TraceDifferences, QueryError> {
    let mut selected = spread(reader, range, selection.clone(), TRACES)?;
    keep_small(&mut selected, SPANS);
    let mut rest = alike(reader, &selected, range, &!selection.clone(), TRACES)?;
    rest.sort_by_key(|found| found.example.trace.hash());
    keep_small(&mut rest, SPANS);
    let mut values = differing(&counts(reader, &selected)?, &counts(reader, &rest)?);
    values.truncate(TOLD);
    Ok(TraceDifferences {
        selected: selected.len(),
        rest: rest.len(),
        values,
    })
}

fn counts(reader: &Reader<'_>, traces: &[Found]) -> Result<Counts, QueryError> {
    let ids = one_of(SpanField::TraceId, traces.iter().map(|found| found.example.trace));
    let mut spans = reader.of_all().spans(TimeRange::ALL, ids, 2 * SPANS as usize)?;
    let selected: HashMap<_, &Operation> = traces.iter().map(|f| (f.example.trace, &f.operation)).collect();
    spans.sort_by_key(|span| span.trace_id);
    let mut counts = Counts::new();
    for trace in spans.chunk_by(|a, b| a.trace_id == b.trace_id) {
        // What the selected spans have themselves, such as a region, is known of all of them and not only of a sample.
        let is_own = |span: &&Span| selected.get(&span.trace_id).is_some_and(|own| own.has(span));
        let own: Vec<(Column, AttrValue)> = trace.iter().find(is_own).into_iter().flat_map(values).collect();
        let mut seen = HashSet::new();
        for span in trace.iter().filter(|span| !is_own(span)) {
            give_way()?;
            let service: Arc<str> = span.service_name().into();
            let values = values(span).filter(|value| !own.contains(value));
            let values = values.map(|(column, value)| (Some((column, value.to_text())), value));
            for (of, value) in values.chain([(None, AttrValue::Empty)]) {
                if seen.insert((service.clone(), of.clone())) {
                    counts.entry((service.clone(), of)).or_insert((value, 0.0)).1 += 1.0;
                }
            }
        }
    }
    Ok(counts)
}

fn values(span: &Span) -> impl Iterator<Item = (Column, AttrValue)> {
    let of = |column: fn(Arc<str>) -> Column| move |one: &Attribute| (column(one.key.clone()), one.value.clone());
    let texts = [
        (SpanField::Name, &span.name),
        (SpanField::StatusMessage, &span.status_message),
    ];
    let texts = texts.into_iter().filter(|(_, text)| !text.is_empty());
    let resource = span.resource.attributes.iter().map(of(Column::resource));
    let attributes = resource.chain(span.attributes.iter().map(of(Column::span)));
    texts
        .map(|(field, text)| (Column::Field(field), AttrValue::Str(text.clone())))
        .chain(attributes.filter(|(column, _)| may_be_cause(column)))
}

fn differing(selected: &Counts, rest: &Counts) -> Vec<TraceValue> {
    let share = |counts: &Counts, key: &Key| {
        let count = |key: &Key| counts.get(key).map_or(0.0, |(_, count)| *count);
        Share {
            hits: count(key),
            all: count(&(key.0.clone(), None)),
        }
    };
    let needed = NEEDED
        + (selected
            .values()
            .filter(|(_, count)| *count >= LEAST_TRACES)
            .count()
            .max(1) as f64)
            .ln();
    let found = selected.iter().filter_map(|(key, (value, _))| {
        let (column, value) = (key.1.as_ref()?.0.clone(), value.clone());
        let found = TraceValue {
            service: key.0.to_string(),
            also: 0,
            value: Value { column, value },
            selected: share(selected, key),
            rest: share(rest, key),
        };
        let tells = found.selected.hits >= LEAST_TRACES
            && found.difference() >= LEAST_DIFFERENCE
            && found.selected.above(found.rest) >= needed;
        tells.then_some((key, found))
    });
    let mut found: Vec<(&Key, TraceValue)> = found.collect();
    found.sort_by(|a, b| b.1.weight().total_cmp(&a.1.weight()).then(a.0.cmp(b.0)));
    each_once(found.into_iter().map(|(_, found)| found))
}

/// Of each field of a service the first value, and each value for the first service: a region is that of all.
fn each_once(found: impl Iterator<Item = TraceValue>) -> Vec<TraceValue> {
    let (mut fields, mut values) = (BTreeSet::new(), Vec::<TraceValue>::new());
    for found in found.filter(|found| fields.insert((found.service.clone(), found.value.column.clone()))) {
        match values.iter_mut().find(|known| known.value == found.value) {
            Some(known) => known.also += 1,
            None => values.push(found),
        }
    }
    values
}

impl TraceValue {
    fn difference(&self) -> f64 {
        self.selected.part() - self.rest.part()
    }

    /// For how many of the selected traces it makes a difference.
    fn weight(&self) -> f64 {
        self.difference() * self.selected.all
    }
}
