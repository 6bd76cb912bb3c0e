//! Storage queries for the analyses, restricted to the spans of one tenant that match a filter.

use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::contract::{CaveatReason, QueryContext, QueryError};
use common_plan::query::states::StateList;
use common_plan::query::trace_sample::{self, HASH_RANGES};
use common_plan::query::traces::SummariesQuery;
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, FunctionKind, GroupKey, Predicate, QueryPlan,
    QueryResult, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery, SpanField, SpanFilter, TextMatch,
    TraceOrder,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtselect_runner::query::trailing_zero_bits_regex;

use super::Proportion;
use super::SpanOperation;
use super::executor::PlanExecutor;
use super::time_steps::TimeSteps;
use super::trace::{TraceOutline, build_outlines, outline_query};
use super::weights::{MeanWeight, WeightKeys};

pub(super) use common_plan::query::derived::failed_filter as failed;

/// Up to this many spans, [`trace_sampling_filter`] tests the trace id of each.
const MAX_SPANS_FOR_REGEX: f64 = 500_000.0;

/// Reads the spans under analysis. Its methods block, so they must run on the query thread pool.
#[derive(Clone)]
pub struct AnalysisReader<'a> {
    pub executor: &'a dyn PlanExecutor,
    /// The context of its plans, which records whether any result so far has counted weighted spans
    pub context: &'a QueryContext,
    pub tenant: TenantId,
    pub filter: SpanFilter,
}

/// A span that serves as an example and identifies its trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExampleSpan {
    pub trace: TraceId,
    pub span: SpanId,
    pub start: UnixNanos,
}

/// A trace found by a search.
pub(super) struct TraceSearchHit {
    pub(super) example: ExampleSpan,
    pub(super) operation: SpanOperation,
    /// Number of spans in the whole trace
    pub(super) span_count: u64,
    /// True if the trace has a root and no span's parent is missing
    pub(super) is_complete: bool,
}

impl<'a> AnalysisReader<'a> {
    /// Returns a copy without the filter, for reading the context of a span whether or not it matches.
    pub(super) fn unfiltered(&self) -> Self {
        let filter = SpanFilter::All;
        Self { filter, ..*self }
    }

    /// Returns a copy that reads only those of its spans that match `filter`.
    pub(super) fn restricted(&self, filter: SpanFilter) -> Self {
        let filter = self.filter.clone().and(filter);
        Self { filter, ..*self }
    }

    /// Returns a copy whose plans run on `executor`.
    pub(super) fn with_executor(&self, executor: &'a dyn PlanExecutor) -> Self {
        let filter = self.filter.clone();
        Self {
            executor,
            filter,
            ..*self
        }
    }

    /// Adds a caveat for a limit that has cut the analysis or its result.
    pub(super) fn report_limit(&self, message: &str) {
        self.context.caveats().add(CaveatReason::LimitReached, message);
    }

    /// Returns the result of an optional check of `subject`. Adds a caveat and returns `None` if the check exceeds a
    /// limit.
    pub fn optional_check<T>(&self, subject: &str, result: Result<T, QueryError>) -> Result<Option<T>, QueryError> {
        let limit = match result {
            Err(QueryError::OverBudget { .. }) => "--search.maxMemoryPerQuery",
            Err(QueryError::OverBucketLimit(_)) => "--bucket.maxRequestsPerQuery",
            result => return result.map(Some),
        };
        self.report_limit(&format!("{subject} were not checked: the check exceeds {limit}"));
        Ok(None)
    }

    pub(super) fn query(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        shape: QueryShape,
    ) -> Result<QueryResult, QueryError> {
        self.executor.execute(QueryPlan {
            tenant: self.tenant,
            range,
            filter: self.filter.clone().and(filter),
            shape,
        })
    }

    pub(super) fn query_groups(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        shape: QueryShape,
    ) -> Result<AggregateGroups, QueryError> {
        self.query(range, filter, shape)?.into_groups()
    }

    pub(super) fn aggregate(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        by: Vec<GroupKey>,
        functions: Vec<AggregateFunction>,
    ) -> Result<AggregateGroups, QueryError> {
        self.query_groups(range, filter, QueryShape::Aggregate(AggregateQuery { by, functions }))
    }

    /// Groups by the keys in `by`, followed by those of [`SpanOperation::group_keys`].
    pub(super) fn aggregate_operations(
        &self,
        range: TimeRange,
        filter: &SpanFilter,
        mut by: Vec<GroupKey>,
        functions: &[AggregateFunction],
    ) -> Result<AggregateGroups, QueryError> {
        by.extend(SpanOperation::group_keys());
        match self.aggregate(range, filter.clone(), by.clone(), functions.to_vec()) {
            // Span names that contain ids produce too many groups, so retry without the name.
            Err(QueryError::OverBudget { .. }) => {
                by.pop();
                self.aggregate(range, filter.clone(), by, functions.to_vec())
            }
            groups => groups,
        }
    }

    /// Counts the matching spans by their value in `column`.
    pub(super) fn count_by(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        column: Column,
    ) -> Result<BTreeMap<String, f64>, QueryError> {
        let groups = self.aggregate(range, filter, vec![column.into()], vec![count(None)])?;
        let counts = (0..groups.len()).filter_map(|group| {
            let value = groups.key(group).next()?.text().into_owned();
            Some((value, group_number(&groups, 0, group)))
        });
        Ok(counts.collect())
    }

    /// Counts the matching spans of `range` in each step.
    pub(super) fn count_per_step(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        steps: TimeSteps,
    ) -> Result<Vec<f64>, QueryError> {
        let groups = self.aggregate(range, filter, vec![steps.group_key()], vec![count(None)])?;
        let mut counts = vec![0.0; steps.count()];
        for group in 0..groups.len() {
            if let Some(spans) = counts.get_mut(steps.index_of_key(groups.key(group).next())) {
                *spans += group_number(&groups, 0, group);
            }
        }
        Ok(counts)
    }

    /// Returns the spans that also match `condition`, out of all matching spans.
    pub(super) fn proportion(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        condition: SpanFilter,
    ) -> Result<Proportion, QueryError> {
        let groups = self.aggregate(range, filter, Vec::new(), vec![count(Some(condition)), count(None)])?;
        let [hits, total] = [0, 1].map(|function| group_number(&groups, function, 0));
        Ok(Proportion { hits, total })
    }

    /// Returns the mean weight of the matching spans, which is the factor by which sampling inflates the variance
    /// of their count. Evidence uses the count divided by this weight, because a span that represents twenty is still
    /// one observation. Must be called after counting.
    ///
    /// # Errors
    /// Returns an error if a storage query fails.
    pub fn mean_weight(&self, range: TimeRange, filter: SpanFilter) -> Result<f64, QueryError> {
        let Some(keys) = WeightKeys::for_reader(self) else {
            return Ok(1.0);
        };
        let groups = self.aggregate(range, filter, keys.keys.clone(), vec![count(None)])?;
        let mut mean = MeanWeight::default();
        for group in 0..groups.len() {
            let spans = group_number(&groups, 0, group);
            mean.add(keys.read(&mut groups.key(group), spans), spans);
        }
        Ok(mean.get())
    }

    /// Returns the [`Self::mean_weight`] of the selected spans in `population`, and that of the other spans.
    pub(super) fn mean_weights(
        &self,
        range: TimeRange,
        population: &SpanFilter,
        selection: &SpanFilter,
    ) -> Result<[f64; 2], QueryError> {
        let weight_of = |side: SpanFilter| self.mean_weight(range, population.clone().and(side));
        Ok([weight_of(selection.clone())?, weight_of(!selection.clone())?])
    }

    /// Returns the first `limit` traces that have a matching span.
    pub(super) fn search(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        order: TraceOrder,
        limit: usize,
    ) -> Result<Vec<TraceSearchHit>, QueryError> {
        let columns = vec![Column::service().into(), Column::Field(SpanField::Kind).into()];
        let shape = QueryShape::Summaries(SummariesQuery::new(limit, order, 1, columns));
        let found = self.query(range, filter, shape)?.into_summaries()?;
        let found = found.iter().filter_map(|summary| {
            let span = summary.sets.first()?.spans.first()?;
            let text = |index: usize| span.values.get(index)?.as_ref().map(AttrValue::to_text);
            let service = text(0).unwrap_or_default();
            let kind = text(1).unwrap_or_default();
            Some(TraceSearchHit {
                example: ExampleSpan {
                    trace: summary.trace_id,
                    span: span.span_id,
                    start: span.start,
                },
                operation: SpanOperation::from_strings(&service, Some(&span.name), &kind),
                span_count: summary.counts().spans,
                is_complete: summary.root.is_some() && summary.orphans == 0,
            })
        });
        Ok(found.collect())
    }

    /// Returns the ids of the newest traces that have a matching span. Unlike [`Self::search`], this does not join
    /// traces across members, so it takes one round trip.
    pub(super) fn newest_traces(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        limit: usize,
    ) -> Result<Vec<TraceId>, QueryError> {
        let order = TraceOrder::Newest;
        let found = self.query(range, filter, QueryShape::Ranking { limit, order })?;
        Ok(found.into_traces()?.iter().map(|found| found.trace.trace_id).collect())
    }

    /// Returns up to about `limit` matching rows. Each node returns its first ones in `order`, and they are not sorted.
    pub(super) fn rows(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        projection: RowProjection,
        order: RowOrder,
        limit: usize,
    ) -> Result<Vec<ResultRowBatch>, QueryError> {
        let shape = QueryShape::Rows(RowsQuery {
            projection,
            order,
            limit: Some(limit),
        });
        self.query(range, filter, shape)?.into_rows()
    }

    /// Like [`Self::rows`], for whole spans.
    pub(super) fn spans(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        order: RowOrder,
        limit: usize,
    ) -> Result<Vec<Span>, QueryError> {
        let parts = self.rows(range, filter, RowProjection::Spans, order, limit)?;
        Ok(ResultRowBatch::into_spans(parts))
    }

    /// Returns up to about `limit` spans of these traces, whether or not they match the filter.
    pub(super) fn whole_traces(
        &self,
        ids: impl IntoIterator<Item = TraceId>,
        limit: usize,
    ) -> Result<Vec<Span>, QueryError> {
        let filter = id_filter(SpanField::TraceId, ids);
        self.unfiltered().spans(TimeRange::ALL, filter, RowOrder::Any, limit)
    }

    /// Returns the outlines of these traces. Each span gets the first of `attributes` for which it has a value.
    pub(super) fn outlines(
        &self,
        range: TimeRange,
        ids: &[TraceId],
        attributes: Vec<Column>,
    ) -> Result<Vec<TraceOutline>, QueryError> {
        let shape = QueryShape::Rows(outline_query(ids, attributes));
        let result = self.query(range, id_filter(SpanField::TraceId, ids), shape)?;
        build_outlines(ids, &result.into_rows()?)
    }
}

pub(super) fn group_by(column: Column) -> GroupKey {
    column.into()
}

/// Counts the spans that match `condition`, or all spans if there is none.
pub(super) fn count(condition: Option<SpanFilter>) -> AggregateFunction {
    AggregateFunction::count(condition)
}

pub(super) fn field_function(kind: FunctionKind, field: SpanField) -> AggregateFunction {
    AggregateFunction {
        kind,
        columns: vec![Column::Field(field)],
        condition: None,
    }
}

/// The state of this function also has all other quantiles of the durations.
pub(super) fn median_duration() -> AggregateFunction {
    field_function(FunctionKind::Quantile { at: vec![0.5] }, SpanField::Duration)
}

/// Returns the count or sum that a function computed for a group.
pub(super) fn group_number(groups: &AggregateGroups, function: usize, group: usize) -> f64 {
    let number = match groups.states(function) {
        Some(StateList::Count(counts)) => counts.get(group).map(|count| count.get() as f64),
        Some(StateList::Sum(sums)) => sums.get(group).map(common_plan::query::states::Sum::sum),
        _ => None,
    };
    number.filter(|number| number.is_finite()).unwrap_or_default()
}

/// Returns the minimum or maximum start time that a function computed for a group.
pub(super) fn group_timestamp(groups: &AggregateGroups, function: usize, group: usize) -> Option<UnixNanos> {
    match groups.states(function)? {
        StateList::Extreme(extremes) => extremes.get(group)?.text().parse().ok().map(UnixNanos),
        _ => None,
    }
}

/// Matches spans that start in any of the windows.
pub(super) fn starts_in(windows: impl IntoIterator<Item = TimeRange>) -> SpanFilter {
    let starts_in = |window: TimeRange| SpanFilter::between(SpanField::Start, window.start.0, window.end.0);
    SpanFilter::any(windows.into_iter().map(starts_in).collect())
}

pub(super) fn longer_than(nanos: u64) -> SpanFilter {
    SpanFilter::between(SpanField::Duration, nanos.saturating_add(1), u64::MAX)
}

/// Matches spans whose `column` equals `text`. The empty string matches spans without a value.
pub(super) fn string_filter(column: Column, text: &str) -> SpanFilter {
    match text {
        "" => !SpanFilter::Test(column, Predicate::Text(TextMatch::Regex("(?s).".into()))),
        text => SpanFilter::text_equals(column, text),
    }
}

/// Matches spans with one of these values. The empty string also matches spans without a value.
pub(super) fn strings_filter(column: Column, values: impl IntoIterator<Item = Arc<str>>) -> SpanFilter {
    let mut values: Vec<Arc<str>> = values.into_iter().collect();
    values.sort_unstable();
    values.dedup();
    let empty_value = values.first().filter(|text| text.is_empty());
    let mut alternatives = Vec::from_iter(empty_value.map(|_| !SpanFilter::Test(column.clone(), Predicate::Exists)));
    alternatives.push(SpanFilter::Test(column, Predicate::Text(TextMatch::In(values))));
    SpanFilter::any(alternatives)
}

/// Matches spans with one of these ids.
pub(super) fn id_filter(field: SpanField, ids: impl IntoIterator<Item = impl ToString>) -> SpanFilter {
    strings_filter(Column::Field(field), ids.into_iter().map(|id| id.to_string().into()))
}

/// Returns a filter that samples traces by id, so that between half of `max_spans` and about `max_spans` of
/// `total_spans` remain. Also returns how many spans each sampled span represents.
pub(super) fn trace_sampling_filter(total_spans: f64, max_spans: usize) -> (SpanFilter, f64) {
    let bits = (total_spans / max_spans as f64).log2().ceil().clamp(0.0, 32.0) as u32;
    if bits == 0 {
        return (SpanFilter::All, 1.0);
    }
    // The first hash range spares storage most rows of each block, which matters only if there are many spans.
    let hash_bits = HASH_RANGES.ilog2();
    let (by_hash, id_bits) = if bits > hash_bits && total_spans > MAX_SPANS_FOR_REGEX {
        (trace_sample::filter(1), bits - hash_bits)
    } else {
        (SpanFilter::All, bits)
    };
    let suffix_match = Predicate::Text(TextMatch::Regex(trailing_zero_bits_regex(id_bits).into()));
    let filter = by_hash.and(SpanFilter::Test(Column::Field(SpanField::TraceId), suffix_match));
    (filter, f64::from(bits).exp2())
}
