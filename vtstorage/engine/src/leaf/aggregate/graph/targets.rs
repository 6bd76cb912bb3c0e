//! Finds the calls of the blocks and heads of a query, a few at a time. These are the *targets* of a batch.
//!
//! A search for fragments finds the parents of spans at any distance, but their children only within its window. So the
//! newest targets come first, and pass the traces that reach far back on to the older ones.

use super::batch::{BatchSource, JoinBatch};
use super::{MEMORY_PURPOSE, RunningGraphQuery, local, map_in_parallel};
use crate::leaf::fragments::{FragmentSearch, WantedTraces, blocks_per_search, with_margin};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryContext;
use common_plan::query::graph::CHILD_SEARCH_MARGIN;
use hashbrown::HashSet;
use std::cmp::Reverse;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::{RowSet, RowSource as _};

/// Approximate memory of an entry in a hash set that may be half empty.
const BYTES_PER_DISTANT_TRACE: usize = 20;

/// A source and the traces that are needed of it.
struct Target {
    /// The block and the rows whose calls are counted. `None` for the heads.
    rows: Option<(Arc<StoredBlock>, RowSet)>,
    traces: WantedTraces,
}

/// The search for the fragments of all targets of a query.
struct TargetSearch<'g> {
    graph: &'g Arc<RunningGraphQuery>,
    /// The hashes of the traces that the window of a later search would not cover.
    distant: HashSet<u64>,
    memory: QueryContext,
}

/// Adds the calls of `blocks` and of the heads.
pub(super) fn add_calls(graph: &Arc<RunningGraphQuery>, mut blocks: Vec<Arc<StoredBlock>>) -> Result<(), StorageError> {
    let query = &graph.query;
    let mut search = TargetSearch {
        graph,
        distant: HashSet::new(),
        memory: query.context.scoped(),
    };
    blocks.sort_by_key(|block| Reverse(block.summary.max_start));
    // Rollups do not have such children either, and looking for them would make the cost grow with the range.
    if graph.coverage.is_empty() {
        search.find_distant_children(&blocks)?;
    }
    let mut heads = WantedTraces::in_heads(query, query.plan.range).map(|traces| Target { rows: None, traces });
    for blocks in blocks_per_search(query, &blocks) {
        let shared = graph.clone();
        let selected = map_in_parallel(query, blocks.to_vec(), move |block| select_matching(&shared, block))?;
        let is_due =
            |heads: &mut Target| (blocks.iter()).any(|block| block.summary.starts().end <= heads.traces.starts.end);
        search.add_calls(selected.into_iter().chain([heads.take_if(is_due)]).flatten().collect())?;
    }
    search.add_calls(Vec::from_iter(heads))
}

impl TargetSearch<'_> {
    /// Records the distant traces of the blocks around the time range that are not among the `targets`.
    fn find_distant_children(&mut self, targets: &[Arc<StoredBlock>]) -> Result<(), StorageError> {
        let query = &self.graph.query;
        let Some(first_end) = targets.iter().map(|block| block.summary.max_start).min() else {
            return Ok(());
        };
        let window_end = UnixNanos(first_end).saturating_add(CHILD_SEARCH_MARGIN);
        let targets: HashSet<_> = targets.iter().map(|block| (block.day, block.id)).collect();
        let mut others = query.blocks_near(CHILD_SEARCH_MARGIN);
        others.retain(|block| block.summary.min_start > window_end.0 && !targets.contains(&(block.day, block.id)));
        others.sort_by_key(|block| Reverse(block.summary.max_start));
        for blocks in blocks_per_search(query, &others) {
            let shared = self.graph.clone();
            let selected = map_in_parallel(query, blocks.to_vec(), move |block| select_orphans(&shared, block))?;
            for run in runs_with_one_window(selected.into_iter().flatten().collect()) {
                self.find_fragments(&run)?;
            }
        }
        Ok(())
    }

    fn add_calls(&mut self, targets: Vec<Target>) -> Result<(), StorageError> {
        for run in runs_with_one_window(targets) {
            let search = self.find_fragments(&run)?;
            let mut sources = BatchSource::all(&search);
            for target in run {
                let key = target.rows.as_ref().map(|(block, _)| (block.day, block.id));
                if let Some(source) = sources.iter_mut().find(|source| source.key() == key) {
                    source.is_target = true;
                    source.matching = target.rows.map(|(_, matching)| matching);
                }
            }
            JoinBatch::run(self.graph, &search, sources)?;
        }
        Ok(())
    }

    fn find_fragments(&mut self, run: &[Target]) -> Result<FragmentSearch, StorageError> {
        let wanted = run.iter().map(|target| &target.traces);
        let search = FragmentSearch::complete(&self.graph.query, wanted, &self.distant)?;
        let known = self.distant.len();
        self.distant.extend(search.distant_traces());
        let added_bytes = (self.distant.len() - known) * BYTES_PER_DISTANT_TRACE;
        self.memory.reserve(added_bytes, MEMORY_PURPOSE)?;
        Ok(search)
    }
}

/// Divides targets into runs whose windows leave no gap, newest first.
fn runs_with_one_window(mut targets: Vec<Target>) -> Vec<Vec<Target>> {
    targets.sort_by_key(|target| Reverse(target.traces.starts.end));
    let mut runs: Vec<(TimeRange, Vec<Target>)> = Vec::new();
    for target in targets {
        let starts = target.traces.starts;
        let window = with_margin(starts);
        match runs.last_mut() {
            Some((known, run)) if known.overlaps(window.start, window.end) => {
                *known = known.hull(window);
                run.push(target);
            }
            _ => runs.push((window, vec![target])),
        }
    }
    runs.into_iter().map(|(_, run)| run).collect()
}

/// Returns the rows of a block whose calls the query counts, or `None` if there are none.
fn select_matching(graph: &RunningGraphQuery, block: Arc<StoredBlock>) -> Result<Option<Target>, StorageError> {
    let query = &graph.query;
    query.read_block(&block, |rows| {
        let Some(matching) = local::matching_rows(graph, &block, rows)? else {
            return Ok(None);
        };
        let traces = WantedTraces::in_block(&block, rows, &matching, query.plan.range.end)?;
        let rows = Some((block.clone(), matching));
        Ok(traces.map(|traces| Target { rows, traces }))
    })
}

/// Returns the rows of a block whose parent is elsewhere, or `None` if there are none.
fn select_orphans(graph: &RunningGraphQuery, block: Arc<StoredBlock>) -> Result<Option<Target>, StorageError> {
    let query = &graph.query;
    query.read_block(&block, |rows| {
        let Some(mut orphans) = rows.rows_with_external_parent()?.map(|found| found.rows().clone()) else {
            return Ok(None);
        };
        rows.retain_visible(&mut orphans);
        let traces = WantedTraces::in_block(&block, rows, &orphans, UnixNanos::MAX)?;
        let rows = Some((block.clone(), orphans));
        Ok(traces.map(|traces| Target { rows, traces }))
    })
}
