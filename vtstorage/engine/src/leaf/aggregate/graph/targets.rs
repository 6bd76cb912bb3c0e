//! Finds the calls of the blocks and heads of a query, a few at a time. These are the *targets* of a batch.

use super::batch::{BatchSource, JoinBatch};
use super::{CallSink, RunningGraphQuery, local, map_in_parallel};
use crate::leaf::fragments::{FragmentSearch, WantedTraces, blocks_per_search};
use common_model::time::UnixNanos;
use std::cmp::Reverse;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::RowSet;

/// A source and the traces that are needed of it.
struct Target {
    /// The block and the rows whose calls are counted. `None` for the heads.
    rows: Option<(Arc<StoredBlock>, RowSet)>,
    traces: WantedTraces,
}

/// Adds the calls of `blocks` and of the heads.
pub(super) fn add_calls(graph: &Arc<RunningGraphQuery>, mut blocks: Vec<Arc<StoredBlock>>) -> Result<(), StorageError> {
    let query = &graph.query;
    // The heads share most traces with the newest blocks.
    blocks.sort_by_key(|block| Reverse(block.summary.max_start));
    let mut heads = WantedTraces::in_heads(query, query.plan.range).map(|traces| Target { rows: None, traces });
    for blocks in blocks_per_search(query, &blocks) {
        let shared = graph.clone();
        let selected = map_in_parallel(query, blocks.to_vec(), move |block| select_matching(&shared, block))?;
        let heads = heads.take_if(|heads| heads.traces.is_on_day_of(blocks));
        add_batch(graph, selected.into_iter().chain([heads]).flatten().collect())?;
    }
    add_batch(graph, Vec::from_iter(heads))
}

fn add_batch(graph: &Arc<RunningGraphQuery>, targets: Vec<Target>) -> Result<(), StorageError> {
    let last_start = |target: &Target| match &target.rows {
        Some((block, _)) => graph.coverage.last_related_start(block),
        None => UnixNanos::MAX,
    };
    let Some(last_start) = targets.iter().map(last_start).max() else {
        return Ok(());
    };
    let wanted = Vec::from_iter(targets.iter().map(|target| &target.traces));
    let search = match &graph.sink {
        // A rollup also depends on the spans that a later extent may include.
        CallSink::Rollup { partners, .. } => {
            let search = FragmentSearch::complete(&Arc::new(graph.query.with_all_epochs()?), &wanted, last_start)?;
            partners.lock().add(&search);
            search
        }
        CallSink::Totals(_) | CallSink::Rows(_) => FragmentSearch::complete(&graph.query, &wanted, last_start)?,
    };
    let mut sources = BatchSource::all(&graph.query, &search);
    for target in targets {
        let key = target.rows.as_ref().map(|(block, _)| (block.day, block.id));
        if let Some(source) = sources.iter_mut().find(|source| source.key() == key) {
            source.is_target = true;
            source.matching = target.rows.map(|(_, matching)| matching);
        }
    }
    JoinBatch::run(graph, &search, sources)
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
