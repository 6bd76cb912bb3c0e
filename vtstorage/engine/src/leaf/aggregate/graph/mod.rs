//! Computes the service graph of the stored spans.
//!
//! A call belongs to the source (a block, or all heads together) that holds the span that represents the call. The
//! calls of a block therefore depend only on the block and on its *partners*, the sources that hold other
//! [fragments](crate::leaf::fragments) of its traces. They are cached under a key that covers the partners, so a late
//! span, a merge or an erasure invalidates only the blocks whose traces it touches.
//!
//! | Module | Purpose |
//! |---|---|
//! | `targets` | Divides the sources into batches, and finds the fragments of their traces |
//! | `local` | Finds the calls of traces that are complete within a block |
//! | `batch`, `fragments`, `join` | Join the split traces of a batch, within a memory budget |
//! | `pieces` | Divides a trace that exceeds that budget |
//! | `for_rollups` | Finds calls for the build or the correction of a rollup |
//! | `rootless`, `hidden_calls` | List the traces that may continue on another node, and leave out those that do |
//! | `cache` | Builds the keys of cached results |
//! | `spans`, `peers`, `links`, `shared_ids`, `values`, `calls` | Read the required columns and group the calls |

mod batch;
mod cache;
mod calls;
mod for_rollups;
mod fragments;
mod hidden_calls;
mod join;
mod links;
mod local;
mod peers;
mod pieces;
mod rootless;
mod shared_ids;
mod spans;
mod targets;
#[cfg(test)]
mod tests;
mod values;

use super::accumulator::GroupAccumulator;
use super::rollup::{self, CallRollupBuilder, RollupCoverage};
use crate::leaf::fanout::map_in_parallel;
use crate::leaf::query::LeafQuery;
use crate::leaf::weights::RowWeight;
use cache::{CachedCalls, CallCacheKeys};
use common_plan::query::AggregateGroups;
use common_plan::query::graph::ServiceGraphQuery;
use for_rollups::RollupPartners;
pub(super) use for_rollups::{CallRollupOutcome, calls_of_traces, roll_up_calls};
use hashbrown::{HashMap, HashSet};
use hidden_calls::HiddenCalls;
use parking_lot::Mutex;
pub(in crate::leaf) use rootless::rootless_traces;
pub(super) use spans::for_each_int;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockLocation, StoredBlock};
use vtstorage_format::rollup::{BlockKey, RollupRow};

/// Number of traces processed between two yields to other queries.
const TRACES_PER_YIELD: usize = 1 << 12;

/// Describes this work in memory limit errors.
const MEMORY_PURPOSE: &str = "finding calls between services";

/// Groups the calls that match the plan. Returns the groups and the number of bytes reserved for them.
pub(in crate::leaf) fn service_graph(
    query: &Arc<LeafQuery>,
    graph_query: &ServiceGraphQuery,
) -> Result<(AggregateGroups, usize), StorageError> {
    let mut total = new_accumulator(graph_query);
    let (hidden, hidden_starts) = HiddenCalls::find(query)?;
    let rollup_plan = rollup::plan_for_calls(query, graph_query, hidden_starts);
    let (blocks, coverage) = rollup::add_rollups(query, rollup_plan, &mut total)?;
    let sink = CallSink::Totals(Mutex::new(Some(total)));
    let graph = Arc::new(RunningGraphQuery {
        coverage,
        hidden,
        ..RunningGraphQuery::new(query, graph_query, sink)?
    });
    targets::add_calls(&graph, blocks)?;
    let mut total = graph.take_total();
    total.update_reservation(&query.context)?;
    Ok(total.into_groups())
}

fn new_accumulator(graph_query: &ServiceGraphQuery) -> GroupAccumulator {
    GroupAccumulator::with_groups(graph_query.empty_groups(), graph_query.new_states())
}

/// Receives the calls that are found.
enum CallSink {
    /// The groups of a query. They are taken out for a merge, which yields to other queries and must not hold a lock.
    Totals(Mutex<Option<GroupAccumulator>>),
    Rollup {
        builder: Mutex<CallRollupBuilder>,
        partners: Mutex<RollupPartners>,
    },
    /// The rows that a rollup would have, by block.
    Rows(Mutex<HashMap<BlockKey, Vec<RollupRow>>>),
}

/// The state that all threads of one query share.
struct RunningGraphQuery {
    query: Arc<LeafQuery>,
    graph_query: ServiceGraphQuery,
    cache_keys: CallCacheKeys,
    /// The rows whose calls were taken from rollups.
    coverage: RollupCoverage,
    hidden: HiddenCalls,
    sink: CallSink,
    /// The blocks whose calls a rollup or its rows lack in part, because of a trace that is too large to join.
    incomplete_blocks: Mutex<HashSet<BlockLocation>>,
}

/// The calls that belong to one source.
struct SourceCalls {
    groups: GroupAccumulator,
    /// Only for [`CallSink::Rows`].
    rows: Vec<RollupRow>,
    /// The largest weights of any call, which determine whether the result is an estimate.
    max_weight: RowWeight,
    /// False if a block that the calls depend on could not be read.
    is_complete: bool,
}

impl SourceCalls {
    fn from_cache(cached: &CachedCalls, graph_query: &ServiceGraphQuery) -> Self {
        Self {
            groups: GroupAccumulator::with_groups(cached.groups.clone(), graph_query.new_states()),
            rows: Vec::new(),
            max_weight: cached.max_weight,
            is_complete: true,
        }
    }
}

impl RunningGraphQuery {
    fn new(query: &Arc<LeafQuery>, graph_query: &ServiceGraphQuery, sink: CallSink) -> Result<Self, StorageError> {
        Ok(Self {
            query: query.clone(),
            graph_query: graph_query.clone(),
            cache_keys: CallCacheKeys::new(query, graph_query)?,
            coverage: RollupCoverage::default(),
            hidden: HiddenCalls::default(),
            sink,
            incomplete_blocks: Mutex::default(),
        })
    }

    fn is_for_rollup(&self) -> bool {
        !matches!(self.sink, CallSink::Totals(_))
    }

    /// Returns the key under which all calls of a block are cached, or `None` if this query does not compute those.
    /// `sources` is the fingerprint of the blocks of each of its traces.
    fn cache_key(&self, block: &StoredBlock, sources: u64) -> Option<u128> {
        let hidden_rows = self.hidden.rows_of(block);
        (!self.coverage.includes(block))
            .then(|| self.cache_keys.key_for_block(&self.query, block, sources, hidden_rows))
    }

    /// Passes the calls of a source to the sink. `block` is `None` for the heads. Only one thread may call this.
    fn finish_source(&self, block: Option<&StoredBlock>, calls: SourceCalls) -> Result<(), StorageError> {
        match (&self.sink, block) {
            (CallSink::Totals(slot), _) => {
                calls.max_weight.flag(&self.query.context);
                let mut total = self.take_total();
                total.merge(calls.groups)?;
                total.update_reservation(&self.query.context)?;
                *slot.lock() = Some(total);
            }
            (CallSink::Rows(rows), Some(block)) => {
                if !calls.is_complete {
                    self.incomplete_blocks.lock().insert(block.location);
                }
                rows.lock().insert((block.day, block.location), calls.rows);
            }
            (CallSink::Rows(_), None) | (CallSink::Rollup { .. }, _) => {}
        }
        Ok(())
    }

    fn take_total(&self) -> GroupAccumulator {
        let total = match &self.sink {
            CallSink::Totals(total) => total.lock().take(),
            CallSink::Rollup { .. } | CallSink::Rows(_) => None,
        };
        total.unwrap_or_else(|| new_accumulator(&self.graph_query))
    }

    fn new_source_calls(&self) -> SourceCalls {
        SourceCalls {
            groups: new_accumulator(&self.graph_query),
            rows: Vec::new(),
            max_weight: RowWeight::ONE,
            is_complete: true,
        }
    }
}
