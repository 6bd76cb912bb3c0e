//! Some spans beside the others: how many they are, which are slow, and what they have that the others have not.

use super::Operation;
use super::change::Share;
use super::finding::may_be_cause;
use super::frequent_fields::count_values;
use super::reader::{Example, Reader, count, failed, function, key, longer_than, number, one_of};
use crate::query::differences::{Compared, FieldDifferences, Sides};
use common::contract::QueryError;
use common::query::states::StateList;
use common::query::{
    Answer, Column, DifferencesQuery, Filter, FunctionKind, Order, Projection, RowOrder, RowPart, RowsQuery, Shape,
    SpanField,
};
use common::schedule::give_way;
use common::time::{TimeRange, UnixNanos};
use common::value::AttrValue;
use std::cmp::Reverse;

/// Operations whose slow spans are looked for, the most frequent ones: each is a condition that spans are compared with.
const OPERATIONS: usize = 200;
/// Of fewer spans nobody knows which are slow.
const LEAST_SPANS: u64 = 20;
const VALUES: usize = 3;
/// What a value has to show: the difference of its shares, and evidence beyond that for the choice among the values of its field.
const LEAST_DIFFERENCE: f64 = 0.05;
const NEEDED: f64 = 4.0;
/// Up to so many spans, a single trace may have enough of them to pass for a difference.
const FEW_SPANS: u64 = 50_000;
/// Such a trace has so many times the spans of the one in the middle, and more than one in so many of all.
const HUGE: (f64, f64) = (10.0, 50.0);
/// Traces among which an example is chosen.
const EXAMPLES: usize = 10;

/// How long the spans of an operation take, in nanoseconds.
#[derive(Clone, PartialEq, Debug)]
pub struct Durations {
    pub operation: Operation,
    pub spans: u64,
    pub median: f64,
    pub p95: f64,
}

/// How selected spans differ from the rest.
#[derive(Clone, PartialEq, Debug)]
pub struct SpanDifferences {
    pub spans: Sides,
    /// Traces that are left out, as they have far more of the spans than others
    pub huge_traces: usize,
    /// Those that differ by more than chance, the most telling first
    pub fields: Vec<(Column, Vec<FrequentValue>)>,
}

/// A value that is more frequent among the selected spans.
#[derive(Clone, PartialEq, Debug)]
pub struct FrequentValue {
    pub value: AttrValue,
    pub selected: Share,
    pub rest: Share,
}

/// Which spans are selected.
pub enum Selected {
    Failed,
    /// Slower than 95 % of the spans of their operation
    Slow,
}

impl Durations {
    /// Whether there are enough spans to tell which of them are slow.
    pub fn tells_slow(&self) -> bool {
        self.spans >= LEAST_SPANS
    }
}

impl Selected {
    /// [`Filter::None`] where no operation has enough spans to tell which are slow.
    ///
    /// # Errors
    /// Those of storage.
    pub fn filter(&self, reader: &Reader<'_>, range: TimeRange) -> Result<Filter, QueryError> {
        if matches!(self, Self::Failed) {
            return Ok(failed());
        }
        let all = durations(reader, range)?;
        let known = all.iter().take(OPERATIONS).filter(|of| of.tells_slow());
        let slow = known.map(|of| longer_than(of.p95 as u64).and(of.operation.filter()));
        Ok(Filter::any(slow.collect()))
    }
}

/// Of all operations, the most frequent first.
///
/// # Errors
/// Those of storage.
pub fn durations(reader: &Reader<'_>, range: TimeRange) -> Result<Vec<Durations>, QueryError> {
    let quantiles = function(FunctionKind::Quantile { at: vec![0.5, 0.95] }, SpanField::Duration);
    let groups = reader.aggregate(range, Filter::All, Operation::keys(), vec![count(None), quantiles])?;
    let Some(StateList::Quantile(quantiles)) = groups.states(1) else {
        return Ok(Vec::new());
    };
    let mut all = Vec::with_capacity(groups.len());
    for (group, quantiles) in quantiles.iter().enumerate() {
        give_way()?;
        let [median, p95] = [0.5, 0.95].map(|at| quantiles.text(at).parse().unwrap_or_default());
        all.push(Durations {
            operation: Operation::of_key(&mut groups.key(group)),
            spans: number(&groups, 0, group) as u64,
            median,
            p95,
        });
    }
    all.sort_by(|a, b| (Reverse(a.spans), &a.operation).cmp(&(Reverse(b.spans), &b.operation)));
    Ok(all)
}

/// Compares the spans that `selection` holds for with the others, by all fields that may tell why, and by service and name.
///
/// # Errors
/// Those of storage.
pub fn span_differences(
    reader: &Reader<'_>,
    range: TimeRange,
    selection: &Filter,
) -> Result<SpanDifferences, QueryError> {
    let found = compare(reader, range, Filter::All, selection)?;
    if found.fields.is_empty() || found.spans.selection + found.spans.rest > FEW_SPANS {
        return Ok(found);
    }
    // The spans of one trace share its host and its customer by no chance: evidence that counts them all is too strong.
    let huge = huge_traces(reader, range)?;
    if huge.is_empty() {
        return Ok(found);
    }
    let without = SpanDifferences {
        huge_traces: huge.len(),
        ..compare(reader, range, !one_of(SpanField::TraceId, &huge), selection)?
    };
    // Unless they are what was asked about.
    let is_most_left = without.spans.selection * 2 > found.spans.selection;
    Ok(if is_most_left { without } else { found })
}

fn huge_traces(reader: &Reader<'_>, range: TimeRange) -> Result<Vec<String>, QueryError> {
    let by = vec![key(Column::Field(SpanField::TraceId))];
    let groups = reader.aggregate(range, Filter::All, by, vec![count(None)])?;
    let mut spans: Vec<f64> = (0..groups.len()).map(|group| number(&groups, 0, group)).collect();
    spans.sort_by(f64::total_cmp);
    let middle = spans.get(spans.len() / 2).copied().unwrap_or_default();
    let most = (middle * HUGE.0).max(spans.iter().sum::<f64>() / HUGE.1);
    let huge = (0..groups.len()).filter(|group| number(&groups, 0, *group) > most);
    Ok(Vec::from_iter(huge.filter_map(|group| {
        Some(groups.key(group).next()?.text().into_owned())
    })))
}

fn compare(
    reader: &Reader<'_>,
    range: TimeRange,
    among: Filter,
    selection: &Filter,
) -> Result<SpanDifferences, QueryError> {
    let compared = Compared {
        tenant: reader.tenant,
        range,
        selection: selection.clone(),
        rest: Filter::All,
        values: usize::MAX,
    };
    let query = DifferencesQuery::new(selection.clone());
    let found = compared.read(&count_values(reader, range, among.clone(), query)?);
    let weights = reader.mean_weights(range, &among, selection)?;
    let names = [Column::service(), Column::Field(SpanField::Name)];
    let fields = found.fields.into_iter();
    let fields = fields.filter(|field| may_be_cause(&field.column) || names.contains(&field.column));
    let mut fields: Vec<_> = fields
        .filter_map(|field| frequent(field, found.spans, weights))
        .collect();
    fields.sort_by(|a, b| b.0.total_cmp(&a.0));
    Ok(SpanDifferences {
        spans: found.spans,
        huge_traces: 0,
        fields: fields.into_iter().map(|(_, column, values)| (column, values)).collect(),
    })
}

/// The values of a field that tell something, with the evidence of the first. `weights` are those of both sides.
fn frequent(field: FieldDifferences, all: Sides, weights: [f64; 2]) -> Option<(f64, Column, Vec<FrequentValue>)> {
    let needed = NEEDED + (field.count? as f64).ln();
    let share = |hits: u64, all: u64| Share {
        hits: hits as f64,
        all: all as f64,
    };
    let values = field.values.into_iter().filter(|of| of.difference >= LEAST_DIFFERENCE);
    let values = values.map(|of| FrequentValue {
        value: of.value,
        selected: share(of.spans.selection, all.selection),
        rest: share(of.spans.rest, all.rest),
    });
    let evidence = |of: &FrequentValue| of.selected.kept(weights[0]).above(of.rest.kept(weights[1]));
    let values: Vec<FrequentValue> = values.filter(|of| evidence(of) >= needed).take(VALUES).collect();
    Some((evidence(values.first()?), field.column, values))
}

/// For each filter the number of spans that it holds for.
///
/// # Errors
/// Those of storage.
pub fn count_each(reader: &Reader<'_>, range: TimeRange, filters: Vec<Filter>) -> Result<Vec<u64>, QueryError> {
    let functions: Vec<_> = filters.into_iter().map(|filter| count(Some(filter))).collect();
    let places = 0..functions.len();
    let groups = reader.aggregate(range, Filter::All, Vec::new(), functions)?;
    Ok(places.map(|function| number(&groups, function, 0) as u64).collect())
}

/// One of the latest spans that `filter` holds for, and rather one whose trace has arrived as a whole.
///
/// # Errors
/// Those of storage.
pub fn example(reader: &Reader<'_>, range: TimeRange, filter: Filter) -> Result<Option<Example>, QueryError> {
    let found = reader.search(range, filter, Order::Newest, EXAMPLES)?;
    let whole = found.iter().find(|found| found.is_whole);
    Ok(whole.or(found.first()).map(|found| found.example))
}

/// When the latest span in a range began.
///
/// # Errors
/// Those of storage.
pub fn newest_start(reader: &Reader<'_>, range: TimeRange) -> Result<Option<UnixNanos>, QueryError> {
    let shape = Shape::Rows(RowsQuery {
        projection: Projection::Columns(vec![Column::Field(SpanField::Start)]),
        order: RowOrder::Newest,
        limit: Some(1),
    });
    let Answer::Rows { parts, .. } = reader.answer(range, Filter::All, shape)? else {
        return Err(QueryError::unexpected());
    };
    let parts = parts.iter().filter_map(|part| match part {
        RowPart::Columns(rows) => Some(rows),
        RowPart::Spans(_) => None,
    });
    // Each node gives one.
    let starts = parts.flat_map(|rows| (0..rows.len).filter_map(|row| rows.columns.first()?.get(row)));
    Ok(starts
        .filter_map(|start| start.to_text().parse().ok())
        .max()
        .map(UnixNanos))
}
