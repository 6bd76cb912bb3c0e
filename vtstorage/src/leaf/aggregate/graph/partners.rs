//! Which sources share traces. The relation is symmetric: a fragment with a missing parent finds that parent's source, which could not
//! know that one of its spans has a child elsewhere.

use super::PURPOSE;
use super::directory::TraceDirectory;
use super::neighbors::{Neighborhood, Neighbors, OPEN_FRAGMENT_BYTES, search_window, start_range};
use crate::engine::block::{BlockId, StoredBlock};
use crate::engine::error::StorageError;
use crate::leaf::query::Query;
use common::contract::QueryContext;
use common::schedule::give_way;
use common::time::{TimeRange, UnixNanos};
use hashbrown::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// Spans that start this long before or after the time range may be the children of spans in it. Parents are found at any distance.
const NEAR: Duration = Duration::from_secs(600);

/// A trace in more blocks than this, as of a loop that never ends its trace, would link each of them to all others. So its fragments are
/// joined only with those that are close in time, and with the earliest one, which has the root.
const MAX_BLOCKS_PER_TRACE: usize = 256;

/// Traces that are looked up in the index at a time.
const TRACES_PER_LOOKUP: usize = 1 << 10;

/// The most fragments that are searched for at a time, and the inverse of the share of the query's memory that they may take.
const MAX_FRAGMENTS_PER_SEARCH: usize = 1 << 19;
const MEMORY_SHARE: usize = 8;

/// About what a source takes here, without its list of partners.
const SOURCE_BYTES: usize = 96;

/// Identifies a block, or all heads together, within one query.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SourceId(u32);

impl SourceId {
    pub(super) const HEADS: Self = Self(0);
}

struct LinkedSource {
    /// `None` for the heads
    block: Option<Arc<StoredBlock>>,
    /// Ascending
    partners: Vec<SourceId>,
}

/// The heads, and all blocks that have partners.
pub(super) struct Partners {
    sources: Vec<LinkedSource>,
    ids: HashMap<(u32, BlockId), SourceId>,
    memory: QueryContext,
}

impl Partners {
    /// Finds the partners of all sources in the query's time range.
    pub(super) fn find(query: &Arc<Query>, heads: &TraceDirectory) -> Result<Self, StorageError> {
        let mut partners = Self {
            sources: vec![LinkedSource {
                block: None,
                partners: Vec::new(),
            }],
            ids: HashMap::new(),
            memory: query.context.scoped(),
        };
        let mut blocks = query.blocks_near(NEAR);
        blocks.sort_by_key(|block| block.summary.max_start);
        let neighborhood = Neighborhood::new(query, distance_from_range(query.plan.range, &blocks));

        let affordable = query.context.memory_limit() / MEMORY_SHARE / OPEN_FRAGMENT_BYTES;
        let max_fragments = affordable.min(MAX_FRAGMENTS_PER_SEARCH);
        let mut rest = blocks.as_slice();
        while !rest.is_empty() {
            give_way()?;
            let sizes = rest.iter().map(|block| block.summary.traces as usize);
            let (chunk, later) = rest.split_at(fitting_prefix(sizes, max_fragments));
            rest = later;
            let neighbors = neighborhood.neighbors_of_blocks(chunk)?;
            let found = chunk.iter().map(Some).zip(neighbors.iter().map(Arc::as_ref));
            partners.add(query, heads, &found.collect::<Vec<_>>())?;
        }
        let range = query.plan.range;
        let near = TimeRange::new(range.start.saturating_sub(NEAR), range.end.saturating_add(NEAR));
        if let Some(starts) = head_starts(query, near) {
            let neighbors = neighborhood.neighbors_of_heads(heads, starts)?;
            partners.add(query, heads, &[(None, &neighbors)])?;
        } else if query.heads().any(|head| head.min_start < range.start.0) {
            // Earlier spans that arrived late may be the parents of spans in the range.
            let neighbors = Neighbors {
                blocks: Vec::new(),
                unresolved: heads.hashes().to_vec(),
            };
            partners.add(query, heads, &[(None, &neighbors)])?;
        }
        Ok(partners)
    }

    /// `None` if the block has no partners.
    pub(super) fn id_of(&self, block: &StoredBlock) -> Option<SourceId> {
        self.ids.get(&(block.day, block.id)).copied()
    }

    /// `None` for the heads.
    pub(super) fn block(&self, source: SourceId) -> Option<&StoredBlock> {
        self.sources.get(source.0 as usize)?.block.as_deref()
    }

    pub(super) fn of_source(&self, source: SourceId) -> &[SourceId] {
        let source = self.sources.get(source.0 as usize);
        source.map_or(&[], |source| &source.partners)
    }

    /// Links sources to their neighbors, and to the other sources of their unresolved traces. The source `None` is the heads.
    fn add(
        &mut self,
        query: &Query,
        heads: &TraceDirectory,
        found: &[(Option<&Arc<StoredBlock>>, &Neighbors)],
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
        memory.reserve(unresolved.len() * OPEN_FRAGMENT_BYTES, PURPOSE)?;
        unresolved.sort_by_key(|(hash, _)| *hash);
        let traces: Vec<_> = unresolved.chunk_by(|a, b| a.0 == b.0).collect();
        for traces in traces.chunks(TRACES_PER_LOOKUP) {
            give_way()?;
            let firsts = traces.iter().filter_map(|fragments| fragments.first());
            let hashes: Vec<u64> = firsts.map(|(hash, _)| *hash).collect();
            let indexed = query.index.blocks_of_traces(&query.view, query.tenant(), &hashes)?;
            for (fragments, blocks) in traces.iter().zip(indexed) {
                self.link_trace(query, heads, fragments, &blocks)?;
            }
        }
        Ok(())
    }

    /// Links the sources of a trace's unresolved `fragments` to all sources that hold the trace: `blocks`, and perhaps the heads.
    fn link_trace(
        &mut self,
        query: &Query,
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
                self.memory.reserve(size_of::<SourceId>(), PURPOSE)?;
            }
        }
        Ok(())
    }

    fn register(&mut self, block: Option<&Arc<StoredBlock>>) -> Result<SourceId, StorageError> {
        let Some(block) = block else {
            return Ok(SourceId::HEADS);
        };
        if let Some(id) = self.id_of(block) {
            return Ok(id);
        }
        self.memory.reserve(SOURCE_BYTES, PURPOSE)?;
        let id = SourceId(self.sources.len() as u32);
        self.ids.insert((block.day, block.id), id);
        self.sources.push(LinkedSource {
            block: Some(block.clone()),
            partners: Vec::new(),
        });
        Ok(id)
    }
}

/// How many leading items have a total size of at most `limit`. The first one always counts, so that the caller makes progress.
pub(super) fn fitting_prefix(sizes: impl Iterator<Item = usize>, limit: usize) -> usize {
    let mut total = 0;
    let fitting = sizes.enumerate().take_while(|(number, size)| {
        total += size;
        *number == 0 || total <= limit
    });
    fitting.count()
}

/// How far from `range` the spans of these blocks start at most, and at least [`NEAR`].
fn distance_from_range(range: TimeRange, blocks: &[Arc<StoredBlock>]) -> Duration {
    let distances = blocks.iter().map(|block| {
        let before = range.start.0.saturating_sub(block.summary.min_start);
        let after = block.summary.max_start.saturating_sub(range.end.0);
        Duration::from_nanos(before.max(after))
    });
    distances.fold(NEAR, Duration::max)
}

/// When the spans in heads start, limited to the time `near`. `None` if no head reaches into that time.
fn head_starts(query: &Query, near: TimeRange) -> Option<TimeRange> {
    let starts = query
        .heads()
        .map(|head| (UnixNanos(head.min_start), UnixNanos(head.max_start)));
    let (first, last) = starts
        .filter(|(first, last)| near.overlaps(*first, *last))
        .reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))?;
    Some(TimeRange::new(first.max(near.start), last.min(near.end)))
}
