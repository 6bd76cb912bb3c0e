//! Locates the parts of many traces in heads and blocks. Each source is read once for all of them.

use super::rows::read_unrestricted;
use crate::leaf::fanout;
use crate::leaf::fragments::{BlockWithTraces, FoundBlocks, FoundTraces, NumberedTraces, TraceFragment, TraceWindow};
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::ScanSource;
use common_model::ids::TraceId;
use common_plan::schedule::maybe_yield;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockRows;
use vtstorage_format::rows::{RowSet, RowSource};

/// The parts of a set of traces in one source.
pub(in crate::leaf) struct SourceParts {
    pub(in crate::leaf) source: ScanSource,
    /// Ordered by row, and in a block therefore by trace. They include superseded rows.
    pub(in crate::leaf) parts: Vec<TraceFragment>,
}

/// Sources that each have at least one part. Threads share them.
pub(super) type LocatedParts = Vec<Arc<SourceParts>>;

impl SourceParts {
    pub(super) fn unless_empty(source: ScanSource, parts: Vec<TraceFragment>) -> Option<Arc<Self>> {
        (!parts.is_empty()).then(|| Arc::new(Self { source, parts }))
    }

    /// Finds the parts of `traces` within the query's extent in the heads.
    pub(super) fn in_heads(query: &LeafQuery, traces: &NumberedTraces) -> Result<LocatedParts, StorageError> {
        let mut found = Vec::new();
        for head in query.heads() {
            maybe_yield()?;
            let mut parts = Vec::new();
            for (row, span) in (0..).zip(&head.batch.rows) {
                if let Some(trace) = traces.number(&span.trace_id, span.hash)
                    && query.is_in_extent(head.batch.epoch, span.hash)
                {
                    TraceFragment::append_row(&mut parts, trace, row);
                }
            }
            found.extend(Self::unless_empty(ScanSource::Head(head.clone()), parts));
        }
        Ok(found)
    }

    /// Finds the parts of `traces` within the query's extent in `blocks`.
    pub(super) fn in_blocks(
        query: &Arc<LeafQuery>,
        blocks: FoundBlocks,
        traces: &Arc<NumberedTraces>,
    ) -> Result<LocatedParts, StorageError> {
        let shared = (query.clone(), traces.clone());
        let found = fanout::map_in_parallel(query, blocks.into_values().collect(), move |found: BlockWithTraces| {
            let (query, traces) = &shared;
            let find = |rows: &mut BlockRows<'_>| find_parts_in_block(query, rows, &found, traces);
            let parts = query.read_unrestricted_block(&found.block, find)?;
            Ok(Self::unless_empty(ScanSource::Block(found.block), parts))
        })?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Returns the parts of `traces`.
    pub(super) fn restricted_to(&self, traces: &RowSet) -> Option<Arc<Self>> {
        let parts = self.parts.iter().filter(|part| traces.contains(part.trace));
        Self::unless_empty(self.source.clone(), parts.cloned().collect())
    }

    /// Returns the parts of the traces with these numbers.
    pub(super) fn within(&self, traces: Range<u32>) -> impl Iterator<Item = &TraceFragment> {
        let mut parts = self.parts.as_slice();
        if let ScanSource::Block(_) = self.source {
            parts = TraceFragment::within(parts, &traces);
        }
        parts.iter().filter(move |part| traces.contains(&part.trace))
    }

    /// Opens the source. Returns the default value if it is unreadable, and the query tolerates that.
    pub(in crate::leaf) fn read<T: Default>(
        &self,
        query: &LeafQuery,
        read: impl FnOnce(&mut dyn RowSource) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        read_unrestricted(query, &self.source, read)
    }
}

/// Calls `work` for each source in parallel, and returns the results in the same order.
pub(super) fn map_sources<T: Send + 'static>(
    query: &Arc<LeafQuery>,
    sources: &[Arc<SourceParts>],
    work: impl Fn(&LeafQuery, &SourceParts) -> Result<T, StorageError> + Send + Sync + 'static,
) -> Result<Vec<T>, StorageError> {
    let shared = query.clone();
    fanout::map_in_parallel(query, sources.to_vec(), move |source| work(&shared, &source))
}

/// Returns the rows of `parts` that are not superseded.
pub(super) fn visible_rows(source: &dyn RowSource, parts: &[TraceFragment]) -> RowSet {
    let mut rows = RowSet::empty(source.row_count());
    parts.iter().for_each(|part| rows.insert_range(part.rows.clone()));
    source.retain_visible(&mut rows);
    rows
}

/// Returns the subset of `rows` that is in the parts for which `is_kept` is true.
pub(super) fn rows_where(
    parts: &[TraceFragment],
    mut rows: RowSet,
    mut is_kept: impl FnMut(&TraceFragment) -> bool,
) -> RowSet {
    let mut kept = RowSet::empty(rows.row_count());
    let parts = parts.iter().filter(|part| is_kept(part));
    parts.for_each(|part| kept.insert_range(part.rows.clone()));
    rows.intersect(&kept);
    rows
}

/// Returns the traces of the parts that have any of `rows`.
pub(super) fn traces_with(parts: &[TraceFragment], rows: &RowSet) -> Vec<u32> {
    let found = parts.iter().filter(|part| rows.contains_any(&part.rows));
    found.map(|part| part.trace).collect()
}

/// Returns a set of trace numbers, with room for `count` traces.
pub(super) fn trace_set(count: u32, traces: impl IntoIterator<Item = u32>) -> RowSet {
    let mut set = RowSet::empty(count);
    traces.into_iter().for_each(|trace| set.insert(trace));
    set
}

/// Returns those of `traces` that the query's extent has in a head or block that overlaps the time range.
pub(in crate::leaf) fn stored_traces(query: &Arc<LeafQuery>, traces: &[TraceId]) -> Result<Vec<TraceId>, StorageError> {
    let traces = Arc::new(NumberedTraces::new(FoundTraces::anywhere(traces)));
    let range = query.plan.range;
    let blocks = TraceWindow::new(range).search(query, range, &traces)?;
    let mut found = RowSet::empty(traces.len());
    for block in SourceParts::in_blocks(query, blocks, &traces)? {
        block.parts.iter().for_each(|part| found.insert(part.trace));
    }
    for head in query.candidate_heads() {
        let rows = head.batch.rows.iter();
        let rows = rows.filter(|row| query.is_in_extent(head.batch.epoch, row.hash));
        let numbers = rows.filter_map(|row| traces.number(&row.trace_id, row.hash));
        numbers.for_each(|trace| found.insert(trace));
    }
    Ok(found.iter().map(|trace| traces.id(trace)).collect())
}

fn find_parts_in_block(
    query: &LeafQuery,
    rows: &mut BlockRows<'_>,
    candidate: &BlockWithTraces,
    traces: &NumberedTraces,
) -> Result<Vec<TraceFragment>, StorageError> {
    let is_in_extent = |trace: &u32| query.is_in_extent(candidate.block.epoch(), traces.hash(*trace));
    let mut parts = Vec::new();
    let Some(indexed) = &candidate.traces else {
        for (id, rows) in rows.traces(query.tenant())? {
            if let Some(trace) = traces.number(&id, id.hash()).filter(is_in_extent) {
                parts.push(TraceFragment { trace, rows });
            }
        }
        return Ok(parts);
    };
    let mut indexed = indexed.clone();
    indexed.sort_unstable();
    indexed.dedup();
    for trace in indexed.into_iter().filter(is_in_extent) {
        let found = rows.trace_rows(query.tenant(), traces.id(trace))?;
        if let (Some(first), Some(last)) = (found.first(), found.last()) {
            let rows = *first..last + 1;
            parts.push(TraceFragment { trace, rows });
        }
    }
    Ok(parts)
}
