//! Computes the service graph of the stored spans.
//!
//! A call belongs to the source (a block, or all heads together) that holds the span that represents the call. The
//! calls of a block therefore depend only on the block and on its *partners*, the sources that hold other *fragments*
//! of its traces. They are cached under a key that covers the partners, so a late span, a merge or an erasure
//! invalidates only the blocks whose traces it touches.
//!
//! | Module | Purpose |
//! |---|---|
//! | `directory` | Lists the traces of a source by hash |
//! | `neighbors`, `partners` | Find the partners of each source: in blocks close in time, then in the trace index |
//! | `local` | Finds the calls of traces that are complete within a block |
//! | `batch`, `fragments`, `join` | Join the split traces of a few blocks at a time, within a memory budget |
//! | `rootless`, `hidden_calls` | List the traces that may continue on another node, and leave out those that do |
//! | `cache` | Builds the keys of cached results |
//! | `spans`, `peers`, `links`, `shared_ids`, `values`, `calls` | Read the required columns and group the calls |

mod batch;
mod cache;
mod calls;
mod directory;
mod fragments;
mod hidden_calls;
mod join;
mod links;
mod local;
mod neighbors;
mod partners;
mod peers;
mod rootless;
mod shared_ids;
mod spans;
#[cfg(test)]
mod tests;
mod values;

use super::PageCacheAdmission;
use super::accumulator::GroupAccumulator;
use super::rollup::{self, CallRollupBuilder, RollupCoverage};
use crate::leaf::fanout::map_in_parallel;
use crate::leaf::query::LeafQuery;
use crate::leaf::weights::RowWeight;
use cache::{CachedCalls, CallCacheKeys};
use common_plan::query::AggregateGroups;
pub(super) use common_plan::query::graph::CHILD_SEARCH_MARGIN;
use common_plan::query::graph::ServiceGraphQuery;
use directory::TraceDirectory;
use hashbrown::HashSet;
use hidden_calls::HiddenCalls;
use parking_lot::Mutex;
use partners::{PartnerGraph, SourceId};
pub(in crate::leaf) use rootless::rootless_traces;
pub(super) use spans::for_each_int;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockLocation, CachePolicy, StoredBlock};

/// Number of traces processed between two yields to other queries.
const TRACES_PER_YIELD: usize = 1 << 12;

/// Approximate amount of column data read per row, as a multiple of one small column.
const ESTIMATED_COLUMN_COUNT: usize = 8;

/// Describes this work in memory limit errors.
const MEMORY_PURPOSE: &str = "finding calls between services";

/// Groups the calls that match the plan. Returns the groups and the number of bytes reserved for them.
pub(in crate::leaf) fn service_graph(
    query: &Arc<LeafQuery>,
    graph_query: &ServiceGraphQuery,
) -> Result<(AggregateGroups, usize), StorageError> {
    let mut total = GroupAccumulator::with_groups(graph_query.empty_groups(), graph_query.new_states());
    let (hidden, hidden_starts) = HiddenCalls::find(query)?;
    let rollup_plan = rollup::plan_for_calls(query, graph_query, hidden_starts);
    let (blocks, coverage) = rollup::add_rollups(query, rollup_plan, &mut total)?;
    let targets = (!coverage.is_empty()).then_some(blocks.as_slice());
    let graph = Arc::new(RunningGraphQuery {
        coverage,
        hidden,
        ..RunningGraphQuery::new(query, graph_query, targets)?
    });
    graph.add_sources(blocks)?;
    for other in std::mem::take(&mut *graph.idle.lock()) {
        total.merge(other)?;
    }
    total.update_reservation(&query.context)?;
    Ok(total.into_groups())
}

/// The result of [`roll_up_calls`].
pub(super) enum CallRollupOutcome {
    Complete {
        builder: CallRollupBuilder,
        /// The partners of the rollup's blocks.
        partners: Vec<Arc<StoredBlock>>,
    },
    /// These blocks have spans of a trace that is too large to join, so the rollup would lack calls.
    HugeTrace(HashSet<BlockLocation>),
}

/// Adds the calls of `blocks` to a rollup.
pub(super) fn roll_up_calls(
    query: &Arc<LeafQuery>,
    blocks: Vec<Arc<StoredBlock>>,
    builder: CallRollupBuilder,
) -> Result<CallRollupOutcome, StorageError> {
    let graph = Arc::new(RunningGraphQuery {
        rollup: Some(Mutex::new(builder)),
        ..RunningGraphQuery::new(query, &ServiceGraphQuery::details(), None)?
    });
    let partners = graph.partners.partners_of_blocks(&blocks);
    graph.add_sources(blocks)?;
    let huge_trace_blocks = std::mem::take(&mut *graph.huge_trace_blocks.lock());
    if !huge_trace_blocks.is_empty() {
        return Ok(CallRollupOutcome::HugeTrace(huge_trace_blocks));
    }
    let take = |builder: &Mutex<_>| std::mem::replace(&mut *builder.lock(), CallRollupBuilder::new(0));
    let builder = graph.rollup.as_ref().map(take).ok_or(StorageError::Closed)?;
    Ok(CallRollupOutcome::Complete { builder, partners })
}

/// The state that all threads of one query share.
struct RunningGraphQuery {
    query: Arc<LeafQuery>,
    graph_query: ServiceGraphQuery,
    cache_keys: CallCacheKeys,
    partners: PartnerGraph,
    heads: Arc<TraceDirectory>,
    /// Partial totals that no thread is using.
    idle: Mutex<Vec<GroupAccumulator>>,
    /// The rows whose calls were taken from rollups.
    coverage: RollupCoverage,
    hidden: HiddenCalls,
    /// If set, it receives the calls instead of the totals.
    rollup: Option<Mutex<CallRollupBuilder>>,
    /// The blocks whose calls `rollup` has not received in full.
    huge_trace_blocks: Mutex<HashSet<BlockLocation>>,
}

/// The calls that belong to one source.
struct SourceCalls {
    groups: GroupAccumulator,
    /// The largest weights of any call, which determine whether the result is an estimate.
    max_weight: RowWeight,
    /// False if a block that the calls depend on could not be read.
    is_complete: bool,
}

impl RunningGraphQuery {
    /// `targets` are the blocks whose calls are needed, or `None` for all blocks in the time range.
    fn new(
        query: &Arc<LeafQuery>,
        graph_query: &ServiceGraphQuery,
        targets: Option<&[Arc<StoredBlock>]>,
    ) -> Result<Self, StorageError> {
        let heads = Arc::new(TraceDirectory::from_heads(query));
        Ok(Self {
            query: query.clone(),
            graph_query: graph_query.clone(),
            cache_keys: CallCacheKeys::new(query, graph_query)?,
            partners: PartnerGraph::find(query, &heads, targets)?,
            heads,
            idle: Mutex::default(),
            coverage: RollupCoverage::default(),
            hidden: HiddenCalls::default(),
            rollup: None,
            huge_trace_blocks: Mutex::default(),
        })
    }

    /// Adds the calls of `blocks` and of the heads.
    fn add_sources(self: &Arc<Self>, blocks: Vec<Arc<StoredBlock>>) -> Result<(), StorageError> {
        let cache_admission = PageCacheAdmission::new(&blocks, ESTIMATED_COLUMN_COUNT + self.graph_query.by.len());
        let shared = self.clone();
        let indexed_blocks = blocks.into_iter().enumerate().collect();
        let pending = map_in_parallel(&self.query, indexed_blocks, move |(index, block)| {
            shared.add_without_join(&block, cache_admission.policy_for(index))
        })?;
        let mut pending: Vec<SourceId> = pending.into_iter().flatten().collect();
        // Blocks that are close in time share most of their partners.
        pending.sort_by_key(|source| self.partners.block(*source).map(|block| block.summary.max_start));
        if self.query.candidate_heads().next().is_some() {
            pending.push(SourceId::HEADS);
        }
        batch::add_calls(self, &pending)
    }

    /// Returns the key under which all calls of a block are cached, or `None` if this query does not compute those.
    fn cache_key(&self, block: &StoredBlock) -> Option<u128> {
        if self.rollup.is_some() || self.coverage.includes(block) {
            return None;
        }
        self.cache_keys
            .key_for_block(&self.query, block, &self.partners, self.hidden.rows_of(block))
    }

    /// Adds the calls of a block if they are cached or if it has no partners. Otherwise returns the block, which needs
    /// a join.
    fn add_without_join(
        &self,
        block: &StoredBlock,
        cache_policy: CachePolicy,
    ) -> Result<Option<SourceId>, StorageError> {
        let key = self.cache_key(block);
        if let Some(cached) = key.and_then(|key| block.cached::<CachedCalls>(key)) {
            cached.max_weight.flag(&self.query.context);
            self.add_to_total(GroupAccumulator::with_groups(
                cached.groups.clone(),
                self.graph_query.new_states(),
            ))?;
            return Ok(None);
        }
        if let Some(source) = self.partners.source_id(block) {
            return Ok(Some(source));
        }
        let mut calls = self.new_source_calls();
        calls.is_complete = self.query.read_block_with(block, cache_policy, |rows| {
            if let Some(matching) = local::matching_rows(self, block, rows)? {
                local::add_calls(self, block, rows, &matching, &mut calls)?;
            }
            Ok(true)
        })?;
        self.finish_source(Some(block), calls)?;
        Ok(None)
    }

    /// Adds the calls of a source to the total, and caches them if possible. `block` is `None` for the heads.
    fn finish_source(&self, block: Option<&StoredBlock>, calls: SourceCalls) -> Result<(), StorageError> {
        calls.max_weight.flag(&self.query.context);
        if calls.is_complete
            && let Some(block) = block
            && let Some(key) = self.cache_key(block)
        {
            cache::store_calls(block, key, calls.groups.groups(), calls.max_weight);
        }
        self.add_to_total(calls.groups)
    }

    fn add_to_total(&self, calls: GroupAccumulator) -> Result<(), StorageError> {
        let idle = self.idle.lock().pop();
        let mut total = idle.unwrap_or_else(|| self.new_accumulator());
        total.merge(calls)?;
        total.update_reservation(&self.query.context)?;
        self.idle.lock().push(total);
        Ok(())
    }

    fn new_accumulator(&self) -> GroupAccumulator {
        GroupAccumulator::with_groups(self.graph_query.empty_groups(), self.graph_query.new_states())
    }

    fn new_source_calls(&self) -> SourceCalls {
        SourceCalls {
            groups: self.new_accumulator(),
            max_weight: RowWeight::ONE,
            is_complete: true,
        }
    }
}
