//! Determines which sources share traces. The relation is made symmetric: a fragment with a missing parent finds the
//! parent's source, which by itself cannot know that one of its spans has a child elsewhere.

use super::directory::TraceDirectory;
use super::neighbors::{NeighborFinder, OPEN_FRAGMENT_BYTES, SourceNeighbors, search_window, start_range};
use super::{CHILD_SEARCH_MARGIN, MEMORY_PURPOSE};
use crate::leaf::query::LeafQuery;
use common_model::date::Date;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{CaveatReason, QueryContext};
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};

/// A trace in more blocks than this, such as that of an endless loop, would link each of these blocks to all others.
/// Its fragments are therefore joined only with those that are close in time, and with the earliest one, which has the
/// root.
const MAX_BLOCKS_PER_TRACE: usize = 256;

/// Number of traces per index lookup.
const TRACES_PER_LOOKUP: usize = 1 << 10;

/// Maximum number of fragments per search. They may also use at most `1 / MEMORY_LIMIT_DIVISOR` of the query's memory
/// limit.
const MAX_FRAGMENTS_PER_SEARCH: usize = 1 << 19;
const MEMORY_LIMIT_DIVISOR: usize = 8;

/// Approximate size of one source entry in bytes, excluding its list of partners.
const SOURCE_BYTES: usize = 96;

/// Identifies a block, or all heads together, within one query.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SourceId(u32);

impl SourceId {
    pub(super) const HEADS: Self = Self(0);
}

struct LinkedSource {
    /// `None` for the heads.
    block: Option<Arc<StoredBlock>>,
    /// In ascending order.
    partners: Vec<SourceId>,
}

/// The partner relation between sources. It contains the heads and all blocks that have partners.
pub(super) struct PartnerGraph {
    sources: Vec<LinkedSource>,
    ids: HashMap<(Date, BlockId), SourceId>,
    memory: QueryContext,
}

impl PartnerGraph {
    /// Finds the partners of the heads and of `targets`, or of all blocks in the query's time range if that is `None`.
    pub(super) fn find(
        query: &Arc<LeafQuery>,
        heads: &TraceDirectory,
        targets: Option<&[Arc<StoredBlock>]>,
    ) -> Result<Self, StorageError> {
        let mut partners = Self {
            sources: vec![LinkedSource {
                block: None,
                partners: Vec::new(),
            }],
            ids: HashMap::new(),
            memory: query.context.scoped(),
        };
        let mut blocks = query.blocks_near(CHILD_SEARCH_MARGIN);
        if let Some(targets) = targets {
            let starts = targets.iter().map(|block| start_range(block));
            retain_near(
                &mut blocks,
                starts.chain(head_starts(query, query.plan.range)).collect(),
            );
        }
        blocks.sort_by_key(|block| block.summary.max_start);
        let finder = NeighborFinder::new(query, distance_from_range(query.plan.range, &blocks));

        let max_fragments = max_fragments_per_search(query);
        let mut rest = blocks.as_slice();
        while !rest.is_empty() {
            maybe_yield()?;
            let sizes = rest.iter().map(|block| block.summary.traces as usize);
            let (chunk, later) = rest.split_at(fitting_prefix_len(sizes, max_fragments));
            rest = later;
            let neighbors = finder.neighbors_of_blocks(chunk)?;
            let found = chunk.iter().map(Some).zip(neighbors.iter().map(Arc::as_ref));
            partners.link_neighbors(query, heads, &found.collect::<Vec<_>>())?;
        }
        let range = query.plan.range;
        let near = TimeRange::new(
            range.start.saturating_sub(CHILD_SEARCH_MARGIN),
            range.end.saturating_add(CHILD_SEARCH_MARGIN),
        );
        if let Some(starts) = head_starts(query, near) {
            let neighbors = finder.neighbors_of_heads(heads, starts)?;
            partners.link_neighbors(query, heads, &[(None, &neighbors)])?;
        } else if query.heads().any(|head| head.min_start < range.start.0) {
            // Earlier spans that arrived late may be the parents of spans in the range.
            let neighbors = SourceNeighbors {
                blocks: Vec::new(),
                unresolved: heads.hashes().to_vec(),
            };
            partners.link_neighbors(query, heads, &[(None, &neighbors)])?;
        }
        Ok(partners)
    }

    /// Returns the id of a block, or `None` if it has no partners.
    pub(super) fn source_id(&self, block: &StoredBlock) -> Option<SourceId> {
        self.ids.get(&(block.day, block.id)).copied()
    }

    /// Returns the block of a source, or `None` for the heads.
    pub(super) fn block(&self, source: SourceId) -> Option<&StoredBlock> {
        self.sources.get(source.0 as usize)?.block.as_deref()
    }

    pub(super) fn partners_of(&self, source: SourceId) -> &[SourceId] {
        let source = self.sources.get(source.0 as usize);
        source.map_or(&[], |source| &source.partners)
    }

    /// Returns the blocks that are partners of any of `blocks`.
    pub(super) fn partners_of_blocks(&self, blocks: &[Arc<StoredBlock>]) -> Vec<Arc<StoredBlock>> {
        let sources = blocks.iter().filter_map(|block| self.source_id(block));
        let partners: BTreeSet<&SourceId> = sources.flat_map(|source| self.partners_of(source)).collect();
        let block = |source: &SourceId| self.sources.get(source.0 as usize)?.block.clone();
        partners.into_iter().filter_map(block).collect()
    }

    /// Links sources to their neighbors, and to the other sources of their unresolved traces. A source of `None` means
    /// the heads.
    fn link_neighbors(
        &mut self,
        query: &LeafQuery,
        heads: &TraceDirectory,
        found: &[(Option<&Arc<StoredBlock>>, &SourceNeighbors)],
    ) -> Result<(), StorageError> {
        let mut unresolved = Vec::new();
        for (source, neighbors) in found {
            for (day, id) in &neighbors.blocks {
                if let Some(neighbor) = query.view.block(*day, *id) {
                    self.link(*source, Some(neighbor))?;
                }
            }
            unresolved.extend(neighbors.unresolved.iter().map(|hash| (*hash, *source)));
        }
        let memory = query.context.scoped();
        memory.reserve(unresolved.len() * OPEN_FRAGMENT_BYTES, MEMORY_PURPOSE)?;
        unresolved.sort_by_key(|(hash, _)| *hash);
        let traces: Vec<_> = unresolved.chunk_by(|a, b| a.0 == b.0).collect();
        for traces in traces.chunks(TRACES_PER_LOOKUP) {
            maybe_yield()?;
            let firsts = traces.iter().filter_map(|fragments| fragments.first());
            let hashes: Vec<u64> = firsts.map(|(hash, _)| *hash).collect();
            let indexed = query.index.blocks_of_traces(&query.view, query.tenant(), &hashes)?;
            for (fragments, blocks) in traces.iter().zip(indexed) {
                self.link_trace(query, heads, fragments, &blocks)?;
            }
        }
        Ok(())
    }

    /// Links the sources of a trace's unresolved `fragments` to all sources that hold the trace: `blocks`, and possibly
    /// the heads.
    fn link_trace(
        &mut self,
        query: &LeafQuery,
        heads: &TraceDirectory,
        fragments: &[(u64, Option<&Arc<StoredBlock>>)],
        blocks: &[Arc<StoredBlock>],
    ) -> Result<(), StorageError> {
        let Some((hash, _)) = fragments.first() else {
            return Ok(());
        };
        let in_extent = blocks.iter().filter(|block| query.is_in_extent(block.epoch(), *hash));
        let blocks: Vec<_> = in_extent.collect();
        let earliest = blocks.iter().map(|block| block.summary.min_start).min();
        let in_heads = heads.hashes().binary_search(hash).is_ok();
        let is_endless = blocks.len() > MAX_BLOCKS_PER_TRACE;
        if is_endless {
            let message = "a trace is spread over too many blocks: calls between its spans may be missing if these start far apart";
            query.context.caveats().add(CaveatReason::LimitReached, message);
        }
        let head_starts = is_endless.then(|| head_starts(query, TimeRange::ALL)).flatten();
        for (_, source) in fragments {
            let starts = source.map(|block| start_range(block)).or(head_starts);
            let window = match starts {
                Some(starts) if is_endless => search_window(starts),
                _ => TimeRange::ALL,
            };
            let is_in_window = |starts: TimeRange| window.overlaps(starts.start, starts.end);
            for block in &blocks {
                if is_in_window(start_range(block)) || Some(block.summary.min_start) == earliest {
                    self.link(*source, Some(block))?;
                }
            }
            if in_heads && head_starts.is_none_or(is_in_window) {
                self.link(*source, None)?;
            }
        }
        Ok(())
    }

    fn link(&mut self, a: Option<&Arc<StoredBlock>>, b: Option<&Arc<StoredBlock>>) -> Result<(), StorageError> {
        let key = |block: &Arc<StoredBlock>| (block.day, block.id);
        if a.map(key) == b.map(key) {
            return Ok(());
        }
        let a = self.register(a)?;
        let b = self.register(b)?;
        for (from, to) in [(a, b), (b, a)] {
            if let Some(source) = self.sources.get_mut(from.0 as usize)
                && let Err(position) = source.partners.binary_search(&to)
            {
                source.partners.insert(position, to);
                self.memory.reserve(size_of::<SourceId>(), MEMORY_PURPOSE)?;
            }
        }
        Ok(())
    }

    fn register(&mut self, block: Option<&Arc<StoredBlock>>) -> Result<SourceId, StorageError> {
        let Some(block) = block else {
            return Ok(SourceId::HEADS);
        };
        if let Some(id) = self.source_id(block) {
            return Ok(id);
        }
        self.memory.reserve(SOURCE_BYTES, MEMORY_PURPOSE)?;
        let id = SourceId(self.sources.len() as u32);
        self.ids.insert((block.day, block.id), id);
        self.sources.push(LinkedSource {
            block: Some(block.clone()),
            partners: Vec::new(),
        });
        Ok(id)
    }
}

pub(super) fn max_fragments_per_search(query: &LeafQuery) -> usize {
    let fragments_in_budget = query.context.memory_limit() / MEMORY_LIMIT_DIVISOR / OPEN_FRAGMENT_BYTES;
    fragments_in_budget.min(MAX_FRAGMENTS_PER_SEARCH)
}

/// Returns the number of leading items whose total size is at most `limit`. The first item is always included, so that
/// the caller makes progress.
pub(super) fn fitting_prefix_len(sizes: impl Iterator<Item = usize>, limit: usize) -> usize {
    let mut total = 0;
    let fitting = sizes.enumerate().take_while(|(index, size)| {
        total += size;
        *index == 0 || total <= limit
    });
    fitting.count()
}

/// Keeps the blocks that are within [`CHILD_SEARCH_MARGIN`] of any of the ranges.
fn retain_near(blocks: &mut Vec<Arc<StoredBlock>>, mut ranges: Vec<TimeRange>) {
    ranges.sort_by_key(|range| range.start);
    // Each range is extended to the latest end so far, so that a binary search can find an overlap.
    let mut latest_end = UnixNanos(0);
    for range in &mut ranges {
        latest_end = latest_end.max(range.end);
        range.end = latest_end;
    }
    blocks.retain(|block| {
        let starts = start_range(block);
        let next = ranges.partition_point(|range| range.end.saturating_add(CHILD_SEARCH_MARGIN) < starts.start);
        let is_near = |range: &TimeRange| range.start.saturating_sub(CHILD_SEARCH_MARGIN) <= starts.end;
        ranges.get(next).is_some_and(is_near)
    });
}

/// Returns the maximum distance between `range` and a span start in `blocks`, but at least [`CHILD_SEARCH_MARGIN`].
pub(super) fn distance_from_range(range: TimeRange, blocks: &[Arc<StoredBlock>]) -> Duration {
    let distances = blocks.iter().map(|block| {
        let before = range.start.0.saturating_sub(block.summary.min_start);
        let after = block.summary.max_start.saturating_sub(range.end.0);
        Duration::from_nanos(before.max(after))
    });
    distances.fold(CHILD_SEARCH_MARGIN, Duration::max)
}

/// Returns the range of span start times in the heads, clamped to `bounds`, or `None` if no head overlaps `bounds`.
pub(super) fn head_starts(query: &LeafQuery, bounds: TimeRange) -> Option<TimeRange> {
    let starts = query
        .heads()
        .map(|head| (UnixNanos(head.min_start), UnixNanos(head.max_start)));
    let (first, last) = starts
        .filter(|(first, last)| bounds.overlaps(*first, *last))
        .reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))?;
    Some(TimeRange::new(first.max(bounds.start), last.min(bounds.end)))
}
