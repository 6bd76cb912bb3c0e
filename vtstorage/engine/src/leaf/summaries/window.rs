//! Finds the blocks of a time window that hold some traces, by a scan or by the index, whichever is cheaper.

use crate::leaf::fanout;
use crate::leaf::query::LeafQuery;
use common_model::date::Date;
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};

/// Number of traces that one thread looks up in the index at a time.
const TRACES_PER_LOOKUP: usize = 1 << 12;

/// Finding one trace in a block costs about as much as scanning this many of its trace ids.
const IDS_PER_SEEK: usize = 32;

/// Up to this many traces are looked up individually, regardless of the block's size.
const MIN_SEEKS: usize = 4;

/// The range of span start times that is searched for the parts of traces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::leaf) struct TraceWindow(TimeRange);

/// A block that may hold spans of some traces.
pub(in crate::leaf) struct BlockWithTraces {
    pub(in crate::leaf) block: Arc<StoredBlock>,
    /// The indexes of these traces, or `None` if it is cheaper to scan all trace ids of the block.
    pub(super) traces: Option<Vec<u32>>,
}

impl BlockWithTraces {
    fn add(&mut self, trace: u32) {
        let Some(traces) = &mut self.traces else { return };
        traces.push(trace);
        if traces.len() > MIN_SEEKS.max(self.block.summary.traces as usize / IDS_PER_SEEK) {
            self.traces = None;
        }
    }
}

impl TraceWindow {
    pub(in crate::leaf) fn new(starts: TimeRange) -> Self {
        Self(starts)
    }

    /// Returns the window in which nearly all traces with a span in `range` are complete.
    pub(super) fn around(query: &LeafQuery, range: TimeRange) -> Self {
        Self(query.max_trace_duration.map_or(TimeRange::ALL, |margin| {
            TimeRange::new(range.start.saturating_sub(margin), range.end.saturating_add(margin))
        }))
    }

    pub(in crate::leaf) fn starts(self) -> TimeRange {
        self.0
    }

    pub(super) fn overlaps(self, block: &StoredBlock) -> bool {
        let summary = &block.summary;
        self.0
            .overlaps(UnixNanos(summary.min_start), UnixNanos(summary.max_start))
    }

    /// Returns the blocks in the window that have spans of the plan's tenant, ordered by day and id.
    pub(in crate::leaf) fn blocks(self, query: &LeafQuery) -> Vec<Arc<StoredBlock>> {
        query.view.blocks_overlapping(query.tenant(), self.0)
    }

    /// Returns the blocks in the window that may hold spans of `traces`, ordered by day and id. These are all blocks of
    /// the window, unless it is cheaper to look up each trace in the index.
    pub(in crate::leaf) fn blocks_with(
        self,
        query: &Arc<LeafQuery>,
        traces: &[TraceId],
    ) -> Result<Vec<BlockWithTraces>, StorageError> {
        // Each partition has its own index, in which each trace has to be looked up.
        let partitions = query.view.partitions_within(self.0);
        let has_tenant = partitions.filter(|partition| !partition.blocks.of_tenant(query.tenant()).is_empty());
        let lookups = traces.len() * has_tenant.count();
        let mut blocks = query.view.blocks_newest_first(query.tenant(), self.0);
        if blocks
            .nth(lookups / query.index.lookups_per_block_scan().max(1))
            .is_some()
        {
            return self.look_up(query, traces);
        }
        let scanned = |block| BlockWithTraces { block, traces: None };
        Ok(self.blocks(query).into_iter().map(scanned).collect())
    }

    /// Like [`Self::blocks_with`], but always uses the index.
    pub(super) fn look_up(
        self,
        query: &Arc<LeafQuery>,
        traces: &[TraceId],
    ) -> Result<Vec<BlockWithTraces>, StorageError> {
        // Sort in index order, so that each thread reads one contiguous range of the index.
        let mut sorted: Vec<(u64, u32)> = traces.iter().map(TraceId::hash).zip(0..).collect();
        sorted.sort_unstable();
        let lookups = sorted.len().div_ceil(TRACES_PER_LOOKUP);
        let found: Arc<Mutex<BTreeMap<(Date, BlockId), BlockWithTraces>>> = Arc::default();
        let shared_query = query.clone();
        let shared_found = found.clone();
        fanout::for_each(&query.pool, query.pool.threads(), lookups, move |lookup| {
            let query = &shared_query;
            let chunk = sorted.chunks(TRACES_PER_LOOKUP).nth(lookup).unwrap_or_default();
            let hashes: Vec<u64> = chunk.iter().map(|(hash, _)| *hash).collect();
            let indexed = query
                .index
                .blocks_of_traces_within(&query.view, query.tenant(), &hashes, self.0)?;
            let mut found = shared_found.lock();
            for ((_, trace), blocks) in chunk.iter().zip(indexed) {
                for block in blocks.into_iter().filter(|block| self.overlaps(block)) {
                    let key = (block.day, block.id);
                    let traces = Some(Vec::new());
                    found
                        .entry(key)
                        .or_insert(BlockWithTraces { block, traces })
                        .add(*trace);
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let found = std::mem::take(&mut *found.lock());
        Ok(found.into_values().collect())
    }
}
