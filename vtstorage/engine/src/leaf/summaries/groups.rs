//! Groups the spans that remain after whole-trace conditions, slice by slice. If possible, that is done column by column,
//! and only the remaining traces are evaluated one at a time.

use super::PreparedTraceQuery;
use super::batches;
use super::prefilter::TracePrefilter;
use super::rare_roots::RootSearch;
use super::slices::SourceSlice;
use super::table::{TraceTable, TraceTableSpec};
use crate::leaf::aggregate::merged::MergedGroups;
use crate::leaf::aggregate::whole_traces::TraceAggregation;
use crate::leaf::fragments::TraceWindow;
use crate::leaf::query::LeafQuery;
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
    root_search: Option<RootSearch>,
    columnar: Option<Arc<TraceAggregation>>,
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
            root_search: RootSearch::new(&plan.filter, &query.stages)?,
            columnar: TraceAggregation::new(&plan.filter, query)?.map(Arc::new),
            query: query.clone(),
        })
    }

    /// Runs the query. Returns the groups and the number of bytes reserved for them.
    pub(in crate::leaf) fn execute(&self, query: &Arc<LeafQuery>) -> Result<(AggregateGroups, usize), StorageError> {
        if let Some(search) = &self.root_search
            && let Some(traces) = search.find_traces(query)?
        {
            let table = TraceTable::build(
                query,
                traces,
                TraceWindow::around(query, query.plan.range),
                self.table_spec(),
            )?;
            let mut total = MergedGroups::new(self.query.empty_groups());
            self.add_table(query, table, None, &mut total)?;
            return Ok(total.into_groups());
        }
        self.group_slices(query, &SourceSlice::split_sources(query, usize::MAX)?)
    }

    pub(super) fn group_slices(
        &self,
        query: &Arc<LeafQuery>,
        slices: &[Arc<SourceSlice>],
    ) -> Result<(AggregateGroups, usize), StorageError> {
        let mut total = MergedGroups::new(self.query.empty_groups());
        for slice in slices {
            let table = slice.candidates(query, TraceOrder::Newest, None, self.table_spec())?;
            self.add_table(query, table, Some(slice.clone()), &mut total)?;
        }
        Ok(total.into_groups())
    }

    /// Adds the spans of the traces in `table`. If there is a `slice`, only its spans count.
    fn add_table(
        &self,
        query: &Arc<LeafQuery>,
        mut table: TraceTable,
        slice: Option<Arc<SourceSlice>>,
        total: &mut MergedGroups,
    ) -> Result<(), StorageError> {
        if let Some(columnar) = &self.columnar {
            let (groups, reserved);
            (table, (groups, reserved)) = columnar.group_spans(query, &table, slice.clone())?;
            query.context.release(reserved);
            total.add(groups, &query.context)?;
        }
        self.evaluate(query, table, slice, total)
    }

    fn table_spec(&self) -> TraceTableSpec {
        match &self.columnar {
            Some(columnar) => TraceTableSpec {
                columns: columnar.columns(),
                needs_later_spans: !columnar.needs_only_roots(),
            },
            // The keys and functions may use any span.
            None => TraceTableSpec {
                needs_later_spans: true,
                ..self.trace_query.table_spec()
            },
        }
    }

    /// Like [`Self::add_table`], but evaluates one trace at a time.
    fn evaluate(
        &self,
        query: &Arc<LeafQuery>,
        table: TraceTable,
        slice: Option<Arc<SourceSlice>>,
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
        batches::filter_map_traces(query, &self.trace_query, table, slice, move |_, _, spans| {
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
