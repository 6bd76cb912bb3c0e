//! The *trace table* of some traces: where their rows are, and the columns that describe each trace as a whole.

use super::columns::{NeededColumns, TraceColumns};
use super::locate::{LocatedParts, trace_set};
use super::whole::locate_traces;
use crate::leaf::fragments::{FoundTraces, NumberedTraces, TraceWindow};
use crate::leaf::query::LeafQuery;
use crate::leaf::search::BYTES_PER_TRACE;
use common_plan::contract::QueryContext;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::RowSet;

/// Describes this work in memory limit errors.
pub(super) const MEMORY_PURPOSE: &str = "evaluating conditions on whole traces";

/// What a query needs of its traces.
#[derive(Clone, Copy, Debug)]
pub(super) struct TraceTableSpec {
    pub(super) columns: NeededColumns,
    /// False if the result depends only on the root, and on the spans in the time range.
    pub(super) needs_later_spans: bool,
}

impl TraceTableSpec {
    /// All spans, without columns.
    pub(super) const ALL_SPANS: Self = Self {
        columns: NeededColumns::NONE,
        needs_later_spans: true,
    };
}

/// The rows and columns of some traces. Sets of them are [`RowSet`]s of their numbers.
#[derive(Clone)]
pub(in crate::leaf) struct TraceTable {
    pub(super) traces: Arc<NumberedTraces>,
    /// The traces that have not been removed.
    pub(super) remaining: RowSet,
    /// The parts of the remaining traces.
    pub(super) sources: LocatedParts,
    pub(super) columns: Arc<TraceColumns>,
    /// Releases the memory of the table when its last copy is dropped.
    _memory: QueryContext,
}

impl TraceTable {
    pub(super) fn build(
        query: &Arc<LeafQuery>,
        found: Vec<FoundTraces>,
        window: TraceWindow,
        spec: TraceTableSpec,
    ) -> Result<Self, StorageError> {
        let memory = query.context.scoped();
        let trace_count: usize = found.iter().map(|found| found.ids.len()).sum();
        memory.reserve(trace_count * BYTES_PER_TRACE, MEMORY_PURPOSE)?;
        let traces = Arc::new(NumberedTraces::new(found));
        let mut sources = Vec::new();
        if trace_count > 0 {
            sources = locate_traces(query, window, &traces, spec.needs_later_spans)?;
        }
        Ok(Self {
            columns: TraceColumns::load(query, &sources, traces.len(), spec.columns, &memory)?.into(),
            remaining: RowSet::from_range(traces.len(), 0..traces.len()),
            traces,
            sources,
            _memory: memory,
        })
    }

    /// Returns the table without the traces that are not in `kept`.
    pub(in crate::leaf) fn restricted_to(&self, kept: &RowSet) -> Self {
        let mut table = self.clone();
        if !kept.contains_all(&self.remaining) {
            table.remaining.intersect(kept);
            table.sources = self
                .sources
                .iter()
                .filter_map(|found| found.restricted_to(kept))
                .collect();
        }
        table
    }

    /// Returns the table without these traces.
    pub(in crate::leaf) fn without(&self, removed: &RowSet) -> Self {
        self.restricted_to(&removed.complement())
    }

    pub(super) fn set_of(&self, traces: impl IntoIterator<Item = u32>) -> RowSet {
        trace_set(self.traces.len(), traces)
    }

    /// Returns the traces whose columns are unknown, because several of their spans have no parent. Only the span order
    /// of the whole trace determines which one is the root.
    pub(super) fn ambiguous_traces(&self) -> RowSet {
        self.set_of(self.columns.ambiguous_traces())
    }

    /// Returns the number of rows of each trace, including superseded ones. It is 0 for those that were removed.
    pub(super) fn row_counts(&self) -> Vec<u32> {
        let mut counts = vec![0; self.traces.ids.len()];
        for part in self.sources.iter().flat_map(|found| &found.parts) {
            counts[part.trace as usize] += part.rows.len() as u32;
        }
        counts
    }

    /// Returns the remaining traces that have several parts.
    pub(in crate::leaf) fn split_traces(&self) -> RowSet {
        let mut seen = self.set_of([]);
        let mut split = self.set_of([]);
        for part in self.sources.iter().flat_map(|found| &found.parts) {
            if seen.contains(part.trace) {
                split.insert(part.trace);
            }
            seen.insert(part.trace);
        }
        split
    }
}
