//! Cuts the heads and blocks of a query into slices whose candidate traces fit into memory together.
//!
//! A slice is a set of sources and not a time range, so its size is bounded even if all blocks cover the same time. A trace with
//! parts in several slices may be a candidate in each of them.

use super::window::TraceWindow;
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::leaf::query::Query;
use crate::leaf::rows::Source;
use crate::leaf::search::{self, Among, BYTES_PER_ID, BYTES_PER_TRACE};
use crate::leaf::sources;
use common::contract::QueryContext;
use common::ids::TraceId;
use common::query::Order;
use common::time::{TimeRange, UnixNanos};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::ops::ControlFlow;
use std::sync::Arc;

/// A slice takes about this fraction of the query's memory limit: one request may run several plans at a time.
const SLICES_PER_MEMORY_LIMIT: usize = 5;

/// Each slice scans the trace ids of its whole window, which favors large slices. Beyond this size little is gained.
const MAX_TRACES: usize = 1 << 20;

/// Each slice may be this many times as large as the previous one.
const GROWTH: usize = 4;

/// An estimate, for heads: they do not know their number of traces.
pub(super) const SPANS_PER_TRACE: usize = 8;

/// Some of the sources in a query's time range.
pub(super) struct Slice {
    /// All heads belong to the first slice: the store bounds their size
    pub(super) has_heads: bool,
    /// Ordered by day and id
    blocks: Vec<Arc<StoredBlock>>,
    /// Contains the start of each of its spans that is in the query's time range
    pub(super) range: TimeRange,
    /// About how many traces it has
    pub(super) traces: usize,
}

/// The traces of a slice that have a matching span. Some may repeat.
pub(super) struct SliceCandidates {
    pub(super) traces: Vec<TraceId>,
    /// Releases the memory of `traces` when it is dropped
    _memory: QueryContext,
}

impl Slice {
    /// How many candidates a query may hold at a time.
    pub(super) fn max_traces(query: &Query) -> usize {
        let fitting = query.context.memory_limit() / SLICES_PER_MEMORY_LIMIT / (BYTES_PER_ID + BYTES_PER_TRACE);
        fitting.min(MAX_TRACES)
    }

    /// The slices of a query, newest first. The first has up to `first_traces` traces, and further ones grow as far as the memory
    /// limit allows. A slice has at least one block, if any is left.
    pub(super) fn cut(query: &Query, first_traces: usize) -> Result<Vec<Arc<Self>>, StorageError> {
        let max_traces = Self::max_traces(query);
        let mut capacity = first_traces.min(max_traces);
        let mut blocks = query.blocks_within()?;
        blocks.sort_by_key(|block| Reverse(block.summary.max_start));

        let mut slices = Vec::new();
        let mut slice = Self::empty();
        for head in query.heads_within() {
            slice.has_heads = true;
            slice.traces += head.batch.rows.len().div_ceil(SPANS_PER_TRACE);
            slice.cover(query, head.min_start, head.max_start);
        }
        for block in blocks {
            let traces = block.summary.traces as usize;
            if !slice.blocks.is_empty() && slice.traces + traces > capacity {
                slices.push(std::mem::replace(&mut slice, Self::empty()).finish());
                capacity = max_traces.min(capacity * GROWTH);
            }
            slice.traces += traces;
            slice.cover(query, block.summary.min_start, block.summary.max_start);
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
            traces: 0,
        }
    }

    /// Extends the range by that of a source, as far as it lies in the query's.
    fn cover(&mut self, query: &Query, min_start: u64, max_start: u64) {
        let queried = query.plan.range;
        self.range.start = self.range.start.min(queried.start.max(UnixNanos(min_start)));
        self.range.end = self.range.end.max(queried.end.min(UnixNanos(max_start)));
    }

    fn finish(mut self) -> Arc<Self> {
        self.blocks.sort_by_key(|block| (block.day, block.id));
        Arc::new(self)
    }

    pub(super) fn contains(&self, block: &StoredBlock) -> bool {
        self.blocks
            .binary_search_by_key(&(block.day, block.id), |own| (own.day, own.id))
            .is_ok()
    }

    pub(super) fn window(&self, query: &Query) -> TraceWindow {
        TraceWindow::around(query, self.range)
    }

    pub(super) fn sources(&self, query: &Query) -> Vec<Source> {
        let heads = query.heads_within().filter(|_| self.has_heads);
        let blocks = self.blocks.iter().cloned().map(Source::Block);
        heads.cloned().map(Source::Head).chain(blocks).collect()
    }

    /// The traces with a matching span whose rank by `order` is at least `threshold`; only those in `among`, if that is given.
    pub(super) fn candidates(
        &self,
        query: &Arc<Query>,
        among: Option<Among>,
        order: Order,
        threshold: Option<u64>,
    ) -> Result<SliceCandidates, StorageError> {
        let memory = query.context.scoped();
        let all: Arc<Mutex<Vec<TraceId>>> = Arc::default();
        if among.as_ref().is_none_or(|among| !among.is_empty()) {
            let shared_memory = memory.clone();
            let shared_all = all.clone();
            sources::for_each(query, self.sources(query), move |query, reader| {
                let Some(matching) = search::ranking_rows(query, reader.source(), order, threshold)? else {
                    return Ok(ControlFlow::Continue(()));
                };
                reader.count(query);
                let traces = reader.source().traces_of(query.tenant(), &matching)?;
                let mut found: Vec<TraceId> = traces.into_iter().map(|(trace, _)| trace).collect();
                found.dedup();
                found.retain(|trace| among.as_ref().is_none_or(|among| among.contains(trace)));
                shared_memory.reserve(found.len() * BYTES_PER_ID, "looking for traces")?;
                shared_all.lock().extend(found);
                Ok(ControlFlow::Continue(()))
            })?;
        }
        let traces = std::mem::take(&mut *all.lock());
        Ok(SliceCandidates {
            traces,
            _memory: memory,
        })
    }
}
