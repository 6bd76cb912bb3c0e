//! Groups the spans that remain after whole-trace conditions, slice by slice. Every candidate trace is evaluated,
//! unless the query needs only the roots of traces, in which case it runs column by column.

use super::PreparedTraceQuery;
use super::batches::{self, SpanLoadScope};
use super::prefilter::TracePrefilter;
use super::required::RequiredSpan;
use super::slices::SourceSlice;
use crate::leaf::aggregate::merged::MergedGroups;
use crate::leaf::aggregate::rooted::{self, RootedAggregation};
use crate::leaf::query::LeafQuery;
use common_model::ids::TraceId;
use common_model::span::sampling::SamplingRules;
use common_plan::contract::QueryError;
use common_plan::query::traces::{CompiledSpanGroupsQuery, SpanGroupsQuery};
use common_plan::query::{AggregateGroups, QueryPlan, TraceOrder};
use parking_lot::Mutex;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Describes this work in memory limit errors.
const MEMORY_PURPOSE: &str = "grouping spans of whole traces";

/// A span groups query compiled for execution.
pub(in crate::leaf) struct PreparedSpanGroups {
    query: SpanGroupsQuery,
    grouping: Arc<CompiledSpanGroupsQuery>,
    trace_query: Arc<PreparedTraceQuery>,
    required_root: Option<RequiredSpan>,
    rooted: Option<Arc<RootedAggregation>>,
}

impl PreparedSpanGroups {
    /// Fails on an invalid regular expression.
    pub(in crate::leaf) fn new(
        plan: &QueryPlan,
        query: &SpanGroupsQuery,
        sampling: Option<&SamplingRules>,
    ) -> Result<Self, QueryError> {
        let grouping = CompiledSpanGroupsQuery::new(&plan.filter, query, sampling)?;
        Ok(Self {
            trace_query: PreparedTraceQuery::new(
                grouping.trace_query().clone(),
                TracePrefilter::new(&plan.filter, &query.stages)?,
            )?,
            grouping: grouping.into(),
            required_root: RequiredSpan::new(&plan.filter, &query.stages)?,
            rooted: RootedAggregation::new(&plan.filter, query)?.map(Arc::new),
            query: query.clone(),
        })
    }

    /// Runs the query. Returns the groups and the number of bytes reserved for them.
    pub(in crate::leaf) fn execute(&self, query: &Arc<LeafQuery>) -> Result<(AggregateGroups, usize), StorageError> {
        self.group_slices(query, &SourceSlice::split_sources(query, usize::MAX)?)
    }

    pub(super) fn group_slices(
        &self,
        query: &Arc<LeafQuery>,
        slices: &[Arc<SourceSlice>],
    ) -> Result<(AggregateGroups, usize), StorageError> {
        let mut total = MergedGroups::new(self.query.empty_groups());
        let trace_count: usize = slices.iter().map(|slice| slice.trace_count).sum();
        let max_roots = SourceSlice::max_traces(query).min(trace_count / 2);
        let required = match &self.required_root {
            Some(span) => span.find_traces(query, trace_count, max_roots)?,
            None => None,
        };
        for slice in slices {
            let allowed_traces = required.as_ref().map(|required| required.traces.clone());
            let candidates = slice.candidates(query, allowed_traces, TraceOrder::Newest, None)?;
            self.add_slice(query, slice, &candidates.traces, &mut total)?;
        }
        Ok(total.into_groups())
    }

    /// Adds the spans that `traces` have in one slice.
    fn add_slice(
        &self,
        query: &Arc<LeafQuery>,
        slice: &Arc<SourceSlice>,
        traces: &[TraceId],
        total: &mut MergedGroups,
    ) -> Result<(), StorageError> {
        if traces.is_empty() {
            return Ok(());
        }
        let Some(rooted) = &self.rooted else {
            return self.evaluate(query, slice, traces, total);
        };
        let (ambiguous, (groups, reserved)) =
            rooted::group_spans(query, rooted, traces, slice.sources(query), slice.window(query))?;
        query.context.release(reserved);
        total.add(groups, &query.context)?;
        self.evaluate(query, slice, &ambiguous, total)
    }

    /// Evaluates `traces`, and adds their remaining spans that belong to the slice.
    fn evaluate(
        &self,
        query: &Arc<LeafQuery>,
        slice: &Arc<SourceSlice>,
        traces: &[TraceId],
        total: &mut MergedGroups,
    ) -> Result<(), StorageError> {
        // Each thread takes a set of groups and its reserved byte count from this pool, and puts them back afterward.
        let idle: Arc<Mutex<Vec<(AggregateGroups, usize)>>> = Arc::default();
        let results = idle.clone();
        let grouping = self.grouping.clone();
        let range = query.plan.range;
        let empty = self.query.empty_groups();
        let memory = query.context.scoped();
        let context = memory.clone();
        let scope = SpanLoadScope::Slice(slice.clone());
        batches::filter_map_traces(query, &self.trace_query, traces, scope, move |_, _, spans| {
            let reused = idle.lock().pop();
            let (mut groups, reserved) = reused.unwrap_or_else(|| (empty.clone(), 0));
            grouping.add(spans, range, &mut groups, &context);
            // The heap memory of the states is slow to measure, so it is counted only when the groups are merged.
            let additional = groups.shallow_bytes().saturating_sub(reserved);
            if additional > 0 {
                context.reserve(additional, MEMORY_PURPOSE)?;
            }
            idle.lock().push((groups, reserved + additional));
            Ok(None::<()>)
        })?;
        let results = std::mem::take(&mut *results.lock());
        for (groups, reserved) in results {
            memory.release(reserved);
            total.add(groups, &query.context)?;
        }
        Ok(())
    }
}
