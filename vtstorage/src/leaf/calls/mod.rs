//! The service graph: which service called which how often. Each source is looked at as columns of ids and services;
//! only parents that lie in another source of their trace are looked up trace by trace.

mod spans;

use super::fanout;
use super::query::Query;
use crate::engine::block::{BlockId, BlockRows, Caching, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource};
use common::ids::{SpanId, TraceId};
use common::query::CallEdge;
use parking_lot::Mutex;
use spans::{CallSpan, Spans};
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

type Edges = BTreeMap<CallEdge, u64>;

/// Traces that are looked up in the index at a time.
const LOOKED_UP: usize = 1 << 10;

/// Names a block within a store.
type BlockKey = (u32, BlockId);

/// The calls that match the plan, counted from the service of the parent to that of the span. Superseded rows do not
/// count. Callers are looked for in all that is stored here, in the
/// extent or not.
pub(super) fn calls(query: &Arc<Query>) -> Result<Edges, StorageError> {
    let mut heads = Spans::default();
    for head in query.heads() {
        heads.add_head(query, head)?;
    }
    heads.finish_heads();
    let mut found = FoundCalls::default();
    found.count(&heads, None);
    found.reserve(query)?;
    let counting = Arc::new(Counting {
        query: query.clone(),
        blocks: query.blocks_within()?,
        found: Mutex::new(found),
    });
    let shared = counting.clone();
    let (threads, parts) = (query.pool.threads(), counting.blocks.len());
    fanout::for_each(&query.pool, threads, parts, move |part| shared.block(part))?;
    let mut found = std::mem::take(&mut *counting.found.lock());
    found.resolve_in_heads(&heads);
    found.resolve_in_blocks(query)?;
    query.context.release(found.reserved);
    Ok(found.edges)
}

/// Counting calls block by block.
struct Counting {
    query: Arc<Query>,
    blocks: Vec<Arc<StoredBlock>>,
    found: Mutex<FoundCalls>,
}

impl Counting {
    fn block(&self, part: usize) -> Result<ControlFlow<()>, StorageError> {
        let Some(block) = self.blocks.get(part) else {
            return Ok(ControlFlow::Break(()));
        };
        let spans = self
            .query
            .read_block_with(block, Caching::Skip, |rows| Spans::of_block(&self.query, rows))?;
        let mut found = FoundCalls::default();
        found.count(&spans, Some((block.day, block.id)));
        found.reserve(&self.query)?;
        self.found.lock().add(found);
        Ok(ControlFlow::Continue(()))
    }
}

/// A call whose caller is not in the source of the called span.
#[derive(Debug)]
struct Unresolved {
    parent: SpanId,
    child: Arc<str>,
    /// The block in which the caller is not; `None` stands for the heads
    not_in: Option<BlockKey>,
}

#[derive(Debug, Default)]
struct FoundCalls {
    edges: Edges,
    unresolved: HashMap<TraceId, Vec<Unresolved>>,
    /// Memory for those that are unresolved
    reserved: usize,
}

/// About what a trace takes in the table of unresolved calls.
const TRACE_BYTES: usize = 96;

impl FoundCalls {
    /// Reserves the memory of what was found in one source: many spans may have callers that nobody has stored.
    fn reserve(&mut self, query: &Query) -> Result<(), StorageError> {
        let calls: usize = self.unresolved.values().map(Vec::capacity).sum();
        self.reserved = calls * size_of::<Unresolved>() + self.unresolved.len() * TRACE_BYTES;
        Ok(query.context.reserve(self.reserved, "finding calls between services")?)
    }

    fn add(&mut self, other: Self) {
        for (edge, calls) in other.edges {
            *self.edges.entry(edge).or_default() += calls;
        }
        for (trace, mut calls) in other.unresolved {
            match self.unresolved.entry(trace) {
                Entry::Vacant(entry) => {
                    entry.insert(calls);
                }
                Entry::Occupied(mut entry) => entry.get_mut().append(&mut calls),
            }
        }
        self.reserved += other.reserved;
    }

    /// Counts the calls between spans of one source.
    fn count(&mut self, spans: &Spans, source: Option<BlockKey>) {
        let mut counts: HashMap<(u32, u32), u64> = HashMap::new();
        for trace in spans.spans.chunk_by(|a, b| a.trace == b.trace) {
            let callers = Callers::new(trace);
            for span in trace.iter().filter(|span| span.counts) {
                let Some(parent) = span.parent else { continue };
                match callers.service(parent) {
                    Some(service) => *counts.entry((service, span.service)).or_default() += 1,
                    None => {
                        // Most traces have one, for which an empty list would make room for four.
                        let calls = self.unresolved.entry(span.trace);
                        calls.or_insert_with(|| Vec::with_capacity(1)).push(Unresolved {
                            parent,
                            child: spans.name(span.service),
                            not_in: source,
                        });
                    }
                }
            }
        }
        for ((parent, child), calls) in counts {
            let edge = CallEdge {
                parent: spans.name(parent),
                child: spans.name(child),
            };
            *self.edges.entry(edge).or_default() += calls;
        }
    }

    fn resolve_in_heads(&mut self, heads: &Spans) {
        let Self { edges, unresolved, .. } = self;
        unresolved.retain(|trace, calls| {
            let spans = heads.of_trace(*trace);
            if !spans.is_empty() {
                let callers = Callers::new(spans);
                resolve(edges, calls, None, |parent| {
                    callers.service(parent).map(|service| heads.name(service))
                });
            }
            !calls.is_empty()
        });
    }

    fn resolve_in_blocks(&mut self, query: &Query) -> Result<(), StorageError> {
        let mut blocks: BTreeMap<BlockKey, (Arc<StoredBlock>, Vec<TraceId>)> = BTreeMap::new();
        let unresolved: Vec<_> = self.unresolved.iter().collect();
        for some in unresolved.chunks(LOOKED_UP) {
            let hashes: Vec<u64> = some.iter().map(|(trace, _)| trace.hash()).collect();
            let found = query.index.blocks_of_traces(&query.view, query.tenant(), &hashes)?;
            for ((trace, calls), found) in some.iter().zip(found) {
                for block in found {
                    let place = (block.day, block.id);
                    if calls.iter().any(|call| call.not_in != Some(place)) {
                        let (_, traces) = blocks.entry(place).or_insert_with(|| (block, Vec::new()));
                        traces.push(**trace);
                    }
                }
            }
        }
        for (place, (block, traces)) in blocks {
            query.read_whole_block(&block, |rows| self.resolve_in_block(query, rows, place, &traces))?;
        }
        Ok(())
    }

    fn resolve_in_block(
        &mut self,
        query: &Query,
        rows: &mut BlockRows<'_>,
        place: BlockKey,
        traces: &[TraceId],
    ) -> Result<(), StorageError> {
        let mut want = RowSet::empty(rows.rows());
        let mut ranges: Vec<(TraceId, Range<u32>)> = Vec::with_capacity(traces.len());
        for trace in traces {
            let found = rows.trace_rows(query.tenant(), *trace)?;
            found.iter().for_each(|row| want.insert(*row));
            if let (Some(first), Some(last)) = (found.first(), found.last()) {
                ranges.push((*trace, *first..last + 1));
            }
        }
        let spans = Spans::of_rows(rows, &want)?;
        for (trace, range) in ranges {
            let callers = Callers::new(spans.of_rows_within(range));
            if let Some(calls) = self.unresolved.get_mut(&trace) {
                resolve(&mut self.edges, calls, Some(place), |parent| {
                    callers.service(parent).map(|service| spans.name(service))
                });
            }
        }
        Ok(())
    }
}

/// Counts the calls whose caller is now known, and takes them from the list.
fn resolve(
    edges: &mut Edges,
    calls: &mut Vec<Unresolved>,
    source: Option<BlockKey>,
    service: impl Fn(SpanId) -> Option<Arc<str>>,
) {
    calls.retain(|call| {
        if call.not_in == source {
            return true;
        }
        let Some(parent) = service(call.parent) else {
            return true;
        };
        let child = call.child.clone();
        *edges.entry(CallEdge { parent, child }).or_default() += 1;
        false
    });
}

/// The services of a trace's spans by span id; where an id repeats, the first span's.
enum Callers<'a> {
    Few(&'a [CallSpan]),
    Many(HashMap<SpanId, u32>),
}

/// Up to so many spans are searched one by one.
const FEW: usize = 24;

impl<'a> Callers<'a> {
    fn new(spans: &'a [CallSpan]) -> Self {
        if spans.len() <= FEW {
            return Self::Few(spans);
        }
        // The last insertion stays, and that is the first span.
        Self::Many(spans.iter().rev().map(|span| (span.id, span.service)).collect())
    }

    fn service(&self, id: SpanId) -> Option<u32> {
        match self {
            Self::Few(spans) => spans.iter().find(|span| span.id == id).map(|span| span.service),
            Self::Many(services) => services.get(&id).copied(),
        }
    }
}
