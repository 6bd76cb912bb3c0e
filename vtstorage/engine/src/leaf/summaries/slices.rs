//! Splits the heads and blocks of a query into slices, so that the candidate traces of each slice fit into memory.
//!
//! A slice is a set of sources and not a time range, so its size is bounded even if all blocks cover the same time. A
//! trace with parts in several slices may be a candidate in each of them.

use super::table::{TraceTable, TraceTableSpec};
use crate::leaf::fanout::map_in_parallel;
use crate::leaf::fragments::{FoundTraces, TraceWindow};
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::ScanSource;
use crate::leaf::search::{self, BYTES_PER_ID, BYTES_PER_TRACE};
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::TraceOrder;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;

/// A slice uses about the query's memory limit divided by this number, because one request may run several plans
/// concurrently.
const SLICES_PER_MEMORY_LIMIT: usize = 5;

/// Maximum number of traces per slice. Each slice scans the trace ids of its neighbors, which favors large slices, but
/// little is gained beyond this size.
const MAX_TRACES_PER_SLICE: usize = 1 << 20;

/// Each slice may be this many times as large as the previous one.
const SLICE_GROWTH_FACTOR: usize = 4;

/// Estimated number of spans per trace, for sources such as heads that do not count their traces.
const SPANS_PER_TRACE: usize = 8;

/// A block of larger traces counts as if they had this many spans, because the work of a slice grows with both.
const MAX_SPANS_PER_TRACE: u32 = 32;

/// A subset of the sources in a query's time range.
pub(in crate::leaf) struct SourceSlice {
    /// All heads belong to the first slice, because the store bounds their size.
    has_heads: bool,
    /// Ordered by day and id.
    blocks: Vec<Arc<StoredBlock>>,
    /// Contains the start time of each of the slice's spans that is in the query's time range.
    pub(super) range: TimeRange,
    /// Approximate number of traces in the slice.
    trace_count: usize,
}

impl SourceSlice {
    /// Returns the maximum number of candidates that a query may hold at a time.
    pub(super) fn max_traces(query: &LeafQuery) -> usize {
        let fitting = query.context.memory_limit() / SLICES_PER_MEMORY_LIMIT / (BYTES_PER_ID + BYTES_PER_TRACE);
        fitting.min(MAX_TRACES_PER_SLICE)
    }

    /// Splits the sources of a query into slices, newest first. The first slice has up to `first_traces` traces, and
    /// later ones grow as far as the memory limit allows. Each slice has at least one block, if any is left.
    pub(super) fn split_sources(query: &LeafQuery, first_traces: usize) -> Result<Vec<Arc<Self>>, StorageError> {
        let max_traces = Self::max_traces(query);
        let mut capacity = first_traces.min(max_traces);
        let mut slices = Vec::new();
        let mut slice = Self::empty();
        for head in query.candidate_heads() {
            slice.has_heads = true;
            slice.trace_count += head.batch.rows.len().div_ceil(SPANS_PER_TRACE);
            slice.extend_range(query, head.min_start, head.max_start);
        }
        for block in query.candidate_blocks_in(TraceOrder::Newest)? {
            let traces = block.summary.traces.max(block.summary.rows / MAX_SPANS_PER_TRACE) as usize;
            if !slice.blocks.is_empty() && slice.trace_count + traces > capacity {
                slices.push(std::mem::replace(&mut slice, Self::empty()).finish());
                capacity = max_traces.min(capacity * SLICE_GROWTH_FACTOR);
            }
            slice.trace_count += traces;
            slice.extend_range(query, block.summary.min_start, block.summary.max_start);
            slice.blocks.push(block);
        }
        if slice.has_heads || !slice.blocks.is_empty() {
            slices.push(slice.finish());
        }
        Ok(slices)
    }

    fn empty() -> Self {
        Self {
            has_heads: false,
            blocks: Vec::new(),
            range: TimeRange::new(UnixNanos::MAX, UnixNanos(0)),
            trace_count: 0,
        }
    }

    /// Extends the slice's range by that of a source, clamped to the query's time range.
    fn extend_range(&mut self, query: &LeafQuery, min_start: u64, max_start: u64) {
        let queried = query.plan.range;
        self.range.start = self.range.start.min(queried.start.max(UnixNanos(min_start)));
        self.range.end = self.range.end.max(queried.end.min(UnixNanos(max_start)));
    }

    fn finish(mut self) -> Arc<Self> {
        self.blocks.sort_by_key(|block| (block.day, block.id));
        Arc::new(self)
    }

    /// True if the slice counts the spans of this source.
    pub(in crate::leaf) fn contains(&self, source: &ScanSource) -> bool {
        let ScanSource::Block(block) = source else {
            return self.has_heads;
        };
        self.blocks
            .binary_search_by_key(&(block.day, block.id), |entry| (entry.day, entry.id))
            .is_ok()
    }

    fn window(&self, query: &LeafQuery) -> TraceWindow {
        // The range ends before its start if the slice has only long spans that started earlier.
        let TimeRange { start, end } = self.range;
        TraceWindow::around(query, TimeRange::new(start, end.max(start)))
    }

    fn sources(&self, query: &LeafQuery) -> Vec<ScanSource> {
        let heads = query.candidate_heads().filter(|_| self.has_heads);
        let blocks = self.blocks.iter().cloned().map(ScanSource::Block);
        heads.cloned().map(ScanSource::Head).chain(blocks).collect()
    }

    /// Returns the table of the traces with a matching span whose rank by `order` is at least `threshold`.
    pub(super) fn candidates(
        &self,
        query: &Arc<LeafQuery>,
        order: TraceOrder,
        threshold: Option<u64>,
        spec: TraceTableSpec,
    ) -> Result<TraceTable, StorageError> {
        let memory = query.context.scoped();
        let mut sources = self.sources(query);
        sources.retain(|source| source.may_match(query));
        let shared = (query.clone(), memory.clone());
        let mut found = map_in_parallel(query, sources, move |source| {
            let (query, memory) = &shared;
            let ids = matching_traces(query, &source, order, threshold)?;
            memory.reserve(ids.len() * BYTES_PER_ID, "looking for traces")?;
            let origin = match source {
                ScanSource::Head(_) => None,
                ScanSource::Block(block) => Some(block),
            };
            Ok(FoundTraces { ids, origin })
        })?;
        found.retain(|found| !found.ids.is_empty());
        TraceTable::build(query, found, self.window(query), spec)
    }
}

fn matching_traces(
    query: &LeafQuery,
    source: &ScanSource,
    order: TraceOrder,
    threshold: Option<u64>,
) -> Result<Vec<TraceId>, StorageError> {
    source.read(query, |reader| {
        let Some(mut matching) = search::rows_reaching_threshold(query, reader.source(), order, threshold)? else {
            return Ok(Vec::new());
        };
        reader.record_scanned(query);
        query
            .hidden
            .remove_from(reader.source(), query.tenant(), &mut matching)?;
        let traces = reader.source().trace_runs(query.tenant(), &matching)?;
        let mut ids: Vec<TraceId> = traces.into_iter().map(|(trace, _)| trace).collect();
        ids.dedup();
        Ok(ids)
    })
}
