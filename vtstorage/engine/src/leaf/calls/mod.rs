//! Counts calls between services. Each source (a block, or all heads together) is scanned as columns of ids and service
//! names. Only parent spans that are stored in a different source are looked up trace by trace.

mod spans;

use super::fanout;
use super::query::LeafQuery;
use common_model::date::Date;
use common_model::ids::{SpanId, TraceId};
use common_plan::query::CallEdge;
use parking_lot::Mutex;
use spans::{CallSpan, CallSpanTable};
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockRows, CachePolicy, StoredBlock};
use vtstorage_format::rows::{RowSet, RowSource};

type CallCounts = BTreeMap<CallEdge, u64>;

/// Number of traces per trace index lookup.
const TRACE_LOOKUP_BATCH_SIZE: usize = 1 << 10;

/// Identifies a block within a store: its day and its id.
type BlockKey = (Date, BlockId);

/// Counts the calls that match the plan, each from the service of the parent span to the service of the child span.
/// Superseded rows are ignored. Parents are looked up in all data on this node, including data outside the extent.
pub(super) fn count_calls(query: &Arc<LeafQuery>) -> Result<CallCounts, StorageError> {
    let mut heads = CallSpanTable::default();
    for head in query.heads() {
        heads.add_head(query, head)?;
    }
    heads.finish_heads();
    let mut found = CallAccumulator::default();
    found.count_source(&heads, None);
    found.reserve(query)?;
    let scan = Arc::new(CallScan {
        query: query.clone(),
        blocks: query.candidate_blocks()?,
        found: Mutex::new(found),
    });
    let shared = scan.clone();
    let threads = query.pool.threads();
    let block_count = scan.blocks.len();
    fanout::for_each(&query.pool, threads, block_count, move |index| shared.scan_block(index))?;
    let mut found = std::mem::take(&mut *scan.found.lock());
    found.resolve_in_heads(&heads);
    found.resolve_in_blocks(query)?;
    query.context.release(found.reserved_bytes);
    Ok(found.edges)
}

/// Shared state of the threads that count calls block by block.
struct CallScan {
    query: Arc<LeafQuery>,
    blocks: Vec<Arc<StoredBlock>>,
    found: Mutex<CallAccumulator>,
}

impl CallScan {
    fn scan_block(&self, index: usize) -> Result<ControlFlow<()>, StorageError> {
        let Some(block) = self.blocks.get(index) else {
            return Ok(ControlFlow::Break(()));
        };
        let spans = self.query.read_block_with(block, CachePolicy::NoFill, |rows| {
            CallSpanTable::from_block(&self.query, rows)
        })?;
        let mut found = CallAccumulator::default();
        found.count_source(&spans, Some((block.day, block.id)));
        found.reserve(&self.query)?;
        self.found.lock().merge(found);
        Ok(ControlFlow::Continue(()))
    }
}

/// A call whose parent span is not in the same source as the child span.
#[derive(Debug)]
struct UnresolvedCall {
    parent: SpanId,
    child_service: Arc<str>,
    /// The block already known not to contain the parent; `None` means the heads.
    searched_source: Option<BlockKey>,
}

#[derive(Debug, Default)]
struct CallAccumulator {
    edges: CallCounts,
    unresolved: HashMap<TraceId, Vec<UnresolvedCall>>,
    /// Bytes reserved for `unresolved`.
    reserved_bytes: usize,
}

/// Approximate size of one trace's entry in the table of unresolved calls.
const UNRESOLVED_TRACE_BYTES: usize = 96;

impl CallAccumulator {
    /// Reserves memory for the unresolved calls of one source. Many spans may refer to parents that were never stored.
    fn reserve(&mut self, query: &LeafQuery) -> Result<(), StorageError> {
        let calls: usize = self.unresolved.values().map(Vec::capacity).sum();
        self.reserved_bytes = calls * size_of::<UnresolvedCall>() + self.unresolved.len() * UNRESOLVED_TRACE_BYTES;
        Ok(query
            .context
            .reserve(self.reserved_bytes, "finding calls between services")?)
    }

    fn merge(&mut self, other: Self) {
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
        self.reserved_bytes += other.reserved_bytes;
    }

    /// Counts the calls between spans of one source, and records the others as unresolved.
    fn count_source(&mut self, spans: &CallSpanTable, source: Option<BlockKey>) {
        let mut counts: HashMap<(u32, u32), u64> = HashMap::new();
        for trace in spans.spans.chunk_by(|a, b| a.trace == b.trace) {
            let callers = ServiceLookup::new(trace);
            for span in trace.iter().filter(|span| span.is_match) {
                let Some(parent) = span.parent else { continue };
                match callers.service(parent) {
                    Some(service) => *counts.entry((service, span.service)).or_default() += 1,
                    None => {
                        // Most traces have one unresolved call, and an empty `Vec` would grow to a capacity of four.
                        let calls = self.unresolved.entry(span.trace);
                        calls.or_insert_with(|| Vec::with_capacity(1)).push(UnresolvedCall {
                            parent,
                            child_service: spans.service_name(span.service),
                            searched_source: source,
                        });
                    }
                }
            }
        }
        for ((parent, child), calls) in counts {
            let edge = CallEdge {
                parent: spans.service_name(parent),
                child: spans.service_name(child),
            };
            *self.edges.entry(edge).or_default() += calls;
        }
    }

    fn resolve_in_heads(&mut self, heads: &CallSpanTable) {
        let Self { edges, unresolved, .. } = self;
        unresolved.retain(|trace, calls| {
            let spans = heads.trace_spans(*trace);
            if !spans.is_empty() {
                let callers = ServiceLookup::new(spans);
                resolve_calls(edges, calls, None, |parent| {
                    callers.service(parent).map(|service| heads.service_name(service))
                });
            }
            !calls.is_empty()
        });
    }

    fn resolve_in_blocks(&mut self, query: &LeafQuery) -> Result<(), StorageError> {
        let mut blocks: BTreeMap<BlockKey, (Arc<StoredBlock>, Vec<TraceId>)> = BTreeMap::new();
        let unresolved: Vec<_> = self.unresolved.iter().collect();
        for chunk in unresolved.chunks(TRACE_LOOKUP_BATCH_SIZE) {
            let hashes: Vec<u64> = chunk.iter().map(|(trace, _)| trace.hash()).collect();
            let found = query.index.blocks_of_traces(&query.view, query.tenant(), &hashes)?;
            for ((trace, calls), found) in chunk.iter().zip(found) {
                for block in found {
                    let block_key = (block.day, block.id);
                    if calls.iter().any(|call| call.searched_source != Some(block_key)) {
                        let (_, traces) = blocks.entry(block_key).or_insert_with(|| (block, Vec::new()));
                        traces.push(**trace);
                    }
                }
            }
        }
        for (block_key, (block, traces)) in blocks {
            query.read_unrestricted_block(&block, |rows| self.resolve_in_block(query, rows, block_key, &traces))?;
        }
        Ok(())
    }

    fn resolve_in_block(
        &mut self,
        query: &LeafQuery,
        rows: &mut BlockRows<'_>,
        block_key: BlockKey,
        traces: &[TraceId],
    ) -> Result<(), StorageError> {
        let mut selection = RowSet::empty(rows.row_count());
        let mut ranges: Vec<(TraceId, Range<u32>)> = Vec::with_capacity(traces.len());
        for trace in traces {
            let found = rows.trace_rows(query.tenant(), *trace)?;
            found.iter().for_each(|row| selection.insert(*row));
            if let (Some(first), Some(last)) = (found.first(), found.last()) {
                ranges.push((*trace, *first..last + 1));
            }
        }
        let spans = CallSpanTable::from_rows(rows, &selection)?;
        for (trace, range) in ranges {
            let callers = ServiceLookup::new(spans.spans_in_rows(range));
            if let Some(calls) = self.unresolved.get_mut(&trace) {
                resolve_calls(&mut self.edges, calls, Some(block_key), |parent| {
                    callers.service(parent).map(|service| spans.service_name(service))
                });
            }
        }
        Ok(())
    }
}

/// Counts the calls whose parent `service` finds, and removes them from `calls`.
fn resolve_calls(
    edges: &mut CallCounts,
    calls: &mut Vec<UnresolvedCall>,
    source: Option<BlockKey>,
    service: impl Fn(SpanId) -> Option<Arc<str>>,
) {
    calls.retain(|call| {
        if call.searched_source == source {
            return true;
        }
        let Some(parent) = service(call.parent) else {
            return true;
        };
        let child = call.child_service.clone();
        *edges.entry(CallEdge { parent, child }).or_default() += 1;
        false
    });
}

/// Maps the span ids of one trace to their services. If an id is repeated, the first span wins.
enum ServiceLookup<'a> {
    Linear(&'a [CallSpan]),
    Hashed(HashMap<SpanId, u32>),
}

/// Maximum number of spans that are searched linearly.
const MAX_LINEAR_SEARCH_SPANS: usize = 24;

impl<'a> ServiceLookup<'a> {
    fn new(spans: &'a [CallSpan]) -> Self {
        if spans.len() <= MAX_LINEAR_SEARCH_SPANS {
            return Self::Linear(spans);
        }
        // Reversed because the last insertion wins.
        Self::Hashed(spans.iter().rev().map(|span| (span.id, span.service)).collect())
    }

    fn service(&self, id: SpanId) -> Option<u32> {
        match self {
            Self::Linear(spans) => spans.iter().find(|span| span.id == id).map(|span| span.service),
            Self::Hashed(services) => services.get(&id).copied(),
        }
    }
}
