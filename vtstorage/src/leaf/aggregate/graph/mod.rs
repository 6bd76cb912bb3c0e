//! The service graph of the stored spans.
//!
//! A call belongs to the source (a block, or all heads together) that holds the span that stands for it. The calls of a block therefore
//! depend only on the block and on its *partners*, the sources that hold other *fragments* of its traces. They are cached under a key that
//! names the partners, so a late span, a merge or an erasure invalidates only the blocks whose traces it touches.
//!
//! | Module | Job |
//! |---|---|
//! | `directory` | Lists the traces of a source by hash |
//! | `neighbors`, `partners` | Find the partners of each source: among the blocks that are close in time, and then in the trace index |
//! | `local` | Finds the calls of traces that are complete within a block |
//! | `batch`, `fragments`, `join` | Join the split traces of a few blocks at a time, within a memory budget |
//! | `cache` | Keys of cached results |
//! | `spans`, `peers`, `links`, `shared_ids`, `values`, `calls` | Read the columns that calls depend on, and group the calls |

mod batch;
mod cache;
mod calls;
mod directory;
mod fragments;
mod join;
mod links;
mod local;
mod neighbors;
mod partners;
mod peers;
mod shared_ids;
mod spans;
#[cfg(test)]
mod tests;
mod values;

use super::CachedBlocks;
use super::accumulator::Accumulator;
use crate::engine::block::{Caching, StoredBlock};
use crate::engine::error::StorageError;
use crate::leaf::fanout;
use crate::leaf::query::Query;
use cache::CacheKeys;
use common::query::Groups;
use common::query::graph::GraphQuery;
use directory::TraceDirectory;
use parking_lot::Mutex;
use partners::{Partners, SourceId};
use std::ops::ControlFlow;
use std::sync::Arc;

/// Traces whose calls are found between pauses.
const TRACES_PER_TURN: usize = 1 << 12;

/// About how many bytes of columns are read, by the size of a small one.
const COLUMNS: usize = 8;

/// Names the work in errors about memory.
const PURPOSE: &str = "finding calls between services";

/// The groups of the calls that match the plan, and how much memory was reserved for them.
pub(in crate::leaf) fn service_graph(query: &Arc<Query>, what: &GraphQuery) -> Result<(Groups, usize), StorageError> {
    let blocks = query.blocks_within()?;
    let heads = Arc::new(TraceDirectory::from_heads(query));
    let graph = Arc::new(RunningGraph {
        query: query.clone(),
        what: what.clone(),
        keys: CacheKeys::new(query, what)?,
        partners: Partners::find(query, &heads)?,
        heads,
        idle: Mutex::default(),
    });

    let page_caching = CachedBlocks::new(&blocks, COLUMNS + what.by.len());
    let shared = graph.clone();
    let numbered = blocks.into_iter().enumerate().collect();
    let pending = map_in_parallel(query, numbered, move |(number, block)| {
        shared.add_without_join(&block, page_caching.caching(number))
    })?;
    let mut pending: Vec<SourceId> = pending.into_iter().flatten().collect();
    // Blocks that are close in time share most of their partners.
    pending.sort_by_key(|source| graph.partners.block(*source).map(|block| block.summary.max_start));
    if query.heads_within().next().is_some() {
        pending.push(SourceId::HEADS);
    }
    batch::add_calls(&graph, &pending)?;

    let mut done = std::mem::take(&mut *graph.idle.lock()).into_iter();
    let mut all = done.next().unwrap_or_else(|| graph.new_accumulator());
    for other in done {
        all.merge(other)?;
    }
    all.account(&query.context)?;
    Ok(all.into_groups())
}

/// The state that all threads of one query share.
struct RunningGraph {
    query: Arc<Query>,
    what: GraphQuery,
    keys: CacheKeys,
    partners: Partners,
    heads: Arc<TraceDirectory>,
    /// Partial totals that no thread is using
    idle: Mutex<Vec<Accumulator>>,
}

/// The calls that belong to one source.
struct SourceCalls {
    groups: Accumulator,
    /// Some call stands for several
    has_weights: bool,
    /// False if a block that they depend on could not be read
    is_complete: bool,
}

impl RunningGraph {
    /// Adds the calls of a block if they are cached or if it has no partners. Otherwise returns the block, which needs a join.
    fn add_without_join(&self, block: &StoredBlock, caching: Caching) -> Result<Option<SourceId>, StorageError> {
        let key = self.keys.calls(&self.query, block, &self.partners);
        if let Some(groups) = key.and_then(|key| block.cached::<Groups>(key)) {
            self.add_to_total(Accumulator::of(Groups::clone(&groups), self.what.new_states()))?;
            return Ok(None);
        }
        if let Some(source) = self.partners.id_of(block) {
            return Ok(Some(source));
        }
        let mut calls = self.new_source_calls();
        calls.is_complete = self.query.read_block_with(block, caching, |rows| {
            if let Some(counting) = local::counting_rows(&self.query, rows)? {
                local::add_calls(self, rows, &counting, &mut calls)?;
            }
            Ok(true)
        })?;
        self.finish_source(Some(block), calls)?;
        Ok(None)
    }

    /// Caches the calls of a block, or of the heads without one, and adds them to the total.
    fn finish_source(&self, block: Option<&StoredBlock>, calls: SourceCalls) -> Result<(), StorageError> {
        self.query.context.thinned().set_if(calls.has_weights);
        // Cached calls would not say that they are estimates, and a downsampled block is read quickly.
        if calls.is_complete
            && !calls.has_weights
            && let Some(block) = block
            && let Some(key) = self.keys.calls(&self.query, block, &self.partners)
        {
            cache::store_calls(block, key, calls.groups.groups());
        }
        self.add_to_total(calls.groups)
    }

    fn add_to_total(&self, calls: Accumulator) -> Result<(), StorageError> {
        let idle = self.idle.lock().pop();
        let mut total = idle.unwrap_or_else(|| self.new_accumulator());
        total.merge(calls)?;
        total.account(&self.query.context)?;
        self.idle.lock().push(total);
        Ok(())
    }

    fn new_accumulator(&self) -> Accumulator {
        Accumulator::of(self.what.empty_groups(), self.what.new_states())
    }

    fn new_source_calls(&self) -> SourceCalls {
        SourceCalls {
            groups: self.new_accumulator(),
            has_weights: false,
            is_complete: true,
        }
    }
}

/// Applies `work` to all items on the threads of the query's pool. The results are in the order of the items.
fn map_in_parallel<I: Send + 'static, T: Send + 'static>(
    query: &Query,
    items: Vec<I>,
    work: impl Fn(I) -> Result<T, StorageError> + Send + Sync + 'static,
) -> Result<Vec<T>, StorageError> {
    let count = items.len();
    let queue = Mutex::new(items.into_iter().enumerate());
    let results = Arc::new(Mutex::new(Vec::with_capacity(count)));
    let shared = results.clone();
    fanout::for_each(&query.pool, query.pool.threads(), count, move |_| {
        let next = queue.lock().next();
        if let Some((number, item)) = next {
            let result = work(item)?;
            shared.lock().push((number, result));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    let mut results = std::mem::take(&mut *results.lock());
    results.sort_unstable_by_key(|(number, _)| *number);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}
