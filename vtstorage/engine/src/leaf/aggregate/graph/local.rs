//! Finds the calls of traces that are complete within one block. There each row stores the row of its parent, so no
//! span ids are read.

use super::calls::CallCollector;
use super::spans::GraphSpanList;
use super::{MEMORY_PURPOSE, RunningGraphQuery, SourceCalls, TRACES_PER_YIELD, shared_ids};
use common_model::span::parents::ParentRef;
use common_plan::contract::QueryError;
use common_plan::query::graph::CallMatcher;
use common_plan::schedule::{maybe_yield, wait_for_room};
use std::ops::Range;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::block::{BlockParentIndex, BlockRows};
use vtstorage_format::rows::{RowSet, RowSource as _};

/// Returns the rows of a block that match the filter and the time range, are not hidden and that no rollup has counted,
/// or `None` if there are none.
pub(super) fn matching_rows(
    graph: &RunningGraphQuery,
    block: &StoredBlock,
    rows: &mut BlockRows<'_>,
) -> Result<Option<RowSet>, StorageError> {
    let query = &graph.query;
    let mut matching = query.matching_rows(rows)?;
    if let Some(matching) = &mut matching {
        if let Some(hidden) = graph.hidden.rows_of(block) {
            matching.subtract(hidden);
        }
        graph.coverage.remove_counted(block, rows, matching)?;
    }
    Ok(matching.filter(|matching| !matching.is_empty()))
}

/// Adds the calls that the `matching` rows represent. Their traces must have no spans in other sources.
pub(super) fn add_calls(
    graph: &RunningGraphQuery,
    block: &StoredBlock,
    rows: &mut BlockRows<'_>,
    matching: &RowSet,
    source_calls: &mut SourceCalls,
) -> Result<(), StorageError> {
    let parents = rows.parent_index()?;
    let traces = traces_with(&parents, matching);
    let mut rows_to_load = RowSet::empty(rows.row_count());
    traces.iter().for_each(|trace| rows_to_load.insert_range(trace.clone()));
    let memory = graph.query.context.scoped();
    let bytes = rows_to_load.count() as usize * GraphSpanList::bytes_per_span(&graph.graph_query);
    wait_for_room(bytes)?;
    match memory.reserve(bytes, MEMORY_PURPOSE) {
        // A huge trace that arrives in one message can make a block far larger than usual.
        Err(QueryError::OverBudget { .. }) if graph.is_for_rollup() => {
            graph.incomplete_blocks.lock().insert(block.location);
            return Ok(());
        }
        reserved => reserved?,
    }

    let parent_refs = resolve_parents(&parents, rows, &traces)?;
    let mut spans = GraphSpanList::new(graph);
    let link_rows = rows.non_parent_link_rows()?;
    spans.add(&graph.query, rows, &rows_to_load, &parent_refs, &link_rows)?;
    shared_ids::separate_in_block(&mut spans.nodes, rows, &traces)?;
    spans.mark_matching(0, &rows_to_load, matching);

    let mut matcher = CallMatcher::default();
    let mut calls = CallCollector::new(graph, &spans.values);
    let mut first = 0;
    for (index, trace) in traces.iter().enumerate() {
        if index % TRACES_PER_YIELD == 0 {
            maybe_yield()?;
        }
        let nodes = spans.nodes.get(first..first + trace.len()).unwrap_or_default();
        matcher.for_each_call(nodes, |call| {
            calls.add(&call, |position| Some((&spans, first + position as usize)));
        });
        first += trace.len();
    }
    calls.add_to(source_calls)
}

/// Returns the row range of each trace that has a matching row.
fn traces_with(parents: &BlockParentIndex, matching: &RowSet) -> Vec<Range<u32>> {
    let mut traces = Vec::new();
    let mut start = 0;
    let mut matching = matching.iter();
    let mut next = matching.next();
    for end in parents.trace_ends.iter() {
        let end = end as u32;
        if next.is_some_and(|row| row < end) {
            traces.push(start..end);
            while next.is_some_and(|row| row < end) {
                next = matching.next();
            }
        }
        if next.is_none() {
            break;
        }
        start = end;
    }
    traces
}

/// Returns the parent reference of every span of `traces`.
fn resolve_parents(
    parents: &BlockParentIndex,
    rows: &mut BlockRows<'_>,
    traces: &[Range<u32>],
) -> Result<Vec<ParentRef>, StorageError> {
    let outer = rows.rows_with_external_parent()?;
    let parent_ref = |row: u32| match parents.parent_offsets.get(row as usize) {
        Some(offset @ 1..) => ParentRef::At(offset as u32 - 1),
        _ if outer.as_ref().is_some_and(|outer| outer.rows().contains(row)) => ParentRef::Missing,
        _ => ParentRef::None,
    };
    Ok(traces.iter().cloned().flatten().map(parent_ref).collect())
}
