//! Answers aggregations and service graphs from rollups, and builds the rollups.
//!
//! A rollup covers a fixed set of blocks, and a query uses it only if exactly these blocks are in its view. So nothing
//! has to invalidate a rollup: merges, repeated spans, erasure, downsampling and rebalancing all change the blocks. The
//! query scans whatever no rollup covers. Only if new blocks have the same counted rows does the store carry a rollup
//! over to them. See `docs/internals/rollups.md`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `validity`, `late_spans`, `hidden_epochs` | Which rollups match a query's view |
//! | `spans`, `calls` | The series of each kind of rollup, and which plans it can answer |
//! | `plan`, `durations` | A plan in terms of cells and histogram buckets |
//! | `read`, `evaluate` | Choose the intervals that a query can use, and add their cells to its groups |
//! | `coverage` | The rows that are left for lower tiers and the scan |
//! | `search`, `schedule`, `budget` | Which rollups to build and to merge, and how large they may be |
//! | `maintenance`, `merge` | The background work that does it |

mod budget;
mod calls;
mod coverage;
mod durations;
mod evaluate;
mod hidden_epochs;
mod late_spans;
mod maintenance;
mod merge;
mod plan;
mod read;
mod schedule;
mod search;
mod spans;
#[cfg(test)]
mod tests;
mod validity;

pub(super) use calls::{CallRollupBuilder, CallSeries, plan_for_calls};
pub(super) use coverage::RollupCoverage;
pub use maintenance::{ReaderRole, RollupMaintenance, RollupSources};
pub(super) use spans::plan_for_spans;

use super::accumulator::GroupAccumulator;
use crate::leaf::fanout::map_in_parallel;
use crate::leaf::query::LeafQuery;
use crate::store::RollupStore;
use common_model::time::TimeRange;
use common_plan::schedule::maybe_yield;
use coverage::RemainingRows;
use evaluate::CellEvaluator;
use plan::RollupPlan;
use std::sync::Arc;
use std::time::Instant;
use validity::{BlockResolver, ValidRollup};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rollup::{Cells, RollupTier};

/// A rollup, and the start times that it is asked for.
type RollupRequest = (ValidRollup, Vec<TimeRange>);
/// The blocks of a rollup that was used, and what it has left of them.
type RollupOutcome = (Vec<Arc<StoredBlock>>, RemainingRows);

/// Adds everything that rollups have for `plan` to `total`, and returns which rows that accounts for.
pub(super) fn add_rollups(
    query: &Arc<LeafQuery>,
    plan: Option<RollupPlan>,
    total: &mut GroupAccumulator,
) -> Result<RollupCoverage, StorageError> {
    let mut coverage = RollupCoverage::default();
    let (Some(store), Some(plan)) = (query.rollups.clone(), plan) else {
        return Ok(coverage);
    };
    if let Some(rules) = query.context.sampling_rules() {
        store.sampling.record_query(rules, Instant::now());
    }
    let plan = Arc::new(plan);
    let index = store.index();
    let resolver = BlockResolver::new(query);
    for tier in RollupTier::LARGEST_FIRST {
        let is_wanted = |block: &StoredBlock, starts: TimeRange| coverage.is_wanted(block, starts);
        let mut requests: Vec<RollupRequest> = Vec::new();
        for valid in resolver.valid_in_tier(&index, plan.kind, tier, is_wanted)? {
            let wanted = coverage.wanted_starts(&valid.blocks, query.plan.range);
            requests.extend(wanted.map(|wanted| (valid, wanted)));
        }
        if requests.is_empty() {
            continue;
        }
        // Each thread gets a period of its own, so that few groups have to be merged.
        requests.sort_by_key(|(valid, _)| valid.rollup.scope.starts.end);
        let period_length = requests.len().div_ceil(query.pool.threads());
        let mut tasks = Vec::new();
        while !requests.is_empty() {
            let period = requests.split_off(requests.len().saturating_sub(period_length));
            tasks.push((period, total.empty_copy()));
        }
        tasks.reverse();
        let shared = (query.clone(), store.clone(), plan.clone());
        let results = map_in_parallel(query, tasks, move |(period, mut groups)| {
            let (query, store, plan) = &shared;
            let outcomes = add_period(query, store, plan, period, &mut groups)?;
            Ok((groups, outcomes))
        })?;
        for (groups, outcomes) in results {
            total.merge(groups)?;
            for (blocks, remaining) in outcomes {
                coverage.insert(&blocks, remaining);
            }
        }
        total.update_reservation(&query.context)?;
    }
    Ok(coverage)
}

fn add_period(
    query: &LeafQuery,
    store: &RollupStore,
    plan: &RollupPlan,
    requests: Vec<RollupRequest>,
    groups: &mut GroupAccumulator,
) -> Result<Vec<RollupOutcome>, StorageError> {
    let mut outcomes = Vec::new();
    let mut evaluator = CellEvaluator::new(plan, &query.context);
    for (ValidRollup { rollup, blocks }, wanted) in requests {
        maybe_yield()?;
        let Some(contents) = &rollup.contents else { continue };
        // Everything is read before anything is added, so that the blocks can still be scanned after an error.
        let loaded = store
            .open_file(&rollup)
            .and_then(|file| read::load(&file, contents, rollup.scope.tier, plan, &wanted));
        match loaded {
            // An ordinary scan can use the counts in block headers, and cached calls.
            Ok(None) => {}
            Ok(Some(loaded)) => {
                let memory = query.context.scoped();
                let bytes: usize = loaded.intervals.iter().map(Cells::memory_bytes).sum();
                memory.reserve(bytes, "reading rollups")?;
                evaluator.add(&loaded, groups)?;
                outcomes.push((blocks, loaded.remaining));
            }
            Err(error) => {
                tracing::debug!(%error, "cannot read a rollup; scanning its blocks");
                // Usually it was replaced in the meantime. Otherwise this makes the background job rebuild it.
                if error.is_corruption()
                    && let Err(error) = store.remove(&[rollup.number].into())
                {
                    tracing::warn!(%error, "cannot delete a damaged rollup");
                }
            }
        }
    }
    Ok(outcomes)
}
