//! Finds anomalies that are confined to one version, host, customer or region. Such a subgroup is too small to show in
//! the time series of its operation.
//!
//! One scan counts, for each value of each field, the spans that fail or are slow for their operation. The few values
//! whose counts changed most are then scanned separately.

use super::change_point::{Proportion, ProportionChange, find_changes};
use super::concurrent_reads::read_each;
use super::detector::AnomalyCandidate;
use super::finding::{is_span_attribute, may_be_cause};
use super::frequent_fields::{count_values, frequent_values};
use super::operation_scan::scan_operations;
use super::reader::{AnalysisReader, failed, longer_than};
use super::time_series::{OperationSeries, spans_per_step};
use super::time_steps::{NANOS_PER_MINUTE, TimeSteps};
use super::{FieldValuePair, SpanOperation};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{
    AggregateGroups, Column, DifferenceCategory, DifferencesQuery, GroupKeyValue, QueryShape, SpanFilter,
};
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;
use std::collections::BTreeMap;
use vtselect_runner::query::differences::to_attr_value;

/// Reading all fields is slow, so the scan covers about this many spans, within the minimum and maximum time window
/// below.
const MAX_SCANNED_SPANS: f64 = 1e6;
const MIN_WINDOW_NANOS: u64 = 30 * NANOS_PER_MINUTE;
const MAX_WINDOW_NANOS: u64 = 120 * NANOS_PER_MINUTE;
/// The fields of a large scan are chosen from a pilot sample of at least this many of its newest spans.
const PILOT_SPANS: f64 = 20_000.0;
const MIN_SPANS_FOR_PILOT: f64 = 10.0 * PILOT_SPANS;
/// Number of time steps. Storage drops a field if its number of values times steps is too large.
const STEP_COUNT: u64 = 30;
/// Only this many of the most frequent operations are used, because each adds a condition that is evaluated for spans.
const MAX_OPERATIONS: usize = 300;
/// A span is slow if it exceeds this multiple of its operation's median, rounded up to a power of two. A high
/// percentile would hide anomalies that are lost in a long tail.
const SLOW_MEDIAN_FACTOR: f64 = 1.5;
/// Maximum number of values that are scanned separately.
const MAX_EXAMINED_VALUES: usize = 3;
const MIN_EVIDENCE: f64 = 4.0;

/// Returns the time series of the most anomalous subgroups, and the number of values that were tested. Spans of
/// operations that already appear in `candidates` are not counted as failed or slow.
pub(super) fn read_subgroup_series(
    reader: &AnalysisReader<'_>,
    all_series: &[OperationSeries],
    candidates: &[AnomalyCandidate],
    mean_weight: f64,
) -> Result<(Vec<OperationSeries>, usize), QueryError> {
    let Some(recent) = all_series.first().map(|series| series.steps) else {
        return Ok((Vec::new(), 0));
    };
    let steps = TimeSteps::in_whole_minutes(scan_window(all_series, recent), STEP_COUNT);
    let query = DifferencesQuery {
        selection: failed_or_slow_filter(all_series, candidates),
        time: Some(steps.bucket()),
    };
    let groups = match pilot_window(all_series, recent, mean_weight) {
        Some(window) => {
            let fields = frequent_values(reader, window, mean_weight)?;
            reader.query_groups(
                steps.full_range(),
                SpanFilter::All,
                QueryShape::DifferencesOf(query, fields),
            )?
        }
        None => count_values(reader, steps.full_range(), SpanFilter::All, query)?,
    };
    let (values, tested_values) = most_changed_values(&groups, steps)?;
    let mut subgroups = Vec::new();
    let scans = read_each(reader, &values, |reader, value| {
        scan_operations(reader, recent, &value.filter())
    })?;
    for (value, scanned) in values.into_iter().zip(scans) {
        for mut subgroup in scanned {
            if is_sender_field(&value.column) {
                backfill_baseline(&mut subgroup, all_series);
            }
            subgroup.subgroup = Some(value.clone());
            subgroups.push(subgroup);
        }
    }
    Ok((subgroups, tested_values))
}

/// Returns the step in which the newest `spans` spans begin, or `None` if `counts` has no more than that.
fn first_step_of_newest(mut spans: f64, counts: &[f64]) -> Option<usize> {
    counts.iter().rposition(|count| {
        spans -= count;
        spans < 0.0
    })
}

/// Returns `None` below [`MIN_SPANS_FOR_PILOT`], where all fields are counted.
pub(super) fn pilot_window(all_series: &[OperationSeries], steps: TimeSteps, mean_weight: f64) -> Option<TimeRange> {
    let counts = spans_per_step(all_series, steps);
    first_step_of_newest(MIN_SPANS_FOR_PILOT * mean_weight, &counts)?;
    let first = first_step_of_newest(PILOT_SPANS * mean_weight, &counts)?;
    Some(TimeRange::new(steps.start(first), steps.full_range().end))
}

fn scan_window(all_series: &[OperationSeries], steps: TimeSteps) -> TimeRange {
    let counts = spans_per_step(all_series, steps);
    // A short history must fill enough steps for a baseline, so it gets at least half of the window.
    let history = counts.iter().skip_while(|spans| **spans <= 0.0).count();
    let first = first_step_of_newest(MAX_SCANNED_SPANS, &counts).unwrap_or(counts.len().saturating_sub(2 * history));
    let end = steps.full_range().end;
    let length = end.0.saturating_sub(steps.start(first).0);
    TimeRange::new(
        UnixNanos(end.0.saturating_sub(length.clamp(MIN_WINDOW_NANOS, MAX_WINDOW_NANOS))),
        end,
    )
}

/// Returns a filter for spans that fail or are slow for their operation. Operations that are anomalous as a whole are
/// excluded.
fn failed_or_slow_filter(all_series: &[OperationSeries], candidates: &[AnomalyCandidate]) -> SpanFilter {
    let anomalous: Vec<&SpanOperation> = candidates
        .iter()
        .map(|candidate| &candidate.finding.operation)
        .collect();
    let others = all_series
        .iter()
        .filter(|series| !anomalous.contains(&&series.operation));
    let mut others: Vec<(f64, &OperationSeries)> = others.map(|series| (series.span_count(), series)).collect();
    others.sort_by(|a, b| b.0.total_cmp(&a.0));
    let mut by_threshold: BTreeMap<u64, Vec<&SpanOperation>> = BTreeMap::new();
    for (_, series) in others.into_iter().take(MAX_OPERATIONS) {
        let threshold =
            ((SLOW_MEDIAN_FACTOR * series.estimate_quantile(|_| true, 0.5)) as u64).checked_next_power_of_two();
        let operations = by_threshold.entry(threshold.unwrap_or(u64::MAX)).or_default();
        operations.push(&series.operation);
    }
    let mut services_by_name = HashMap::<_, usize>::new();
    for OperationSeries { operation, .. } in all_series {
        *services_by_name
            .entry((operation.kind, operation.name.clone()))
            .or_default() += 1;
    }
    let is_unambiguous = |operation: &SpanOperation| {
        // A series without a name may include any name.
        !services_by_name.contains_key(&(operation.kind, None))
            && services_by_name.get(&(operation.kind, operation.name.clone())) == Some(&1)
    };
    let any_of = |operations| SpanOperation::filter_any(operations, is_unambiguous);
    let slow = by_threshold.into_iter();
    let slow = slow.map(|(threshold, operations)| longer_than(threshold).and(any_of(operations)));
    let failing = failed().and(!any_of(anomalous));
    SpanFilter::any(slow.chain([failing]).collect())
}

/// Returns the values with the most evidence of a change, and the total number of values.
fn most_changed_values(groups: &AggregateGroups, steps: TimeSteps) -> Result<(Vec<FieldValuePair>, usize), QueryError> {
    let empty = vec![Proportion::default(); steps.count()];
    let mut all = empty.clone();
    let mut by_value = HashMap::new();
    for entry in DifferencesQuery::decode_counts(groups) {
        maybe_yield()?;
        let series = match entry.category {
            DifferenceCategory::All => &mut all,
            DifferenceCategory::Value(column, value) if may_be_cause(&column) => {
                let known = by_value.entry((column, value.to_bytes()));
                &mut known.or_insert_with(|| (value, empty.clone())).1
            }
            _ => continue,
        };
        if let Some(step) = series.get_mut(steps.index_of_key(entry.time.map(GroupKeyValue::Int))) {
            step.total += entry.spans as f64;
            step.hits += if entry.is_selected { entry.spans as f64 } else { 0.0 };
        }
    }
    let tested_values = by_value.len();
    let mut found = Vec::new();
    for ((column, bytes), (value, mut series)) in by_value {
        maybe_yield()?;
        if is_sender_field(&column) {
            let before_first_span = series
                .iter_mut()
                .zip(&all)
                .take_while(|(value_step, _)| value_step.total <= 0.0);
            before_first_span.for_each(|(value_step, all)| *value_step = *all);
        }
        if series.iter().all(|step| step.hits <= 0.0) {
            continue;
        }
        let evidence = screening_evidence(&series);
        if evidence >= MIN_EVIDENCE {
            found.push((evidence, (column, bytes), to_attr_value(value)));
        }
    }
    found.sort_by(|a, b| b.0.total_cmp(&a.0).then_with(|| a.1.cmp(&b.1)));
    let top = found.into_iter().take(MAX_EXAMINED_VALUES);
    let values = top.map(|(_, (column, _), value)| FieldValuePair { column, value });
    Ok((values.collect(), tested_values))
}

/// Returns the evidence that a value deserves a scan by minute. A step may be several minutes long, so a rise in the
/// last one alone may prove to be sustained.
fn screening_evidence(series: &[Proportion]) -> f64 {
    let in_last_step = ProportionChange::in_steps(series, series.len().saturating_sub(1)..series.len());
    let changes = find_changes(series).chain(in_last_step.map(ProportionChange::among_all_onsets));
    changes.map(|change| change.evidence()).fold(0.0, f64::max)
}

/// True if the field describes the sender rather than the request. A new version or host should behave like the earlier
/// ones. A new customer need not, because its requests may simply be heavier.
fn is_sender_field(column: &Column) -> bool {
    !is_span_attribute(column)
}

/// Fills in the time before a subgroup's first span from the series of its whole operation.
fn backfill_baseline(subgroup: &mut OperationSeries, all_series: &[OperationSeries]) {
    let first = subgroup.cells.iter().map(|cell| cell.step).min().unwrap_or_default();
    let whole = all_series.iter().find(|series| series.operation == subgroup.operation);
    let earlier = whole
        .iter()
        .flat_map(|series| &series.cells)
        .filter(|cell| cell.step < first);
    let original_len = subgroup.cells.len();
    subgroup.cells.extend(earlier);
    subgroup.whole_operation = whole
        .filter(|_| subgroup.cells.len() > original_len)
        .cloned()
        .map(Box::new);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rise_that_is_mostly_in_the_last_step_is_examined() {
        let evidence = |last: [f64; 2]| {
            let hits = [5.0; 8].into_iter().chain(last);
            screening_evidence(&Vec::from_iter(hits.map(|hits| Proportion { hits, total: 480.0 })))
        };
        assert!(evidence([40.0, 380.0]) >= MIN_EVIDENCE);
        assert!(evidence([5.0, 8.0]) < MIN_EVIDENCE);
    }
}
