//! Finds the values that explain a finding: a few values of one field that nearly all affected spans have, and other
//! spans do not.

use super::change_point::Proportion;
use super::concurrent_reads::read_each;
use super::detector::AnomalyCandidate;
use super::finding::{is_span_attribute, may_be_cause, version_column};
use super::frequent_fields::count_values;
use super::reader::{AnalysisReader, id_filter};
use super::time_steps::NANOS_PER_MINUTE;
use super::trace_comparison::compare_traces;
use super::trace_sample::sample_traces;
use super::{CorrelatedValues, SpanOperation};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::scalar::{BucketSize, BucketSpec};
use common_plan::query::{
    AggregateGroups, Column, DifferenceCategory, DifferencesQuery, GroupKeyValue, QueryShape, SpanField, SpanFilter,
    TrackedFieldValues,
};
use std::collections::BTreeMap;
use vtselect_runner::query::differences::to_attr_value;

const MAX_FIELDS: usize = 4;
const MAX_VALUES_PER_FIELD: usize = 3;
/// The values must cover this fraction of the spans that the change added.
const MIN_COVERAGE: f64 = 0.8;
/// The values must be this many times more frequent in affected spans than in other spans.
const MIN_FREQUENCY_RATIO: f64 = 1.4;
/// Required evidence, on top of the correction for the number of values in the field.
const MIN_EVIDENCE: f64 = 2.0;
/// A value is new if less than this fraction of the spans had it in the lookback period before the onset.
const NEW_VALUE_MAX_FRACTION: f64 = 0.2;
/// A value of requests has surged if it has this share of the affected spans, and this many times its earlier share. A
/// customer who floods the system slows down the other customers just as much, so only the past reveals it.
const MIN_SURGE_FRACTION: f64 = 0.4;
const MIN_SURGE_FACTOR: f64 = 2.0;
/// Number of traces that are compared on each side, and the evidence that a value in them needs.
const COMPARED_TRACES: usize = 80;
const MIN_TRACE_EVIDENCE: f64 = 8.0;
const LOOKBACK_NANOS: u64 = 10 * NANOS_PER_MINUTE;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ComparedFields {
    All,
    /// All, and those of the other spans in the traces if none correlates
    WholeTraces,
    /// Costs a small fraction of all fields
    Version,
}

/// Span counts for one value, or for all spans.
#[derive(Clone, Copy, Default)]
struct CorrelationCounts {
    affected: f64,
    others: f64,
    before: f64,
}

type CorrelationCountsByValue<'g> = BTreeMap<Vec<u8>, (GroupKeyValue<'g>, CorrelationCounts)>;

/// Returns the field values that correlate with a candidate. `max_examples` is the limit that was applied to its
/// examples.
pub(super) fn find_correlations(
    reader: &AnalysisReader<'_>,
    candidate: &AnomalyCandidate,
    max_examples: usize,
    fields: ComparedFields,
) -> Result<Vec<CorrelatedValues>, QueryError> {
    let mut since = candidate.during.start;
    let end = candidate.during.end;
    let mut start = UnixNanos(since.0.saturating_sub(LOOKBACK_NANOS));
    let selection = candidate.affected_filter().unwrap_or_else(|| {
        // Only the examples are known to be affected. If there are more affected spans, use only the period that the
        // examples cover.
        if let Some(oldest) = candidate.examples.get(max_examples - 1) {
            (start, since) = (oldest.start, oldest.start);
        }
        id_filter(SpanField::SpanId, candidate.examples.iter().map(|example| example.span))
    });
    // Two time buckets whose boundary is the onset.
    let size = (end.0.saturating_sub(start.0) / NANOS_PER_MINUTE + 1) * NANOS_PER_MINUTE;
    let time = Some(BucketSpec {
        size: BucketSize::Number(size as f64),
        offset: (since.0 % size) as f64,
    });
    let population = candidate.population.clone();
    let population = population.and(candidate.caller.as_ref().map_or(SpanFilter::All, SpanOperation::filter));
    let range = TimeRange::new(start, end);
    let weights = reader.mean_weights(range, &population, &selection)?;
    let query = DifferencesQuery { selection, time };
    let groups = match fields {
        ComparedFields::All | ComparedFields::WholeTraces => count_values(reader, range, population, query)?,
        ComparedFields::Version => {
            let version = TrackedFieldValues {
                column: version_column(),
                values: Vec::new(),
            };
            reader.query_groups(range, population, QueryShape::DifferencesOf(query, vec![version]))?
        }
    };
    let (all, fields) = read_counts(&groups, since.0.saturating_sub(size / 2));
    let added = candidate.added_share();
    let found = fields.into_iter();
    let mut found: Vec<(f64, CorrelatedValues)> = found
        .filter_map(|(column, field)| correlate_field(column, field, all, added, weights))
        .collect();
    // A deployment also brings new instance ids and pod names, which say less than its version.
    let is_version = |found: &CorrelatedValues| found.column == version_column();
    found.sort_by(|a, b| is_version(&b.1).cmp(&is_version(&a.1)).then(b.0.total_cmp(&a.0)));
    // Any value is shared by one or two spans, so report no more fields than there are affected spans.
    let fields = MAX_FIELDS.min(all.affected as usize);
    Ok(found
        .into_iter()
        .take(fields)
        .map(|(_, correlation)| correlation)
        .collect())
}

/// Returns values on other spans of the affected traces, such as the customer of the request or the result of a cache
/// lookup. These traces are compared with unaffected ones in the same period, and else with those just before it.
pub(super) fn find_trace_correlations(
    reader: &AnalysisReader<'_>,
    candidate: &AnomalyCandidate,
) -> Result<Vec<CorrelatedValues>, QueryError> {
    let population = candidate.population.clone();
    let selection = candidate.affected_filter().unwrap_or_else(|| {
        let traces = candidate.examples.iter().map(|example| example.trace);
        id_filter(SpanField::TraceId, traces)
    });
    let lookback_start = UnixNanos(candidate.during.start.0.saturating_sub(LOOKBACK_NANOS));
    let lookback = TimeRange::new(lookback_start, candidate.before.end);
    let sides = [
        (candidate.during, selection.clone()),
        (candidate.during, !selection),
        (lookback, SpanFilter::All),
    ];
    let samples = read_each(reader, &sides, |reader, (range, filter)| {
        sample_traces(reader, *range, population.clone().and(filter.clone()), COMPARED_TRACES)
    })?;
    let [affected, unaffected, before]: [_; 3] = samples.try_into().map_err(|_| QueryError::unexpected())?;
    let [concurrent, earlier] = compare_traces(reader, affected, [unaffected, before])?;
    // Resources change with every deployment anywhere in the system, so the past says little about them.
    let earlier = earlier
        .into_iter()
        .filter(|found| is_span_attribute(&found.value.column));
    let mut found = concurrent.into_iter().chain(earlier).filter(|found| {
        may_be_cause(&found.value.column)
            && has_surged(found.selected, found.rest)
            && found.selected.evidence_above(found.rest) >= MIN_TRACE_EVIDENCE
    });
    let correlation = found.next().map(|found| CorrelatedValues {
        column: found.value.column,
        values: vec![found.value.value],
        affected: found.selected,
        others: found.rest,
    });
    Ok(Vec::from_iter(correlation))
}

fn has_surged(affected: Proportion, others: Proportion) -> bool {
    affected.fraction() >= MIN_SURGE_FRACTION.max(MIN_SURGE_FACTOR * others.fraction())
}

/// Reads the counts per field and value. Time buckets that start before `middle` precede the onset.
fn read_counts(
    groups: &AggregateGroups,
    middle: u64,
) -> (CorrelationCounts, BTreeMap<Column, CorrelationCountsByValue<'_>>) {
    let mut all = CorrelationCounts::default();
    let mut fields = BTreeMap::<Column, CorrelationCountsByValue<'_>>::new();
    for entry in DifferencesQuery::decode_counts(groups) {
        let counts = match entry.category {
            DifferenceCategory::All => &mut all,
            DifferenceCategory::Value(column, value) if may_be_cause(&column) => {
                let mut bytes = Vec::new();
                value.write(&mut bytes);
                let field = fields.entry(column).or_default();
                &mut field.entry(bytes).or_insert((value, CorrelationCounts::default())).1
            }
            _ => continue,
        };
        let is_before = entry.time.is_some_and(|time| time < middle.cast_signed());
        *match (is_before, entry.is_selected) {
            (true, _) => &mut counts.before,
            (false, true) => &mut counts.affected,
            (false, false) => &mut counts.others,
        } += entry.spans as f64;
    }
    (all, fields)
}

/// Returns the correlated values of a field with their evidence, if they are significant. `added` is the fraction of
/// the affected spans that exceeds the baseline. `weights` are the mean weights of the affected and of the other spans.
fn correlate_field(
    column: Column,
    field: CorrelationCountsByValue<'_>,
    all: CorrelationCounts,
    added: f64,
    weights: [f64; 2],
) -> Option<(f64, CorrelatedValues)> {
    let selection_penalty = (field.len() as f64).ln();
    let mut values: Vec<(GroupKeyValue<'_>, CorrelationCounts)> = field.into_values().collect();
    values.sort_by(|a, b| b.1.affected.total_cmp(&a.1.affected));
    let proportion = |hits, all| Proportion { hits, total: all };
    let mut cumulative = CorrelationCounts::default();
    let mut best = None::<(f64, usize, Proportion, Proportion)>;
    for (value_count, (_, counts)) in (1..=MAX_VALUES_PER_FIELD).zip(&values) {
        // Adding a second value can switch the baseline, which raises the evidence even if that value is unrelated.
        let is_overrepresented =
            proportion(counts.affected, all.affected).fraction() > proportion(counts.others, all.others).fraction();
        if value_count > 1 && !is_overrepresented {
            break;
        }
        cumulative.affected += counts.affected;
        cumulative.others += counts.others;
        cumulative.before += counts.before;
        let affected = proportion(cumulative.affected, all.affected);
        let before = proportion(cumulative.before, all.before);
        // Several new values appear with every deployment, such as pod names, so only a single value counts as new.
        let is_new = value_count == 1 && all.before > 0.0 && before.fraction() < NEW_VALUE_MAX_FRACTION;
        let concurrent = proportion(cumulative.others, all.others);
        let is_surge = value_count == 1
            && all.before > 0.0
            && is_span_attribute(&column)
            && has_surged(affected, before)
            && (all.others <= 0.0 || has_surged(concurrent, before));
        let others = if is_new || is_surge { before } else { concurrent };
        let evidence = affected
            .unweighted(weights[0])
            .evidence_above(others.unweighted(weights[1]))
            - selection_penalty * (value_count as f64).sqrt();
        let is_distinctive = (is_surge || affected.fraction() >= MIN_COVERAGE * added)
            && affected.fraction() >= MIN_FREQUENCY_RATIO * others.fraction();
        if is_distinctive && evidence >= best.map_or(MIN_EVIDENCE, |(best_evidence, ..)| best_evidence) {
            best = Some((evidence, value_count, affected, others));
        }
    }
    let (evidence, value_count, affected, others) = best?;
    let correlation = CorrelatedValues {
        column,
        values: values
            .into_iter()
            .take(value_count)
            .map(|(value, _)| to_attr_value(value))
            .collect(),
        affected,
        others,
    };
    Some((evidence, correlation))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_without_affected_spans_is_not_named() {
        let counts = |affected, others, before| CorrelationCounts {
            affected,
            others,
            before,
        };
        let values = [("slow", counts(229.0, 0.0, 300.0)), ("other", counts(0.0, 1.0, 0.0))];
        let field = values.map(|(value, counts)| (Vec::from(value), (GroupKeyValue::Text(value), counts)));
        let all = counts(229.0, 11_771.0, 15_000.0);
        let (_, found) = correlate_field(Column::span("user.id"), field.into(), all, 1.0, [1.0; 2]).unwrap();
        assert_eq!(found.values, ["slow".into()]);
    }
}
