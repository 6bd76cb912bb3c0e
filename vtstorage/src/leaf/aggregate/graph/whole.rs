//! Traces that lie in heads or in several blocks, put together from all of these.

use super::calls::Calls;
use super::spans::{Spans, each_int, plain};
use super::{BlockKey, TRACES_PER_TURN};
use crate::engine::block::{BlockRows, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, RowSet, RowSource, Values};
use crate::leaf::aggregate::accumulator::Accumulator;
use crate::leaf::aggregate::members::Members;
use crate::leaf::fanout;
use crate::leaf::query::Query;
use common::ids::{SpanId, TraceId};
use common::query::graph::{GraphQuery, Node, Pairing, Parent, SharedIds, separate_sides};
use common::query::{Column, SpanField};
use common::schedule::give_way;
use common::time::UnixNanos;
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

/// Spans that start so long before or after the time range may belong to calls in it.
const NEAR: Duration = Duration::from_secs(600);

/// Traces that are looked up in the index at a time.
const LOOKED_UP: usize = 1 << 10;

/// About what a trace takes that may go on elsewhere: in a set, with its hash in a list, and among those of its blocks.
const OPEN_TRACE_BYTES: usize = 64;

/// What tells a span apart, and its parent.
#[derive(Clone, Copy, Default)]
struct Identity {
    trace: TraceId,
    start: u64,
    span: SpanId,
    kind: i32,
    /// Stands for its name
    name: u32,
    parent: SpanId,
}

impl Identity {
    fn key(&self) -> (TraceId, u64, SpanId, i32, u32) {
        (self.trace, self.start, self.span, self.kind, self.name)
    }
}

/// Spans of whole traces in any order.
pub(super) struct Whole<'q> {
    query: &'q Query,
    what: &'q GraphQuery,
    spans: Spans,
    ids: Vec<Identity>,
    reserved: usize,
}

/// In which blocks traces are that lie in several sources.
type Apart = BTreeMap<BlockKey, (Arc<StoredBlock>, Vec<TraceId>)>;

impl<'q> Whole<'q> {
    /// The spans in heads and those of traces that lie in several blocks; with the first rows of the latter in their blocks.
    pub(super) fn new(
        query: &'q Arc<Query>,
        what: &'q GraphQuery,
    ) -> Result<(Self, HashMap<BlockKey, HashSet<u32>>), StorageError> {
        let mut whole = Self {
            query,
            what,
            spans: Spans::new(what),
            ids: Vec::new(),
            reserved: 0,
        };
        for head in query.heads() {
            let mut rows = query.head_rows(head)?;
            let want = match rows.within() {
                Some(within) => within.clone(),
                None => RowSet::of_range(rows.rows(), rows.tenant_rows(query.tenant())),
            };
            query.count_rows(&rows);
            let linking = rows.links_to_others();
            whole.add(&mut rows, &want, &linking)?;
        }
        let in_heads: HashSet<TraceId> = whole.ids.iter().map(|id| id.trace).collect();
        let mut open = whole.with_missing_parents();
        let outer = with_outer_parents(query)?;
        let reserved = outer.len() * OPEN_TRACE_BYTES;
        open.extend(outer);
        let mut first_rows: HashMap<BlockKey, HashSet<u32>> = HashMap::new();
        for (place, (block, traces)) in apart(query, open, &in_heads)? {
            let first = query.read_whole_block(&block, |rows| whole.add_traces(rows, &traces))?;
            first_rows.insert(place, first);
        }
        query.context.release(reserved);
        Ok((whole, first_rows))
    }

    /// Adds traces of a block, and gives their first rows.
    fn add_traces(&mut self, rows: &mut BlockRows<'_>, traces: &[TraceId]) -> Result<HashSet<u32>, StorageError> {
        let (mut want, mut first) = (RowSet::empty(rows.rows()), HashSet::new());
        for trace in traces {
            let found = rows.trace_rows(self.query.tenant(), *trace)?;
            first.extend(found.first());
            found.iter().for_each(|row| want.insert(*row));
        }
        rows.keep_within(&mut want);
        let linking = rows.links_to_others()?;
        self.add(rows, &want, &linking)?;
        Ok(first)
    }

    fn add(&mut self, source: &mut dyn RowSource, want: &RowSet, linking: &[u32]) -> Result<(), StorageError> {
        if want.is_empty() {
            return Ok(());
        }
        give_way()?;
        let bytes = want.count() as usize * (Spans::SPAN_BYTES + size_of::<Identity>() + self.what.by.len() * 4);
        self.reserved += bytes;
        self.query.context.reserve(bytes, "finding calls between services")?;
        let members = Members::new(want);
        let ids = self.identities(source, &members)?;
        let parent = |id: &Identity| match id.parent.is_zero() {
            true => Parent::None,
            false => Parent::Missing,
        };
        let parents: Vec<Parent> = ids.iter().map(parent).collect();
        let first = self.spans.nodes.len();
        self.spans.add(source, want, &parents, linking)?;
        let counting = self.query.filter.narrow(source, self.query.tenant(), want.clone())?;
        let range = self.query.plan.range;
        let facts = self.spans.facts.iter_mut().skip(first);
        for ((row, id), fact) in want.iter().zip(&ids).zip(facts) {
            fact.counts = counting.contains(row) && range.contains(UnixNanos(id.start));
        }
        self.ids.extend(ids);
        Ok(())
    }

    fn identities(&mut self, source: &mut dyn RowSource, members: &Members<'_>) -> Result<Vec<Identity>, StorageError> {
        let mut ids = vec![Identity::default(); members.len];
        let mut set = |place: usize, set: &dyn Fn(&mut Identity)| ids.get_mut(place).into_iter().for_each(set);
        for field in [SpanField::TraceId, SpanField::SpanId, SpanField::ParentSpanId] {
            let Some(Loaded { rows, values }) = source.load(&Column::Field(field), members.rows)? else {
                continue;
            };
            match values {
                Values::TraceIds(found) => {
                    members.each(&rows, &found, |place, id| set(place, &|of| of.trace = *id));
                }
                Values::SpanIds(found) if field == SpanField::SpanId => {
                    members.each(&rows, &found, |place, id| set(place, &|of| of.span = *id));
                }
                Values::SpanIds(found) => {
                    members.each(&rows, &found, |place, id| set(place, &|of| of.parent = *id));
                }
                _ => {}
            }
        }
        let starts = source.load(&Column::Field(SpanField::Start), members.rows)?;
        each_int(starts.as_ref(), members, |place, start| {
            set(place, &|of| of.start = start.cast_unsigned());
        });
        let kinds = source.load(&Column::Field(SpanField::Kind), members.rows)?;
        each_int(kinds.as_ref(), members, |place, kind| {
            set(place, &|of| of.kind = kind as i32)
        });
        let names = self
            .spans
            .codes(source, members, &plain(Column::Field(SpanField::Name)))?;
        for (place, name) in names.into_iter().flatten().enumerate() {
            set(place, &|of| of.name = name);
        }
        Ok(ids)
    }

    /// The traces of spans whose parent is not here.
    fn with_missing_parents(&self) -> HashSet<TraceId> {
        let known: HashSet<(TraceId, SpanId)> = self.ids.iter().map(|id| (id.trace, id.span)).collect();
        let open = self.ids.iter().filter(|id| !id.parent.is_zero());
        open.filter(|id| !known.contains(&(id.trace, id.parent)))
            .map(|id| id.trace)
            .collect()
    }

    /// Adds the calls of all traces.
    pub(super) fn add_to(mut self, all: &mut Accumulator) -> Result<(), StorageError> {
        let order = self.in_order();
        let (mut pairing, mut calls) = (Pairing::default(), Calls::new(self.what, &self.spans));
        let id = |span: &usize| self.ids.get(*span).copied().unwrap_or_default();
        let (mut nodes, mut places, mut shared) = (Vec::new(), HashMap::new(), SharedIds::default());
        for (number, trace) in order.chunk_by(|a, b| id(a).trace == id(b).trace).enumerate() {
            if number % TRACES_PER_TURN == 0 {
                give_way()?;
            }
            places.clear();
            // The last insertion stays, and that is the first span.
            places.extend((0..trace.len() as u32).rev().filter_map(|place| {
                let span = trace.get(place as usize)?;
                Some((id(span).span, place))
            }));
            nodes.clear();
            nodes.extend(trace.iter().map(|span| {
                let node: Node = self.spans.nodes.get(*span).copied().unwrap_or_default();
                let parent = places.get(&id(span).parent).filter(|_| node.parent != Parent::None);
                Node {
                    parent: parent.map_or(node.parent, |place| Parent::At(*place)),
                    ..node
                }
            }));
            if shared.may_be_in(&nodes) {
                let ids: Vec<SpanId> = trace.iter().map(|span| id(span).span).collect();
                separate_sides(&mut nodes, &ids);
            }
            pairing.each_call(&nodes, |call| {
                calls.add(&call, |place| trace.get(place as usize).copied().unwrap_or(usize::MAX));
            });
        }
        let has_weights = calls.add_to(all);
        self.query.context.thinned().set_if(has_weights);
        self.query.context.release(self.reserved);
        Ok(())
    }

    /// The numbers of the spans by trace and start. Of repeated ones the first is there, and counts if any of them does.
    fn in_order(&mut self) -> Vec<usize> {
        let ids = &self.ids;
        let key = |span: usize| ids.get(span).map(Identity::key);
        let mut order: Vec<usize> = (0..ids.len()).collect();
        order.sort_by_key(|span| key(*span));
        let facts = &mut self.spans.facts;
        order.dedup_by(|repeat, span| {
            let is_same = key(*repeat) == key(*span);
            if is_same
                && facts.get(*repeat).is_some_and(|fact| fact.counts)
                && let Some(first) = facts.get_mut(*span)
            {
                first.counts = true;
            }
            is_same
        });
        order
    }
}

/// The traces of spans in blocks whose parent is not in the same block, each with [`OPEN_TRACE_BYTES`] reserved: these are all traces
/// where whoever calls the first service records nothing.
fn with_outer_parents(query: &Arc<Query>) -> Result<HashSet<TraceId>, StorageError> {
    let blocks = query.blocks_near(NEAR);
    let (shared, parts) = (query.clone(), blocks.len());
    let found: Arc<Mutex<HashSet<TraceId>>> = Arc::default();
    let all = found.clone();
    fanout::for_each(&query.pool, query.pool.threads(), parts, move |part| {
        let Some(block) = blocks.get(part) else {
            return Ok(ControlFlow::Break(()));
        };
        let mut traces = shared.read_block(block, |rows| outer_parents_of(&shared, rows))?;
        if let Some(current) = shared.view.current_rows_of_block(block) {
            // The spans of superseded rows lie elsewhere, too.
            traces.extend(shared.read_block(block, |rows| traces_of(&shared, rows, current.others()))?);
        }
        let mut all = all.lock();
        let known = all.len();
        all.extend(traces);
        let more = (all.len() - known) * OPEN_TRACE_BYTES;
        shared.context.reserve(more, "finding calls between services")?;
        Ok(ControlFlow::Continue(()))
    })?;
    let found = std::mem::take(&mut *found.lock());
    Ok(found)
}

fn outer_parents_of(query: &Query, rows: &mut BlockRows<'_>) -> Result<Vec<TraceId>, StorageError> {
    let Some(outer) = rows.with_outer_parents()? else {
        return Ok(Vec::new());
    };
    let mut want = outer.rows().clone();
    rows.keep_within(&mut want);
    traces_of(query, rows, want)
}

/// The traces of those of some rows that are the tenant's.
fn traces_of(query: &Query, rows: &mut BlockRows<'_>, mut want: RowSet) -> Result<Vec<TraceId>, StorageError> {
    want.intersect(&RowSet::of_range(rows.rows(), rows.tenant_rows(query.tenant())));
    let members = Members::new(&want);
    let mut traces = Vec::new();
    if let Some(Loaded {
        rows,
        values: Values::TraceIds(ids),
    }) = rows.load(&Column::Field(SpanField::TraceId), &want)?
    {
        members.each(&rows, &ids, |_, id| traces.push(*id));
    }
    traces.dedup();
    Ok(traces)
}

/// Which of the traces have spans in several sources, by block.
fn apart(query: &Query, open: HashSet<TraceId>, in_heads: &HashSet<TraceId>) -> Result<Apart, StorageError> {
    let mut apart = Apart::new();
    let open: Vec<(u64, TraceId)> = open.into_iter().map(|trace| (trace.hash(), trace)).collect();
    for some in open.chunks(LOOKED_UP) {
        give_way()?;
        let hashes: Vec<u64> = some.iter().map(|(hash, _)| *hash).collect();
        let found = query.index.blocks_of_traces(&query.view, query.tenant(), &hashes)?;
        for ((hash, trace), mut blocks) in some.iter().zip(found) {
            blocks.retain(|block| query.is_in_extent(block.epoch(), *hash));
            if blocks.len() + usize::from(in_heads.contains(trace)) < 2 {
                continue;
            }
            for block in blocks {
                let place = (block.day, block.id);
                let (_, traces) = apart.entry(place).or_insert_with(|| (block, Vec::new()));
                traces.push(*trace);
            }
        }
    }
    Ok(apart)
}
