//! Time breakdown: sums the critical paths of selected traces by operation, and compares them with baseline traces.

use super::reader::{AnalysisReader, TraceSearchHit};
use super::time_steps::{NANOS_PER_MINUTE, preceding_range};
use super::trace::AnalyzedTrace;
use super::trace_sample::{limit_total_spans, sample_similar_traces};
use common_model::ids::TraceId;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::{SpanFilter, TraceOrder};
use common_plan::schedule::maybe_yield;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of traces on each side, and of their spans in total.
const MAX_TRACES_PER_SIDE: usize = 100;
const MAX_SPANS_PER_SIDE: u64 = 200_000;
const MAX_REPORTED_OPERATIONS: usize = 50;
/// Minimum length of the period before the range from which baseline traces are taken.
const MIN_BASELINE_NANOS: u64 = 60 * NANOS_PER_MINUTE;

/// Reads and analyzes traces.
type AnalyzeTracesFn<'a> = dyn Fn(&[TraceId]) -> Result<Vec<AnalyzedTrace>, QueryError> + 'a;

/// Selects the traces to break down: the first ones in `order` with a span that matches `selection`.
pub struct TimeBreakdownQuery<'a> {
    pub range: TimeRange,
    pub selection: SpanFilter,
    pub order: TraceOrder,
    pub analyze: &'a AnalyzeTracesFn<'a>,
}

/// Critical path time by operation, for the selected traces and for their baseline.
#[derive(Clone, PartialEq, Debug)]
pub struct TimeBreakdown {
    /// Number of traces that were read, and of those skipped as too large
    pub traces: usize,
    pub too_large: usize,
    /// Number of baseline traces, which have the same operations
    pub baseline_traces: usize,
    /// True if the baseline is from before the range. If there were no such traces, the unselected traces in the range
    /// are used
    pub is_baseline_earlier: bool,
    /// Mean duration of a trace in nanoseconds
    pub time: f64,
    /// Largest increase over the baseline first
    pub operations: Vec<OperationTime>,
}

/// One operation's row in a time breakdown.
#[derive(Clone, PartialEq, Debug)]
pub struct OperationTime {
    pub service: Arc<str>,
    pub name: Arc<str>,
    pub current: PerTraceAverages,
    pub baseline: PerTraceAverages,
}

/// Averages over all traces, including those without the operation.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct PerTraceAverages {
    /// Nanoseconds on the critical path, excluding the time of children
    pub time: f64,
    pub calls: f64,
    /// Fraction of the traces that contain the operation
    pub traces: f64,
}

type AveragesByOperation = BTreeMap<(Arc<str>, Arc<str>), PerTraceAverages>;

/// Computes the time breakdown of the selected traces.
///
/// # Errors
/// Returns an error if a storage query fails.
pub fn break_down_time(
    reader: &AnalysisReader<'_>,
    query: &TimeBreakdownQuery<'_>,
) -> Result<TimeBreakdown, QueryError> {
    let mut found = reader.search(query.range, query.selection.clone(), query.order, MAX_TRACES_PER_SIDE)?;
    let listed = found.len();
    limit_total_spans(&mut found, MAX_SPANS_PER_SIDE);
    // Drop the filter for the baseline: it may select exactly what is anomalous, such as a new version.
    let unfiltered = reader.unfiltered();
    let unselected = match &query.selection {
        SpanFilter::All => SpanFilter::All,
        selection => !selection.clone(),
    };
    let mut baseline = sample_similar_traces(
        &unfiltered,
        &found,
        preceding_range(query.range, MIN_BASELINE_NANOS),
        &unselected,
        MAX_TRACES_PER_SIDE,
    )?;
    let is_baseline_earlier = !baseline.is_empty();
    if baseline.is_empty() {
        let others = !reader.filter.clone().and(query.selection.clone());
        baseline = sample_similar_traces(&unfiltered, &found, query.range, &others, MAX_TRACES_PER_SIDE)?;
    }
    limit_total_spans(&mut baseline, MAX_SPANS_PER_SIDE);
    let current = query.average_by_operation(&found)?;
    let baseline_averages = query.average_by_operation(&baseline)?;
    let time = current.values().map(|averages| averages.time).sum();
    let on_critical_path = current.into_iter().filter(|(_, current)| current.time > 0.0);
    let operations = on_critical_path.map(|(operation, current)| OperationTime {
        current,
        baseline: baseline_averages.get(&operation).copied().unwrap_or_default(),
        service: operation.0,
        name: operation.1,
    });
    let mut operations: Vec<OperationTime> = operations.collect();
    operations.sort_by(|a, b| (b.current.time - b.baseline.time).total_cmp(&(a.current.time - a.baseline.time)));
    operations.truncate(MAX_REPORTED_OPERATIONS);
    Ok(TimeBreakdown {
        traces: found.len(),
        too_large: listed - found.len(),
        baseline_traces: baseline.len(),
        is_baseline_earlier,
        time,
        operations,
    })
}

impl TimeBreakdownQuery<'_> {
    fn average_by_operation(&self, found: &[TraceSearchHit]) -> Result<AveragesByOperation, QueryError> {
        let ids: Vec<TraceId> = found.iter().map(|found| found.example.trace).collect();
        let traces = (self.analyze)(&ids)?;
        let mut averages = AveragesByOperation::new();
        let trace_weight = 1.0 / traces.len().max(1) as f64;
        for trace in traces {
            let mut seen = BTreeSet::new();
            for (index, (span, time)) in trace.outline.spans.iter().zip(&trace.path.time).enumerate() {
                maybe_yield()?;
                let operation = (trace.outline.service(index).clone(), trace.outline.name(index).clone());
                let sum = averages.entry(operation).or_default();
                sum.time += *time as f64 * trace_weight;
                sum.calls += trace_weight;
                sum.traces += if seen.insert(span.operation()) {
                    trace_weight
                } else {
                    0.0
                };
            }
        }
        Ok(averages)
    }
}
