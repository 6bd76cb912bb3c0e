//! Detects operations that are called more often per request than before, such as queries in a loop or retries.
//!
//! Span counts alone cannot show this: they also rise when the request mix changes or when one request is huge. They
//! only select the operations to examine. For those, calls are counted per parent span, and each parent counts once.

use super::change_point::{ProportionChange, find_changes};
use super::detector::AnomalyCandidate;
use super::reader::{
    AnalysisReader, ExampleSpan, count, field_function, group_by, group_number, group_timestamp, string_filter,
    trace_sampling_filter,
};
use super::time_series::{HistogramCell, OperationSeries};
use super::{AnomalySymptom, SpanOperation};
use common_model::time::UnixNanos;
use common_plan::contract::QueryError;
use common_plan::query::{Column, FunctionKind, GroupKeyValue, SpanField, SpanFilter};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Maximum number of operations whose calls are counted per parent. Each costs one scan.
const MAX_EXAMINED_OPERATIONS: usize = 6;
/// Maximum number of calls counted per operation. Above it, traces are sampled.
const MAX_CALLS_PER_OPERATION: usize = 50_000;
/// Minimum evidence and growth factor that span counts must show for an operation to be examined.
const MIN_EVIDENCE: f64 = 2.0;
const MIN_GROWTH_FACTOR: f64 = 1.15;

/// The calls of one operation, grouped by parent span.
pub(super) struct CallsByParent {
    pub(super) series: OperationSeries,
    /// Parent spans with their number of calls, newest first
    parents: Vec<(ExampleSpan, f64)>,
    sample_filter: SpanFilter,
}

/// Selects the operations to examine: failing calls, and operations whose span count grew most relative to the number
/// of requests. `since` is the onset of another anomaly, if there is one.
pub(super) fn select_growing_operations<'c>(
    all_series: &'c [OperationSeries],
    candidates: &[AnomalyCandidate],
    since: Option<UnixNanos>,
) -> Vec<&'c OperationSeries> {
    let request_counts = count_requests(all_series);
    let mut growing: Vec<(f64, &OperationSeries)> = all_series
        .iter()
        .filter_map(|series| Some((growth_evidence(series, &request_counts, since)?, series)))
        .collect();
    growing.sort_by(|a, b| b.0.total_cmp(&a.0));
    let is_failing_call = |series: &&OperationSeries| {
        let mut findings = candidates.iter().map(|candidate| &candidate.finding);
        !series.operation.is_request()
            && findings.any(|f| f.symptom == AnomalySymptom::Failing && f.operation == series.operation)
    };
    let mut chosen: Vec<&OperationSeries> = all_series
        .iter()
        .filter(is_failing_call)
        .take(MAX_EXAMINED_OPERATIONS / 2)
        .collect();
    for (_, series) in growing {
        if chosen.len() < MAX_EXAMINED_OPERATIONS && chosen.iter().all(|known| known.operation != series.operation) {
            chosen.push(series);
        }
    }
    chosen
}

/// Number of requests per time step for each service. The key `None` holds the total of all services.
type RequestCounts<'c> = BTreeMap<Option<&'c str>, Vec<f64>>;

fn count_requests(all_series: &[OperationSeries]) -> RequestCounts<'_> {
    let mut request_counts = RequestCounts::new();
    for series in all_series.iter().filter(|series| series.operation.is_request()) {
        for service in [None, Some(&*series.operation.service)] {
            let steps = request_counts
                .entry(service)
                .or_insert_with(|| vec![0.0; series.steps.count()]);
            for cell in &series.cells {
                if let Some(step) = steps.get_mut(cell.step) {
                    *step += cell.count;
                }
            }
        }
    }
    request_counts
}

/// Returns the evidence that an operation has more spans per request than before. It is compared with the requests of
/// its own service or, if it is itself a request, with all requests.
fn growth_evidence(
    operation_series: &OperationSeries,
    request_counts: &RequestCounts<'_>,
    since: Option<UnixNanos>,
) -> Option<f64> {
    let SpanOperation { service, .. } = &operation_series.operation;
    let service_requests = request_counts
        .get(&Some(&**service))
        .filter(|_| !operation_series.operation.is_request());
    let mut series = operation_series.proportions(|cell| cell.count);
    for (step, request_count) in series.iter_mut().zip(service_requests.or(request_counts.get(&None))?) {
        step.total += request_count;
    }
    let factor = |change: &ProportionChange| change.during.odds() / change.baseline.odds();
    let coincident = since
        .and_then(|since| ProportionChange::in_steps(&series, operation_series.steps.index_of(since)..series.len()));
    let increases = find_changes(&series)
        .chain(coincident)
        .filter(|change| factor(change) >= MIN_GROWTH_FACTOR);
    let max_evidence = increases.map(|change| change.evidence()).reduce(f64::max);
    max_evidence.filter(|evidence| *evidence >= MIN_EVIDENCE)
}

impl CallsByParent {
    pub(super) fn read(reader: &AnalysisReader<'_>, series: &OperationSeries) -> Result<Self, QueryError> {
        let mean_weight = reader.mean_weight(series.steps.full_range(), series.operation.filter())?;
        let (sample_filter, weight) = trace_sampling_filter(series.span_count() / mean_weight, MAX_CALLS_PER_OPERATION);
        let by = [SpanField::TraceId, SpanField::ParentSpanId].map(|field| group_by(Column::Field(field)));
        let functions = vec![count(None), field_function(FunctionKind::Min, SpanField::Start)];
        let filter = series.operation.filter().and(sample_filter.clone());
        let groups = reader.aggregate(series.steps.full_range(), filter, by.into(), functions)?;
        let parents = (0..groups.len()).filter_map(|group| {
            let mut key = groups.key(group);
            let (GroupKeyValue::TraceId(trace), GroupKeyValue::SpanId(span)) = (key.next()?, key.next()?) else {
                return None;
            };
            let start = group_timestamp(&groups, 1, group)?;
            Some((ExampleSpan { trace, span, start }, group_number(&groups, 0, group)))
        });
        let mut parents: Vec<(ExampleSpan, f64)> = parents.collect();
        parents.sort_by_key(|(parent, _)| Reverse(parent.start));
        let cell = |(parent, calls): &(ExampleSpan, f64)| {
            HistogramCell::uniform(series.steps.index_of(parent.start), *calls, 1.0)
        };
        let calls_per_parent = OperationSeries {
            weight: weight * mean_weight,
            ..OperationSeries::new(
                series.operation.clone(),
                series.steps,
                parents.iter().map(cell).collect(),
            )
        };
        Ok(Self {
            series: calls_per_parent,
            parents,
            sample_filter,
        })
    }

    /// Fills in the example spans and the population of a candidate found in this series. Its affected spans are the
    /// parents.
    pub(super) fn complete_candidate(&self, candidate: &mut AnomalyCandidate, max_examples: usize) {
        let during = candidate.during;
        let threshold = candidate.finding.threshold as f64;
        let affected = self.parents.iter();
        let affected = affected.filter(|(parent, calls)| *calls > threshold && during.contains(parent.start));
        candidate.examples = affected.map(|(parent, _)| *parent).take(max_examples).collect();
        let service_filter = if self.series.operation.is_request() {
            SpanFilter::All
        } else {
            string_filter(Column::service(), &self.series.operation.service)
        };
        candidate.population = service_filter.and(self.sample_filter.clone());
    }
}
