//! Reads the rollups of a query from the highest tier down. Each passes on the rows that it cannot count.

use super::correction::corrected_rollup;
use super::coverage::{RollupCoverage, SlotPart, UncountedRows};
use super::evaluate::CellEvaluator;
use super::late_spans::{LateChange, LateEffect, LateSpans, late_effects};
use super::plan::RollupPlan;
use super::read::{self, LoadedRollup};
use super::validity::BlockResolver;
use crate::leaf::aggregate::accumulator::GroupAccumulator;
use crate::leaf::fanout::map_in_parallel;
use crate::leaf::fragments::report_endless_trace;
use crate::leaf::query::LeafQuery;
use crate::store::{RollupNode, RollupStore};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::schedule::{maybe_yield, wait_for_room};
use std::sync::Arc;
use std::time::Instant;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rollup::{Cells, RollupCorrection};

/// A rollup, and the rows of its blocks that are not counted yet.
struct RollupRequest {
    node: Arc<RollupNode>,
    rows: UncountedRows,
    /// What late spans have changed since it was stored.
    correction: Option<RollupCorrection>,
}

impl RollupRequest {
    fn wants(&self, query: &LeafQuery, starts: TimeRange) -> bool {
        match &self.rows.remaining {
            Some(remaining) => remaining.overlaps(starts),
            None => query.plan.range.overlaps(starts.start, starts.end),
        }
    }

    /// Records the result of the check for late spans. The rollup then knows all blocks that its calls depend on.
    fn set_late_change(&mut self, change: LateChange) {
        let rollup = &self.node.rollup;
        if let (Some(context), Some(_)) = (&rollup.scope.context, &rollup.contents) {
            let known = context.partners.keys().iter().map(|(day, _)| day);
            let days = known.chain(change.partners.iter().map(|block| block.day));
            self.rows.last_related_start = days.fold(rollup.scope.starts.end.day(), Ord::max).end();
        }
        self.correction = Some(change.correction).filter(|correction| !correction.is_empty());
    }

    /// Returns `None` if the rollup has nothing that the plan can use.
    fn load(
        &self,
        query: &LeafQuery,
        store: &RollupStore,
        plan: &RollupPlan,
    ) -> Result<Option<LoadedRollup>, StorageError> {
        let rollup = &self.node.rollup;
        let remaining = self.rows.remaining.as_ref();
        let wanted = remaining.map_or(std::slice::from_ref(&query.plan.range), |rows| &rows.starts);
        let tier = rollup.scope.tier;
        let Some(contents) = &rollup.contents else {
            return Ok(None);
        };
        let Some(correction) = &self.correction else {
            return read::load(&store.open_file(rollup)?, contents, tier, plan, wanted);
        };
        let (header, file) = corrected_rollup(query, store, rollup, correction, rollup.scope.clone())?;
        (header.contents).map_or(Ok(None), |contents| read::load(&file, &contents, tier, plan, wanted))
    }
}

/// Adds everything that rollups have for `plan` to `total`. Returns the candidate blocks that have other rows, ordered
/// by day and id, and which of their rows those are.
pub(in crate::leaf::aggregate) fn add_rollups(
    query: &Arc<LeafQuery>,
    plan: Option<RollupPlan>,
    total: &mut GroupAccumulator,
) -> Result<(Vec<Arc<StoredBlock>>, RollupCoverage), StorageError> {
    let mut coverage = RollupCoverage::default();
    let (Some(store), Some(plan)) = (&query.rollups, plan.map(Arc::new)) else {
        return Ok((query.candidate_blocks()?, coverage));
    };
    if let Some(rules) = query.context.sampling_rules() {
        store.sampling.record_query(rules, Instant::now());
    }
    let index = store.index();
    let resolver = BlockResolver::new(query);
    let mut blocks = Vec::new();
    let mut requests = Vec::new();
    for partition in query.view.partitions_within(query.plan.range) {
        query.record_blocks_considered(partition.blocks.len());
        let Some(forest) = resolver.forest(store, &index, partition, plan.kind)? else {
            blocks.extend(partition.blocks.newest_first(query.tenant(), query.plan.range));
            continue;
        };
        for tree in forest.iter() {
            let rows = UncountedRows {
                part: SlotPart::from_tree(query, tree),
                remaining: None,
                last_related_start: UnixNanos::MAX,
            };
            for block in tree.uncovered.iter().filter_map(|key| resolver.find(key)) {
                blocks.push(block);
                coverage.insert(block, rows.clone());
            }
            requests.extend(requests_for(query, &tree.roots, &rows));
        }
    }
    while !requests.is_empty() {
        let has_same_context = |request: &RollupRequest| resolver.has_same_context(&index, &request.node.rollup);
        let (mut usable, mut finished): (Vec<_>, Vec<_>) = requests.drain(..).partition(has_same_context);
        let rollups = usable.iter().map(|request| request.node.rollup.as_ref()).collect();
        let mut effects = late_effects(query, rollups, &index, LateSpans::All)?;
        finished.extend(usable.extract_if(.., |request| {
            match effects.remove(&request.node.rollup.number) {
                Some(LateEffect::Outdated) => return true,
                Some(LateEffect::Corrected(change)) => request.set_late_change(change),
                None => request.set_late_change(LateChange::default()),
            }
            false
        }));
        finished.extend(add_in_parallel(query, store, &plan, usable, total)?);
        for request in finished {
            if request.rows.remaining.is_some() && request.node.rollup.scope.has_endless_trace() {
                report_endless_trace(query);
            }
            if !request.wants(query, request.node.rollup.scope.starts) {
                continue;
            }
            requests.extend(requests_for(query, &request.node.children, &request.rows));
            let own_blocks = request.node.own_blocks.iter().filter_map(|key| resolver.find(key));
            for block in own_blocks.filter(|block| request.wants(query, block.summary.starts())) {
                blocks.push(block);
                coverage.insert(block, request.rows.clone());
            }
        }
    }
    blocks.retain(|block| query.is_candidate(block));
    blocks.sort_by_key(|block| (block.day, block.id));
    blocks.dedup_by_key(|block| (block.day, block.id));
    Ok((blocks.into_iter().cloned().collect(), coverage))
}

/// Returns a request for each rollup that may have some of the remaining rows.
fn requests_for(
    query: &LeafQuery,
    nodes: &[Arc<RollupNode>],
    rows: &UncountedRows,
) -> impl Iterator<Item = RollupRequest> {
    let requests = nodes.iter().map(move |node| RollupRequest {
        node: node.clone(),
        rows: rows.clone(),
        correction: None,
    });
    requests.filter(|request| request.wants(query, request.node.rollup.scope.starts))
}

/// Adds what the rollups have to `total`, and returns the requests with the rows that remain.
fn add_in_parallel(
    query: &Arc<LeafQuery>,
    store: &Arc<RollupStore>,
    plan: &Arc<RollupPlan>,
    mut requests: Vec<RollupRequest>,
    total: &mut GroupAccumulator,
) -> Result<Vec<RollupRequest>, StorageError> {
    // Each thread gets a period of its own, so that few groups have to be merged.
    requests.sort_by_key(|request| request.node.rollup.scope.starts.end);
    let period_length = requests.len().div_ceil(query.pool.threads());
    let mut tasks = Vec::new();
    while !requests.is_empty() {
        let period = requests.split_off(requests.len().saturating_sub(period_length));
        tasks.push((period, total.empty_copy()));
    }
    tasks.reverse();
    let shared = (query.clone(), store.clone(), plan.clone());
    let results = map_in_parallel(query, tasks, move |(mut period, mut groups)| {
        let (query, store, plan) = &shared;
        add_period(query, store, plan, &mut period, &mut groups)?;
        Ok((groups, period))
    })?;
    for (groups, period) in results {
        total.merge(groups)?;
        requests.extend(period);
    }
    total.update_reservation(&query.context)?;
    Ok(requests)
}

fn add_period(
    query: &LeafQuery,
    store: &RollupStore,
    plan: &RollupPlan,
    requests: &mut [RollupRequest],
    groups: &mut GroupAccumulator,
) -> Result<(), StorageError> {
    let mut evaluator = CellEvaluator::new(plan, &query.context);
    for request in requests {
        maybe_yield()?;
        // Everything is read before anything is added, so that the blocks can still be scanned after an error.
        match request.load(query, store, plan) {
            // An ordinary scan can use the counts in block headers, and cached calls.
            Ok(None) => {}
            Ok(Some(loaded)) => {
                let memory = query.context.scoped();
                let bytes: usize = loaded.intervals.iter().map(Cells::memory_bytes).sum();
                wait_for_room(bytes)?;
                memory.reserve(bytes, "reading rollups")?;
                evaluator.add(&loaded, groups)?;
                request.rows.remaining = Some(loaded.remaining.into());
            }
            Err(error) => {
                tracing::debug!(%error, "cannot read a rollup; scanning its blocks");
                // Usually it was replaced in the meantime. Otherwise this makes the background job rebuild it.
                if error.is_corruption()
                    && let Err(error) = store.remove(&[request.node.rollup.number].into())
                {
                    tracing::warn!(%error, "cannot delete a damaged rollup");
                }
            }
        }
    }
    Ok(())
}
