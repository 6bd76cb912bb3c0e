//! The service graph of the stored spans. Most traces lie whole in one block, where a span knows its parent's row: their calls are
//! found block by block. Traces with spans in several blocks, or in heads, are put together first (`whole`).

mod calls;
mod kept;
mod links;
mod peers;
mod shared_ids;
mod spans;
#[cfg(test)]
mod tests;
mod values;
mod whole;

use super::CachedBlocks;
use super::accumulator::Accumulator;
use crate::engine::block::{BlockId, BlockRows, Parents, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource as _};
use crate::leaf::fanout;
use crate::leaf::query::Query;
use calls::Calls;
use common::query::Groups;
use common::query::graph::{GraphQuery, Pairing, Parent};
use common::schedule::give_way;
use hashbrown::{HashMap, HashSet};
use kept::Question;
use parking_lot::Mutex;
use spans::Spans;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use whole::Whole;

/// Names a block within a store.
type BlockKey = (u32, BlockId);

/// Traces whose calls are found between pauses.
const TRACES_PER_TURN: usize = 1 << 12;

/// The groups of the calls that match the plan, and how much memory was reserved for them.
pub(in crate::leaf) fn service_graph(query: &Arc<Query>, what: &GraphQuery) -> Result<(Groups, usize), StorageError> {
    let (whole, apart) = Whole::new(query, what)?;
    let mut first = Accumulator::of(what.empty_groups(), what.new_states());
    whole.add_to(&mut first)?;
    let blocks = query.blocks_within()?;
    let work = Arc::new(RunningGraph {
        query: query.clone(),
        what: what.clone(),
        question: Question::new(query, what)?,
        cached: CachedBlocks::new(&blocks, COLUMNS + what.by.len()),
        blocks,
        apart,
        idle: Mutex::new(vec![first]),
    });
    let (shared, parts) = (work.clone(), work.blocks.len());
    fanout::for_each(&query.pool, query.pool.threads(), parts, move |part| shared.part(part))?;
    let mut done = std::mem::take(&mut *work.idle.lock()).into_iter();
    let mut all = done
        .next()
        .unwrap_or_else(|| Accumulator::of(what.empty_groups(), what.new_states()));
    for other in done {
        all.merge(other)?;
    }
    all.account(&query.context)?;
    Ok(all.into_groups())
}

/// About how many bytes of columns are read, by the size of a small one.
const COLUMNS: usize = 8;

/// Counting calls block by block.
struct RunningGraph {
    query: Arc<Query>,
    what: GraphQuery,
    question: Question,
    blocks: Vec<Arc<StoredBlock>>,
    cached: CachedBlocks,
    /// The first rows of traces that do not lie in one block only
    apart: HashMap<BlockKey, HashSet<u32>>,
    /// What threads know that are not at work
    idle: Mutex<Vec<Accumulator>>,
}

impl RunningGraph {
    fn part(&self, part: usize) -> Result<ControlFlow<()>, StorageError> {
        let Some(block) = self.blocks.get(part) else {
            return Ok(ControlFlow::Break(()));
        };
        let apart = self.apart.get(&(block.day, block.id));
        let asked = self.question.of(&self.query, block, apart);
        let found = match asked.answer() {
            Some(groups) => self.of_groups(groups),
            None => {
                let mut found = self.of_groups(self.what.empty_groups());
                let has_weights = self.query.read_block_with(block, self.cached.caching(part), |rows| {
                    self.add(&mut found, rows, apart).map(Some)
                })?;
                self.query.context.thinned().set_if(has_weights == Some(true));
                // Kept calls would not say that they are estimates, and a thinned block is soon read.
                if has_weights == Some(false) {
                    asked.keep(found.groups());
                }
                found
            }
        };
        let idle = self.idle.lock().pop();
        let mut all = idle.unwrap_or_else(|| self.of_groups(self.what.empty_groups()));
        all.merge(found)?;
        all.account(&self.query.context)?;
        self.idle.lock().push(all);
        Ok(ControlFlow::Continue(()))
    }

    fn of_groups(&self, groups: Groups) -> Accumulator {
        Accumulator::of(groups, self.what.new_states())
    }

    /// Adds the calls of a block, and tells whether any had a weight.
    fn add(
        &self,
        all: &mut Accumulator,
        rows: &mut BlockRows<'_>,
        apart: Option<&HashSet<u32>>,
    ) -> Result<bool, StorageError> {
        let query = &self.query;
        let counting = query.filter.select(rows, query.tenant(), &[query.range()])?;
        let Some(counting) = counting.filter(|counting| !counting.is_empty()) else {
            return Ok(false);
        };
        query.count_block();
        query.count_rows(rows);
        let parents = rows.parent_places()?;
        let traces = traces_with(&parents, &counting, |first| {
            apart.is_none_or(|apart| !apart.contains(&first))
        });
        let mut want = RowSet::empty(rows.rows());
        traces.iter().for_each(|trace| want.insert_range(trace.clone()));
        let bytes = want.count() as usize * (Spans::SPAN_BYTES + self.what.by.len() * size_of::<u32>());
        query.context.reserve(bytes, "finding calls between services")?;
        let places = places_of(&parents, rows, &traces)?;
        let mut spans = Spans::new(&self.what);
        let linking = rows.links_to_others()?;
        let added = spans.add(rows, &want, &places, &linking);
        let separated = added.and_then(|()| shared_ids::separate(&mut spans.nodes, rows, &traces));
        let found = separated.and_then(|()| {
            spans.mark_counting(&want, &counting);
            find(&self.what, &spans, &traces, all)
        });
        query.context.release(bytes);
        found
    }
}

/// The rows of each trace that has a row that counts, of those whose first row is wanted.
fn traces_with(parents: &Parents, counting: &RowSet, is_wanted: impl Fn(u32) -> bool) -> Vec<Range<u32>> {
    let (mut traces, mut start) = (Vec::new(), 0);
    let mut counting = counting.iter();
    let mut next = counting.next();
    for end in parents.traces.iter() {
        let end = end as u32;
        if next.is_some_and(|row| row < end) {
            if is_wanted(start) {
                traces.push(start..end);
            }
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

/// Adds the calls of traces whose spans lie side by side, and tells whether any had a weight.
fn find(what: &GraphQuery, spans: &Spans, traces: &[Range<u32>], all: &mut Accumulator) -> Result<bool, StorageError> {
    let (mut pairing, mut calls) = (Pairing::default(), Calls::new(what, spans));
    let mut first = 0;
    for (number, trace) in traces.iter().enumerate() {
        if number % TRACES_PER_TURN == 0 {
            give_way()?;
        }
        let nodes = spans.nodes.get(first..first + trace.len()).unwrap_or_default();
        pairing.each_call(nodes, |call| calls.add(&call, |place| first + place as usize));
        first += trace.len();
    }
    Ok(calls.add_to(all))
}
