//! Compares a trace with another trace, or with baseline traces of the same root operation, to show which steps and
//! attribute values differ.

pub(super) mod steps;
mod values;

pub use steps::{ComparisonStep, StepStats};
pub use values::DifferingValue;

use super::analysis::AnalyzedTrace;
use super::baseline::{function_result, hour_before};
use super::read::{TraceReader, similar_spans_filter};
use crate::reader::median_duration;
use crate::statistics::upper_median;
use common_model::ids::TraceId;
use common_model::span::Span;
use common_model::span::parents::ParentRef;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{Column, RowOrder, SpanField, SpanFilter};
use std::sync::Arc;

/// Maximum number of baseline traces, and the minimum that is read however large they are.
const MAX_BASELINE_TRACES: usize = 20;
const MIN_BASELINE_TRACES: usize = 3;
/// Approximate number of baseline spans to read.
const BASELINE_SPAN_BUDGET: usize = 200_000;

/// The outcome of a comparison request.
#[derive(Debug)]
pub enum ComparisonOutcome {
    Compared(TraceComparison),
    NotStored(TraceId),
    /// The preceding hour has no other request with the same root operation
    NoBaseline,
}

/// The differences between one trace and the other side, which is a second trace or a set of baseline traces.
#[derive(Debug)]
pub struct TraceComparison {
    pub subject: ComparedTrace,
    /// The other trace, or the baseline trace with the median duration
    pub other: ComparedTrace,
    /// Number of traces on the other side
    pub other_count: usize,
    /// The merged call tree of both sides, each step before its children
    pub steps: Vec<ComparisonStep>,
    /// Indexes of all steps, sorted by descending difference in self time
    pub by_difference: Vec<usize>,
    /// Differing attribute values. Those of the steps that differ most come first
    pub values: Vec<DifferingValue>,
    /// Number of steps whose attribute values were compared
    pub steps_with_values: usize,
}

/// Summary of a trace, based on its root span.
#[derive(Debug)]
pub struct ComparedTrace {
    pub id: TraceId,
    pub origin: UnixNanos,
    pub service: Arc<str>,
    pub name: Arc<str>,
    /// In nanoseconds
    pub duration: i64,
    pub spans: usize,
}

impl ComparedTrace {
    fn from_trace(trace: &AnalyzedTrace) -> Self {
        Self {
            id: trace.outline.id,
            origin: trace.outline.origin,
            service: trace.outline.service(trace.root).clone(),
            name: trace.outline.name(trace.root).clone(),
            duration: trace.duration(),
            spans: trace.outline.spans.len(),
        }
    }
}

impl TraceReader<'_> {
    /// Compares a trace with `other`, or with baseline traces if `other` is `None`.
    pub async fn compare(self, id: TraceId, other: Option<TraceId>) -> Result<ComparisonOutcome, QueryError> {
        let Some(subject) = self.analyzed_traces(&[id], Vec::new()).await?.pop() else {
            return Ok(ComparisonOutcome::NotStored(id));
        };
        let ids = match other {
            Some(other) => vec![other],
            None => self.baseline_traces(&subject).await?,
        };
        let others = self.analyzed_traces(&ids, Vec::new()).await?;
        let durations = others
            .iter()
            .enumerate()
            .map(|(index, trace)| (trace.duration(), index));
        let Some((_, median_index)) = upper_median(durations, Ord::cmp) else {
            return Ok(other.map_or(ComparisonOutcome::NoBaseline, ComparisonOutcome::NotStored));
        };
        let summaries = (
            ComparedTrace::from_trace(&subject),
            ComparedTrace::from_trace(&others[median_index]),
            others.len(),
        );
        let merge = move |_: &_| steps::merge(&subject, &others).map(|steps| (steps::by_difference(&steps), steps));
        let (by_difference, steps) = self.session.run_on_pool(merge).await?;
        let (values, steps_with_values) = self.differing_values(&steps, &by_difference).await?;
        Ok(ComparisonOutcome::Compared(TraceComparison {
            subject: summaries.0,
            other: summaries.1,
            other_count: summaries.2,
            steps,
            by_difference,
            values,
            steps_with_values,
        }))
    }

    /// Returns traces of the same root operation from the preceding hour whose duration is close to the median.
    async fn baseline_traces(self, trace: &AnalyzedTrace) -> Result<Vec<TraceId>, QueryError> {
        let outline = &trace.outline;
        let mut filter = similar_spans_filter(outline, trace.root);
        if outline.spans[trace.root].parent == ParentRef::None {
            filter = filter.and(SpanFilter::without_parent());
        }
        let range = hour_before(outline.origin);
        let medians = (self.groups(range, filter.clone(), Vec::new(), vec![median_duration()])).await?;
        let Some(median) = (0..medians.len()).find_map(|group| function_result(&medians, group, 0)) else {
            return Ok(Vec::new());
        };
        let (mut near, below) = futures::try_join!(
            self.nearest_to_median(range, &filter, median, false),
            self.nearest_to_median(range, &filter, median, true)
        )?;
        near.extend(below);
        near.sort_unstable();
        let mut ids = Vec::new();
        for (_, id) in near {
            if id != outline.id && !ids.contains(&id) {
                ids.push(id);
            }
        }
        ids.truncate((BASELINE_SPAN_BUDGET / outline.spans.len()).clamp(MIN_BASELINE_TRACES, MAX_BASELINE_TRACES));
        Ok(ids)
    }

    /// Returns the traces of the spans that took slightly longer than `median`, or slightly less if `descending`, each
    /// with its distance from the median.
    async fn nearest_to_median(
        self,
        range: TimeRange,
        filter: &SpanFilter,
        median: u64,
        descending: bool,
    ) -> Result<Vec<(u64, TraceId)>, QueryError> {
        let (min, max): (i128, i128) = if descending {
            (i64::MIN.into(), i128::from(median) - 1)
        } else {
            (median.into(), u64::MAX.into())
        };
        let filter = filter.clone().and(SpanFilter::between(SpanField::Duration, min, max));
        let order = RowOrder::ByNumber {
            column: Column::Field(SpanField::Duration),
            descending,
        };
        let spans = self.spans(range, filter, Some((MAX_BASELINE_TRACES, order))).await?;
        let distance = |span: &Span| span.duration_nanos().abs_diff(median);
        Ok(spans.iter().map(|span| (distance(span), span.trace_id)).collect())
    }
}
