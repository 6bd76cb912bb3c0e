//! The calls of traces that are complete within one block. A row knows the row of its parent there, so no span ids are read.

use super::calls::Calls;
use super::spans::Spans;
use super::{PURPOSE, RunningGraph, SourceCalls, TRACES_PER_TURN, shared_ids};
use crate::engine::block::{BlockRows, Parents};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource as _};
use crate::leaf::query::Query;
use common::query::graph::{Pairing, Parent};
use common::schedule::give_way;
use std::ops::Range;

/// The rows of a block that match the filter and the time range; `None` if there are none.
pub(super) fn counting_rows(query: &Query, rows: &mut BlockRows<'_>) -> Result<Option<RowSet>, StorageError> {
    let counting = query.filter.select(rows, query.tenant(), &[query.range()])?;
    let counting = counting.filter(|counting| !counting.is_empty());
    if counting.is_some() {
        query.count_block();
        query.count_rows(rows);
    }
    Ok(counting)
}

/// Adds the calls that the `counting` rows stand for. Their traces have no spans in other sources.
pub(super) fn add_calls(
    graph: &RunningGraph,
    rows: &mut BlockRows<'_>,
    counting: &RowSet,
    found: &mut SourceCalls,
) -> Result<(), StorageError> {
    let parents = rows.parent_places()?;
    let traces = traces_with(&parents, counting);
    let mut want = RowSet::empty(rows.rows());
    traces.iter().for_each(|trace| want.insert_range(trace.clone()));
    let memory = graph.query.context.scoped();
    memory.reserve(want.count() as usize * Spans::bytes_per_span(&graph.what), PURPOSE)?;

    let places = places_of(&parents, rows, &traces)?;
    let mut spans = Spans::new(&graph.what);
    let linking = rows.links_to_others()?;
    spans.add(rows, &want, &places, &linking)?;
    shared_ids::separate(&mut spans.nodes, rows, &traces)?;
    spans.mark_counting(0, &want, counting);

    let mut pairing = Pairing::default();
    let mut calls = Calls::new(&graph.what, &spans.values);
    let mut first = 0;
    for (number, trace) in traces.iter().enumerate() {
        if number % TRACES_PER_TURN == 0 {
            give_way()?;
        }
        let nodes = spans.nodes.get(first..first + trace.len()).unwrap_or_default();
        pairing.each_call(nodes, |call| {
            calls.add(&call, |place| Some((&spans, first + place as usize)));
        });
        first += trace.len();
    }
    found.has_weights |= calls.add_to(&mut found.groups);
    Ok(())
}

/// The rows of each trace that has a row that counts.
fn traces_with(parents: &Parents, counting: &RowSet) -> Vec<Range<u32>> {
    let mut traces = Vec::new();
    let mut start = 0;
    let mut counting = counting.iter();
    let mut next = counting.next();
    for end in parents.traces.iter() {
        let end = end as u32;
        if next.is_some_and(|row| row < end) {
            traces.push(start..end);
            while next.is_some_and(|row| row < end) {
                next = counting.next();
            }
        }
        if next.is_none() {
            break;
        }
        start = end;
    }
    traces
}

/// Where the parents are of all spans of some traces.
fn places_of(parents: &Parents, rows: &mut BlockRows<'_>, traces: &[Range<u32>]) -> Result<Vec<Parent>, StorageError> {
    let outer = rows.with_outer_parents()?;
    let place = |row: u32| match parents.places.get(row as usize) {
        Some(place @ 1..) => Parent::At(place as u32 - 1),
        _ if outer.as_ref().is_some_and(|outer| outer.rows().contains(row)) => Parent::Missing,
        _ => Parent::None,
    };
    Ok(traces.iter().cloned().flatten().map(place).collect())
}
