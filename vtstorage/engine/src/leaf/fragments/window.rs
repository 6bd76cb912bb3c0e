//! Finds the blocks that hold some traces. In each partition it chooses the cheapest of three ways: to scan all blocks,
//! to look up all traces in the index, or to scan the neighbors of the blocks in which the traces were found.

use super::numbered_traces::{FoundTraces, NumberedTraces};
use crate::leaf::fanout;
use crate::leaf::query::LeafQuery;
use crate::store::PartitionView;
use common_model::date::Date;
use common_model::ids::TraceId;
use common_model::threshold::Threshold;
use common_model::time::TimeRange;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockLocation, StoredBlock};

/// Number of traces that one thread looks up in the index at a time.
const TRACES_PER_LOOKUP: Threshold = Threshold::new(1 << 12, 16);

/// Finding one trace in a block costs about as much as scanning this many of its trace ids.
const IDS_PER_SEEK: usize = 32;

/// Up to this many traces are looked up individually, regardless of the block's size.
const MIN_SEEKS: usize = 4;

/// The range of span start times in which nearly all spans of some traces are. Only its blocks are worth scanning.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::leaf) struct TraceWindow(TimeRange);

/// A block that may hold spans of some traces.
pub(in crate::leaf) struct BlockWithTraces {
    pub(in crate::leaf) block: Arc<StoredBlock>,
    /// The numbers of these traces, or `None` if it is cheaper to scan all trace ids of the block.
    pub(in crate::leaf) traces: Option<Vec<u32>>,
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

pub(in crate::leaf) type FoundBlocks = BTreeMap<(Date, BlockId), BlockWithTraces>;

/// A way to search a partition without looking up all traces.
struct PartitionScan {
    blocks: Vec<Arc<StoredBlock>>,
    /// The traces that may also be in other blocks.
    lookups: Vec<u32>,
}

impl PartitionScan {
    /// Returns the cost in index lookups.
    fn cost(&self, lookups_per_block: usize) -> usize {
        self.blocks.len() * lookups_per_block + self.lookups.len()
    }

    /// Returns `None` if no trace was found in a block that is joined with the partition.
    fn for_neighbors(
        query: &LeafQuery,
        partition: &PartitionView,
        starts: TimeRange,
        traces: &NumberedTraces,
        numbers: &[u32],
    ) -> Option<Self> {
        let origins = traces.origins.iter().map(Option::as_ref);
        let neighborhoods: Vec<_> = origins
            .map(|origin| query.adjacency.neighborhood(origin?, partition.day))
            .collect();
        if neighborhoods.iter().all(Option::is_none) {
            return None;
        }
        let neighbors: BTreeSet<BlockId> = neighborhoods.iter().flatten().flat_map(|near| near.blocks()).collect();
        let neighbors = neighbors.into_iter().filter_map(|id| partition.block(id));
        let blocks = neighbors.chain(query.adjacency.unjoined(partition));
        let blocks = blocks.filter(|block| query.has_tenant_rows(block) && TraceWindow(starts).overlaps(block));
        let needs_lookup = |trace: &u32| {
            let near = neighborhoods.get(traces.origin_index(*trace)).and_then(Option::as_ref);
            near.is_none_or(|near| near.is_scattered(traces.hash(*trace)))
        };
        Some(Self {
            blocks: blocks.cloned().collect(),
            lookups: numbers.iter().copied().filter(needs_lookup).collect(),
        })
    }
}

impl TraceWindow {
    pub(in crate::leaf) fn new(starts: TimeRange) -> Self {
        Self(starts)
    }

    /// Returns the window in which nearly all traces with a span in `range` are complete.
    pub(in crate::leaf) fn around(query: &LeafQuery, range: TimeRange) -> Self {
        let margin = query.max_trace_duration;
        Self(margin.map_or(TimeRange::ALL, |margin| range.widened(margin)))
    }

    pub(in crate::leaf) fn starts(self) -> TimeRange {
        self.0
    }

    fn overlaps(self, block: &StoredBlock) -> bool {
        let starts = block.summary.starts();
        self.0.overlaps(starts.start, starts.end)
    }

    /// Returns the blocks in the window that have spans of the plan's tenant, ordered by day and id.
    pub(in crate::leaf) fn blocks(self, query: &LeafQuery) -> Vec<Arc<StoredBlock>> {
        query.view.blocks_overlapping(query.tenant(), self.0)
    }

    /// Returns the blocks in the window that may hold spans of `traces`, ordered by day and id.
    pub(in crate::leaf) fn blocks_with(
        self,
        query: &Arc<LeafQuery>,
        traces: &[TraceId],
    ) -> Result<Vec<Arc<StoredBlock>>, StorageError> {
        let traces = Arc::new(NumberedTraces::new(FoundTraces::anywhere(traces)));
        let found = self.search(query, self.0, &traces)?;
        Ok(found.into_values().map(|found| found.block).collect())
    }

    /// Returns the blocks that overlap `starts`, which contains the window, and may hold spans of `traces`.
    pub(in crate::leaf) fn search(
        self,
        query: &Arc<LeafQuery>,
        starts: TimeRange,
        traces: &Arc<NumberedTraces>,
    ) -> Result<FoundBlocks, StorageError> {
        self.search_some(query, starts, traces, &Vec::from_iter(0..traces.len()))
    }

    /// Like [`Self::search`], for the traces with these ascending `numbers`.
    pub(super) fn search_some(
        self,
        query: &Arc<LeafQuery>,
        starts: TimeRange,
        traces: &Arc<NumberedTraces>,
        numbers: &[u32],
    ) -> Result<FoundBlocks, StorageError> {
        let mut scans = Vec::new();
        for partition in query.view.partitions_within(starts) {
            let day = partition.day;
            let starts = TimeRange::new(starts.start.max(day.start()), starts.end.min(day.end()));
            scans.push((starts, self.cheapest_scan(query, partition, starts, traces, numbers)));
        }
        let mut found = FoundBlocks::new();
        // Consecutive partitions are looked up together, because their indexes may have to be downloaded.
        for run in scans.chunk_by(|a, b| a.1.is_none() && b.1.is_none()) {
            let [(first, scan), ..] = run else { continue };
            let starts = run.iter().map(|(starts, _)| *starts).fold(*first, TimeRange::hull);
            let lookups = match scan {
                Some(scan) => scan.lookups.clone(),
                None => numbers.to_vec(),
            };
            found.append(&mut look_up_blocks(query, starts, traces, lookups)?);
            for block in scan.iter().flat_map(|scan| &scan.blocks).cloned() {
                found.insert((block.day, block.id), BlockWithTraces { block, traces: None });
            }
        }
        Ok(found)
    }

    /// Returns `None` if it is cheapest to look up all traces.
    fn cheapest_scan(
        self,
        query: &LeafQuery,
        partition: &PartitionView,
        starts: TimeRange,
        traces: &NumberedTraces,
        numbers: &[u32],
    ) -> Option<PartitionScan> {
        let lookups = numbers.len();
        let lookups_per_block = query.index.lookups_per_block_scan_on(partition.day).max(1);
        let affordable_blocks = lookups / lookups_per_block;
        let blocks = partition.blocks.newest_first(query.tenant(), starts);
        let full_scan = PartitionScan {
            blocks: blocks.take(affordable_blocks + 1).cloned().collect(),
            lookups: Vec::new(),
        };
        let full_scan = Some(full_scan).filter(|scan| scan.blocks.iter().all(|block| self.overlaps(block)));
        let neighbor_scan = PartitionScan::for_neighbors(query, partition, starts, traces, numbers);
        let scans = full_scan.into_iter().chain(neighbor_scan);
        scans
            .filter(|scan| scan.cost(lookups_per_block) <= lookups)
            .min_by_key(|scan| scan.cost(lookups_per_block))
    }
}

/// Returns the selected blocks that overlap `ranges`, if all are local and scanning them is cheaper than looking up so
/// many traces.
pub(super) fn blocks_worth_scanning(
    query: &LeafQuery,
    ranges: &[TimeRange],
    trace_count: usize,
    is_selected: impl Fn(&StoredBlock) -> bool,
) -> Option<Vec<Arc<StoredBlock>>> {
    let overlapping = ranges
        .iter()
        .flat_map(|range| query.view.blocks_newest_first(query.tenant(), *range));
    let mut blocks = Vec::new();
    let mut cost = 0;
    for block in overlapping.filter(|block| is_selected(block)) {
        cost += query.index.lookups_per_block_scan_on(block.day);
        if cost > trace_count || !matches!(block.location, BlockLocation::Local(_)) {
            return None;
        }
        blocks.push(block.clone());
    }
    Some(blocks)
}

/// Returns the local blocks from `first_block` on that overlap `starts`, and may hold the traces with these `numbers`.
pub(super) fn search_new_blocks(
    query: &Arc<LeafQuery>,
    starts: TimeRange,
    first_block: BlockId,
    traces: &Arc<NumberedTraces>,
    numbers: &[u32],
) -> Result<FoundBlocks, StorageError> {
    let mut found = FoundBlocks::new();
    for partition in query.view.partitions_within(starts) {
        let first_new = partition.blocks.partition_point(|block| block.id < first_block);
        let mut blocks = Vec::from_iter(partition.blocks.iter().skip(first_new));
        blocks.retain(|block| {
            matches!(block.location, BlockLocation::Local(_))
                && query.has_tenant_rows(block)
                && TraceWindow(starts).overlaps(block)
        });
        let block_starts = blocks.iter().map(|block| block.summary.starts());
        let Some(block_starts) = block_starts.reduce(TimeRange::hull) else {
            continue;
        };
        if blocks.len() * query.index.lookups_per_block_scan_on(partition.day) > numbers.len() {
            found.extend(look_up_blocks(query, block_starts, traces, numbers.to_vec())?);
            continue;
        }
        for block in blocks.into_iter().cloned() {
            found.insert((block.day, block.id), BlockWithTraces { block, traces: None });
        }
    }
    Ok(found)
}

/// Returns the blocks that overlap `starts` and in which the index has the traces with these ascending `numbers`.
pub(in crate::leaf) fn look_up_blocks(
    query: &Arc<LeafQuery>,
    starts: TimeRange,
    traces: &Arc<NumberedTraces>,
    numbers: Vec<u32>,
) -> Result<FoundBlocks, StorageError> {
    let lookups = numbers.len().div_ceil(TRACES_PER_LOOKUP.get());
    let found: Arc<Mutex<FoundBlocks>> = Arc::default();
    let shared = (query.clone(), traces.clone(), found.clone());
    // The numbers are in index order, so each thread reads one contiguous range of the index.
    fanout::for_each(&query.pool, query.pool.threads(), lookups, move |lookup| {
        let (query, traces, found) = &shared;
        let chunk = numbers.chunks(TRACES_PER_LOOKUP.get()).nth(lookup).unwrap_or_default();
        let hashes: Vec<u64> = chunk.iter().map(|trace| traces.hash(*trace)).collect();
        let indexed = (query.index).blocks_of_traces_within(&query.view, query.tenant(), &hashes, starts)?;
        let mut found = found.lock();
        for (trace, blocks) in chunk.iter().zip(indexed) {
            for block in blocks.into_iter().filter(|block| TraceWindow(starts).overlaps(block)) {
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
    Ok(found)
}
