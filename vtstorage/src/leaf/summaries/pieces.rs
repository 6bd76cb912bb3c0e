//! Whole traces in pieces that fit into memory, over the threads of the pool.

use super::PreparedProgram;
use super::load::{Runs, load};
use super::places::{Hashed, Places};
use crate::engine::block::{BlockId, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSource as _;
use crate::engine::store::HeadBatch;
use crate::leaf::fanout;
use crate::leaf::query::Query;
use common::ids::TraceId;
use common::query::traces::{SpanTable, TraceProgram, TraceSpans};
use common::schedule::give_way;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

/// Traces that are looked up together.
const TRACES_PER_PIECE: usize = 1_024;

/// Pieces with more spans are cut, down to single traces.
const SPANS_PER_PIECE: usize = 1 << 18;

/// What `look` makes of each of the traces, which do not repeat, in any order.
pub(super) fn each_trace<T: Send + 'static>(
    query: &Arc<Query>,
    prepared: &Arc<PreparedProgram>,
    traces: &[TraceId],
    look: impl Fn(&TraceProgram, TraceId, &TraceSpans<'_>) -> Result<Option<T>, StorageError> + Send + Sync + 'static,
) -> Result<Vec<T>, StorageError> {
    // Rows of blocks are in this order, too.
    let mut traces: Vec<(u64, TraceId)> = traces.iter().map(|id| (id.hash(), *id)).collect();
    traces.sort_unstable();
    let heads = query.heads().cloned().collect();
    let in_heads = in_heads(query, &traces)?;
    let is_in_heads = |trace| in_heads.contains_key(&trace);
    let places = Places::find(query, &mut traces, prepared.kinship.as_ref(), is_in_heads)?;
    let pieces = Pieces {
        query: query.clone(),
        prepared: prepared.clone(),
        in_heads,
        heads,
        traces,
        places,
        look,
        found: Mutex::default(),
    };
    let pieces = Arc::new(pieces);
    let (shared, count) = (pieces.clone(), pieces.traces.len().div_ceil(TRACES_PER_PIECE));
    fanout::for_each(&query.pool, query.pool.threads(), count, move |piece| {
        let first = piece * TRACES_PER_PIECE;
        shared.piece(first..shared.traces.len().min(first + TRACES_PER_PIECE))?;
        Ok(ControlFlow::Continue(()))
    })?;
    let found = std::mem::take(&mut *pieces.found.lock());
    Ok(found)
}

/// Which rows of which head a trace has.
type InHeads = HashMap<TraceId, Vec<(usize, u32)>>;

/// Traces under way.
struct Pieces<T, L> {
    query: Arc<Query>,
    prepared: Arc<PreparedProgram>,
    heads: Vec<HeadBatch>,
    in_heads: InHeads,
    traces: Hashed,
    /// Where they lie, if that is known of all
    places: Option<Places>,
    look: L,
    found: Mutex<Vec<T>>,
}

/// The rows of some traces in blocks and heads.
#[derive(Default)]
struct Located {
    blocks: Vec<(Arc<StoredBlock>, Runs)>,
    heads: BTreeMap<usize, Runs>,
}

impl Located {
    fn spans(&self) -> usize {
        let blocks = self.blocks.iter().map(|(_, runs)| runs);
        let runs = blocks.chain(self.heads.values()).flatten();
        runs.map(|(rows, _)| rows.len()).sum()
    }
}

impl<T, L: Fn(&TraceProgram, TraceId, &TraceSpans<'_>) -> Result<Option<T>, StorageError>> Pieces<T, L> {
    fn piece(&self, traces: Range<usize>) -> Result<(), StorageError> {
        let (first, count) = (traces.start, traces.len());
        let located = self.locate(traces.clone())?;
        let spans = located.spans();
        if spans > SPANS_PER_PIECE && count > 1 {
            let middle = first + count / 2;
            self.piece(first..middle)?;
            return self.piece(middle..traces.end);
        }
        let context = &self.query.context;
        // Of each span, its place in the order as well.
        let mut reserved = spans * (SpanTable::SPAN_BYTES + size_of::<u32>());
        context.reserve(reserved, "judging whole traces")?;
        let mut table = SpanTable::new(self.prepared.program.columns().len());
        let read = self.read(located, &mut table);
        let cells = table.cell_bytes();
        reserved += cells;
        let looked = read.and_then(|()| {
            context.reserve(cells, "judging whole traces")?;
            self.look(first, &table)
        });
        context.release(reserved);
        looked
    }

    fn look(&self, first: usize, table: &SpanTable) -> Result<(), StorageError> {
        let mut found = Vec::new();
        table.each_trace(|trace, spans| {
            give_way()?;
            if let Some((_, id)) = self.traces.get(first + trace as usize) {
                found.extend((self.look)(&self.prepared.program, *id, &spans)?);
            }
            Ok::<_, StorageError>(())
        })?;
        self.found.lock().extend(found);
        Ok(())
    }

    /// Finds the rows of some traces, which are numbered from 0.
    fn locate(&self, numbers: Range<usize>) -> Result<Located, StorageError> {
        let traces = self.traces.get(numbers.clone()).unwrap_or_default();
        let mut located = Located {
            blocks: match &self.places {
                Some(places) => known(places, numbers),
                None => self.look_up(traces)?,
            },
            heads: BTreeMap::new(),
        };
        for (number, (_, id)) in (0..).zip(traces) {
            for (head, row) in self.in_heads.get(id).into_iter().flatten() {
                located.heads.entry(*head).or_default().push((*row..row + 1, number));
            }
        }
        let runs = located.blocks.iter_mut().map(|(_, runs)| runs);
        runs.chain(located.heads.values_mut())
            .for_each(|runs| runs.sort_unstable_by_key(|(rows, _)| rows.start));
        Ok(located)
    }

    /// The rows in blocks of traces whose places are not known.
    fn look_up(&self, traces: &[(u64, TraceId)]) -> Result<Vec<(Arc<StoredBlock>, Runs)>, StorageError> {
        let query = &self.query;
        let hashes: Vec<u64> = traces.iter().map(|(hash, _)| *hash).collect();
        let found = query.index.blocks_of_traces(&query.view, query.tenant(), &hashes)?;
        let mut blocks: BTreeMap<(u32, BlockId), (Arc<StoredBlock>, Vec<_>)> = BTreeMap::new();
        for ((number, (hash, id)), found) in (0..).zip(traces).zip(found) {
            let in_extent = |block: &Arc<StoredBlock>| query.is_in_extent(block.epoch(), *hash);
            for block in found.into_iter().filter(in_extent) {
                let place = (block.day, block.id);
                let (_, traces) = blocks.entry(place).or_insert_with(|| (block, Vec::new()));
                traces.push((number, *id));
            }
        }
        let mut located = Vec::with_capacity(blocks.len());
        for (block, traces) in blocks.into_values() {
            let runs = query.read_whole_block(&block, |rows| {
                let mut runs = Runs::with_capacity(traces.len());
                for (number, id) in &traces {
                    let of_trace = rows.trace_rows(query.tenant(), *id)?;
                    if let (Some(first), Some(last)) = (of_trace.first(), of_trace.last()) {
                        runs.push((*first..last + 1, *number));
                    }
                }
                Ok(runs)
            })?;
            if !runs.is_empty() {
                located.push((block, runs));
            }
        }
        Ok(located)
    }

    fn read(&self, located: Located, table: &mut SpanTable) -> Result<(), StorageError> {
        let query = &self.query;
        for (head, runs) in &located.heads {
            if let Some(head) = self.heads.get(*head) {
                load(query, &self.prepared, &mut query.whole_head(head)?, runs, table)?;
            }
        }
        for (block, runs) in &located.blocks {
            query.read_whole_block(block, |rows| {
                query.count_block();
                load(query, &self.prepared, rows, runs, table)
            })?;
        }
        Ok(())
    }
}

/// The rows in blocks of some traces, which are numbered from 0.
fn known(places: &Places, traces: Range<usize>) -> Vec<(Arc<StoredBlock>, Runs)> {
    let mut blocks: BTreeMap<(u32, BlockId), (Arc<StoredBlock>, Runs)> = BTreeMap::new();
    let first = traces.start as u32;
    places.of(first..traces.end as u32, |block, rows, trace| {
        let place = (block.day, block.id);
        let (_, runs) = blocks.entry(place).or_insert_with(|| (block.clone(), Runs::new()));
        runs.push((rows, trace - first));
    });
    blocks.into_values().collect()
}

/// The rows of the traces in heads, as far as they are in the extent.
fn in_heads(query: &Query, traces: &[(u64, TraceId)]) -> Result<InHeads, StorageError> {
    let mut found = InHeads::new();
    if query.heads().next().is_none() {
        return Ok(found);
    }
    let wanted: hashbrown::HashSet<TraceId> = traces.iter().map(|(_, id)| *id).collect();
    for (place, head) in query.heads().enumerate() {
        give_way()?;
        for (number, row) in (0..).zip(&head.batch.rows) {
            if wanted.contains(&row.trace_id) && query.is_in_extent(head.batch.epoch, row.hash) {
                found.entry(row.trace_id).or_default().push((place, number));
            }
        }
    }
    Ok(found)
}
