//! Compares selected spans with the rest: how many there are, which are slow, and which field values distinguish them.

use super::SpanOperation;
use super::change_point::Proportion;
use super::event_comparison::{compare_event_names, is_compared_event_field};
use super::finding::may_be_cause;
use super::frequent_fields::count_values;
use super::reader::{AnalysisReader, ExampleSpan, count, failed, field_function, group_number, id_filter, longer_than};
use super::statistics::upper_median;
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::states::StateList;
use common_plan::query::{
    Column, DifferencesQuery, FunctionKind, ResultRowBatch, RowOrder, RowProjection, SpanField, SpanFilter, TraceOrder,
};
use common_plan::schedule::maybe_yield;
use std::cmp::Reverse;
use vtselect_runner::query::differences::{FieldDifferences, SpanSetComparison, SpanSetCounts};

/// Slow spans are only selected in this many of the most frequent operations, because each adds a condition that is
/// evaluated for spans.
const MAX_OPERATIONS: usize = 200;
/// Minimum number of spans of an operation needed to decide which are slow.
const MIN_SPANS_PER_OPERATION: u64 = 20;
const MAX_VALUES_PER_FIELD: usize = 3;
/// Thresholds for reporting a value: the difference between its two proportions, and the evidence on top of the
/// correction for the number of values in its field.
const MIN_FRACTION_DIFFERENCE: f64 = 0.05;
const MIN_EVIDENCE: f64 = 4.0;
/// With up to this many spans in total, a single trace can be large enough to create a spurious difference.
const SMALL_POPULATION_SPANS: u64 = 50_000;
/// A trace is huge if it has more than `.0` times the spans of the median trace, and more than one in `.1` of all
/// spans.
const HUGE_TRACE_RATIOS: (f64, f64) = (10.0, 50.0);
/// Number of traces from which an example is chosen.
const EXAMPLE_CANDIDATES: usize = 10;

/// Duration statistics of an operation, in nanoseconds.
#[derive(Clone, PartialEq, Debug)]
pub struct OperationDurations {
    pub operation: SpanOperation,
    pub spans: u64,
    pub median: f64,
    pub p95: f64,
}

/// How selected spans differ from the rest.
#[derive(Clone, PartialEq, Debug)]
pub struct SpanDifferences {
    pub spans: SpanSetCounts,
    /// Number of traces that were excluded because they have far more matching spans than the others
    pub huge_traces: usize,
    /// Fields with a statistically significant difference, most significant first
    pub fields: Vec<(Column, Vec<OverrepresentedValue>)>,
}

/// A value that is more frequent among the selected spans.
#[derive(Clone, PartialEq, Debug)]
pub struct OverrepresentedValue {
    pub value: AttrValue,
    pub selected: Proportion,
    pub rest: Proportion,
}

/// A predefined selection of spans.
pub enum SelectionPreset {
    Failed,
    /// Slower than 95% of the spans of their operation
    Slow,
}

impl OperationDurations {
    /// True if there are enough spans to decide which of them are slow.
    pub fn has_enough_spans(&self) -> bool {
        self.spans >= MIN_SPANS_PER_OPERATION
    }
}

impl SelectionPreset {
    /// Returns the filter for this selection. It is [`SpanFilter::None`] if no operation has enough spans to decide
    /// which are slow.
    ///
    /// # Errors
    /// Returns an error if a storage query fails.
    pub fn filter(&self, reader: &AnalysisReader<'_>, range: TimeRange) -> Result<SpanFilter, QueryError> {
        if matches!(self, Self::Failed) {
            return Ok(failed());
        }
        let all = operation_durations(reader, range)?;
        let eligible = all.iter().take(MAX_OPERATIONS).filter(|stats| stats.has_enough_spans());
        let slow = eligible.map(|stats| longer_than(stats.p95 as u64).and(stats.operation.filter()));
        Ok(SpanFilter::any(slow.collect()))
    }
}

/// Returns the duration statistics of all operations, most frequent first.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn operation_durations(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
) -> Result<Vec<OperationDurations>, QueryError> {
    let quantiles = field_function(FunctionKind::Quantile { at: vec![0.5, 0.95] }, SpanField::Duration);
    let groups = reader.aggregate(
        range,
        SpanFilter::All,
        SpanOperation::group_keys(),
        vec![count(None), quantiles],
    )?;
    let Some(StateList::Quantile(quantiles)) = groups.states(1) else {
        return Ok(Vec::new());
    };
    let mut all = Vec::with_capacity(groups.len());
    for (group, quantiles) in quantiles.iter().enumerate() {
        maybe_yield()?;
        let [median, p95] = [0.5, 0.95].map(|quantile| quantiles.text(quantile).parse().unwrap_or_default());
        all.push(OperationDurations {
            operation: SpanOperation::from_group_key(&mut groups.key(group)),
            spans: group_number(&groups, 0, group) as u64,
            median,
            p95,
        });
    }
    all.sort_by(|a, b| (Reverse(a.spans), &a.operation).cmp(&(Reverse(b.spans), &b.operation)));
    Ok(all)
}

/// Compares the spans that match `selection` with the other spans, by service, by name, and by every field that could
/// explain the difference.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn span_differences(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    selection: &SpanFilter,
) -> Result<SpanDifferences, QueryError> {
    let found = compare_selection(reader, range, SpanFilter::All, selection)?;
    if found.fields.is_empty() || found.spans.selection + found.spans.rest > SMALL_POPULATION_SPANS {
        return Ok(found);
    }
    // The spans of one trace share its host and customer, so they are not independent. Counting them all overstates the
    // evidence.
    let huge = find_huge_traces(reader, range)?;
    if huge.is_empty() {
        return Ok(found);
    }
    let without_huge = SpanDifferences {
        huge_traces: huge.len(),
        ..compare_selection(reader, range, !id_filter(SpanField::TraceId, &huge), selection)?
    };
    // Keep the huge traces if they make up most of the selection.
    let keeps_most_of_selection = without_huge.spans.selection * 2 > found.spans.selection;
    Ok(if keeps_most_of_selection { without_huge } else { found })
}

/// Builds strings only for the huge traces, because a range may have millions, and this memory is not tracked.
fn find_huge_traces(reader: &AnalysisReader<'_>, range: TimeRange) -> Result<Vec<String>, QueryError> {
    let by = vec![Column::Field(SpanField::TraceId).into()];
    let groups = reader.aggregate(range, SpanFilter::All, by, vec![count(None)])?;
    let spans = || (0..groups.len()).map(|group| group_number(&groups, 0, group));
    let median = upper_median(spans(), f64::total_cmp).unwrap_or_default();
    let max_spans = (median * HUGE_TRACE_RATIOS.0).max(spans().sum::<f64>() / HUGE_TRACE_RATIOS.1);
    let huge = (0..groups.len()).filter(|group| group_number(&groups, 0, *group) > max_spans);
    let ids = huge.filter_map(|group| Some(groups.key(group).next()?.text().into_owned()));
    Ok(ids.collect())
}

fn compare_selection(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    population: SpanFilter,
    selection: &SpanFilter,
) -> Result<SpanDifferences, QueryError> {
    let comparison = SpanSetComparison {
        tenant: reader.tenant,
        range,
        selection: selection.clone(),
        rest: SpanFilter::All,
        max_values: usize::MAX,
    };
    let query = DifferencesQuery::new(selection.clone());
    let mut found = comparison.interpret(&count_values(reader, range, population.clone(), query)?);
    compare_event_names(&reader.restricted(population.clone()), range, selection, &mut found)?;
    let weights = reader.mean_weights(range, &population, selection)?;
    let names = [Column::service(), Column::Field(SpanField::Name)];
    let fields = found.fields.into_iter();
    let fields = fields.filter(|field| {
        may_be_cause(&field.column) || is_compared_event_field(&field.column) || names.contains(&field.column)
    });
    let mut fields: Vec<_> = fields
        .filter_map(|field| significant_values(field, found.spans, weights))
        .collect();
    fields.sort_by(|a, b| b.0.total_cmp(&a.0));
    Ok(SpanDifferences {
        spans: found.spans,
        huge_traces: 0,
        fields: fields.into_iter().map(|(_, column, values)| (column, values)).collect(),
    })
}

/// Returns the significant values of a field, with the evidence of the first. `weights` are the mean weights of the
/// selection and of the rest.
fn significant_values(
    field: FieldDifferences,
    all: SpanSetCounts,
    weights: [f64; 2],
) -> Option<(f64, Column, Vec<OverrepresentedValue>)> {
    let required_evidence = MIN_EVIDENCE + (field.count? as f64).ln();
    let proportion = |hits: u64, all: u64| Proportion {
        hits: hits as f64,
        total: all as f64,
    };
    let values = field
        .values
        .into_iter()
        .filter(|entry| entry.difference >= MIN_FRACTION_DIFFERENCE);
    let values = values.map(|entry| OverrepresentedValue {
        value: entry.value,
        selected: proportion(entry.spans.selection, all.selection),
        rest: proportion(entry.spans.rest, all.rest),
    });
    let evidence = |entry: &OverrepresentedValue| {
        entry
            .selected
            .unweighted(weights[0])
            .evidence_above(entry.rest.unweighted(weights[1]))
    };
    let values: Vec<OverrepresentedValue> = values
        .filter(|entry| evidence(entry) >= required_evidence)
        .take(MAX_VALUES_PER_FIELD)
        .collect();
    Some((evidence(values.first()?), field.column, values))
}

/// Returns the number of matching spans for each filter.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn count_spans_per_filter(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    filters: Vec<SpanFilter>,
) -> Result<Vec<u64>, QueryError> {
    let functions: Vec<_> = filters.into_iter().map(|filter| count(Some(filter))).collect();
    let indexes = 0..functions.len();
    let groups = reader.aggregate(range, SpanFilter::All, Vec::new(), functions)?;
    Ok(indexes
        .map(|function| group_number(&groups, function, 0) as u64)
        .collect())
}

/// Returns one of the latest spans that match `filter`, preferably one whose trace is complete.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn find_example(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    filter: SpanFilter,
) -> Result<Option<ExampleSpan>, QueryError> {
    let found = reader.search(range, filter, TraceOrder::Newest, EXAMPLE_CANDIDATES)?;
    let complete = found.iter().find(|found| found.is_complete);
    Ok(complete.or(found.first()).map(|found| found.example))
}

/// Returns the start time of the latest span in a range.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn newest_start(reader: &AnalysisReader<'_>, range: TimeRange) -> Result<Option<UnixNanos>, QueryError> {
    let start = RowProjection::Columns(vec![Column::Field(SpanField::Start)]);
    let parts = reader.rows(range, SpanFilter::All, start, RowOrder::Newest, 1)?;
    // Each node returns one row.
    Ok(ResultRowBatch::max_number(&parts).map(UnixNanos))
}
