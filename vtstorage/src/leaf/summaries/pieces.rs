//! Whole traces in pieces that fit into memory, over the threads of the pool.

use super::PreparedProgram;
use super::load::{Runs, load};
use super::places::{BlockParts, TraceList};
use super::slices::Slice;
use super::window::TraceWindow;
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::store::HeadBatch;
use crate::leaf::fanout;
use crate::leaf::query::Query;
use crate::leaf::search::BYTES_PER_TRACE;
use common::ids::TraceId;
use common::query::traces::{SpanTable, TraceProgram, TraceSpans};
use common::schedule::give_way;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Bounds on the traces that are loaded together. A piece opens each block that has a part of them, so small pieces are expensive.
const MIN_TRACES_PER_PIECE: usize = 1 << 10;
const MAX_TRACES_PER_PIECE: usize = 1 << 13;

/// Within these bounds each thread gets this many pieces, so that only a fraction of all spans is in memory at a time.
const PIECES_PER_THREAD: usize = 4;

/// Pieces with more spans are cut, down to single traces.
const SPANS_PER_PIECE: usize = 1 << 18;

/// What memory is reserved for.
const JUDGING: &str = "evaluating conditions on whole traces";

/// Which spans of the traces are loaded.
#[derive(Clone)]
pub(super) enum SpanScope {
    Window(TraceWindow),
    /// Those in the window of a slice. Groups count only the spans of the slice itself
    Slice(Arc<Slice>),
}

impl SpanScope {
    fn window(&self, query: &Query) -> TraceWindow {
        match self {
            Self::Window(window) => *window,
            Self::Slice(slice) => slice.window(query),
        }
    }

    fn counts_heads(&self) -> bool {
        match self {
            Self::Window(_) => true,
            Self::Slice(slice) => slice.has_heads,
        }
    }

    fn counts_block(&self, block: &StoredBlock) -> bool {
        match self {
            Self::Window(_) => true,
            Self::Slice(slice) => slice.contains(block),
        }
    }
}

/// What `look` makes of each of the traces, in any order. A trace that repeats is looked at once.
pub(super) fn each_trace<T: Send + 'static>(
    query: &Arc<Query>,
    prepared: &Arc<PreparedProgram>,
    traces: &[TraceId],
    scope: SpanScope,
    look: impl Fn(&TraceProgram, TraceId, &TraceSpans<'_>) -> Result<Option<T>, StorageError> + Send + Sync + 'static,
) -> Result<Vec<T>, StorageError> {
    if traces.is_empty() {
        return Ok(Vec::new());
    }
    let memory = query.context.scoped();
    memory.reserve(traces.len() * BYTES_PER_TRACE, JUDGING)?;
    let traces = Arc::new(TraceList::new(traces));
    let in_heads = in_heads(query, &traces)?;
    let blocks = Arc::new(BlockParts::find(query, scope.window(query), &traces)?);

    let numbers = 0..traces.ids.len() as u32;
    let mut is_wanted = vec![true; traces.ids.len()];
    if let Some(prefilter) = &prepared.prefilter {
        let is_in_heads: Vec<bool> = numbers.clone().map(|trace| in_heads.contains_key(&trace)).collect();
        is_wanted = prefilter.survivors(query, &blocks, &is_in_heads)?;
    }
    let wanted: Vec<u32> = numbers
        .zip(&is_wanted)
        .filter_map(|(trace, is_wanted)| is_wanted.then_some(trace))
        .collect();

    // The more columns are loaded, the more memory a span takes.
    let shares = PIECES_PER_THREAD * query.pool.threads().max(1) * (1 + prepared.program.columns().len());
    let piece_size = (wanted.len() / shares).clamp(MIN_TRACES_PER_PIECE, MAX_TRACES_PER_PIECE);
    let piece_count = wanted.len().div_ceil(piece_size);
    let pieces = Arc::new(Pieces {
        query: query.clone(),
        prepared: prepared.clone(),
        scope,
        heads: query.heads().cloned().collect(),
        in_heads,
        traces,
        is_wanted,
        blocks,
        look,
        found: Mutex::default(),
    });
    let shared = pieces.clone();
    fanout::for_each(&query.pool, query.pool.threads(), piece_count, move |piece| {
        shared.piece(wanted.chunks(piece_size).nth(piece).unwrap_or_default())?;
        Ok(ControlFlow::Continue(()))
    })?;
    let found = std::mem::take(&mut *pieces.found.lock());
    Ok(found)
}

/// For the number of a trace, its rows in heads: the index of the head, and the row.
type InHeads = HashMap<u32, Vec<(usize, u32)>>;

/// Traces under way.
struct Pieces<T, L> {
    query: Arc<Query>,
    prepared: Arc<PreparedProgram>,
    scope: SpanScope,
    heads: Vec<HeadBatch>,
    in_heads: InHeads,
    traces: Arc<TraceList>,
    /// For each trace whether the prefilter has kept it
    is_wanted: Vec<bool>,
    blocks: Arc<Vec<BlockParts>>,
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
    /// `traces` are the numbers of consecutive wanted traces.
    fn piece(&self, traces: &[u32]) -> Result<(), StorageError> {
        let located = self.locate(traces);
        let spans = located.spans();
        if spans > SPANS_PER_PIECE && traces.len() > 1 {
            let (first, second) = traces.split_at(traces.len() / 2);
            self.piece(first)?;
            return self.piece(second);
        }
        let memory = self.query.context.scoped();
        // Of each span, its place in the order as well.
        memory.reserve(spans * (SpanTable::SPAN_BYTES + size_of::<u32>()), JUDGING)?;
        let mut table = SpanTable::new(self.prepared.program.columns().len());
        self.read(located, &mut table)?;
        memory.reserve(table.cell_bytes(), JUDGING)?;
        self.look(&table)
    }

    fn look(&self, table: &SpanTable) -> Result<(), StorageError> {
        let mut found = Vec::new();
        table.each_trace(|trace, spans| {
            give_way()?;
            if let Some(id) = self.traces.ids.get(trace as usize) {
                found.extend((self.look)(&self.prepared.program, *id, &spans)?);
            }
            Ok::<_, StorageError>(())
        })?;
        self.found.lock().extend(found);
        Ok(())
    }

    /// Finds the rows of consecutive wanted traces.
    fn locate(&self, traces: &[u32]) -> Located {
        let mut located = Located::default();
        let (Some(first), Some(last)) = (traces.first(), traces.last()) else {
            return located;
        };
        for block in self.blocks.iter() {
            let parts = block.of_traces(*first..last + 1).iter();
            let wanted = parts.filter(|part| self.is_wanted.get(part.trace as usize) == Some(&true));
            let runs: Runs = wanted.map(|part| (part.rows.clone(), part.trace)).collect();
            if !runs.is_empty() {
                located.blocks.push((block.block.clone(), runs));
            }
        }
        for trace in traces {
            for (head, row) in self.in_heads.get(trace).into_iter().flatten() {
                located.heads.entry(*head).or_default().push((*row..row + 1, *trace));
            }
        }
        for runs in located.heads.values_mut() {
            runs.sort_unstable_by_key(|(rows, _)| rows.start);
        }
        located
    }

    fn read(&self, located: Located, table: &mut SpanTable) -> Result<(), StorageError> {
        let query = &self.query;
        for (head, runs) in &located.heads {
            if let Some(head) = self.heads.get(*head) {
                load(query, &self.prepared, &mut query.whole_head(head)?, runs, table)?;
            }
        }
        if !self.scope.counts_heads() {
            table.exclude_from_groups(0..table.len());
        }
        for (block, runs) in &located.blocks {
            let first = table.len();
            query.read_whole_block(block, |rows| {
                query.count_block();
                load(query, &self.prepared, rows, runs, table)
            })?;
            if !self.scope.counts_block(block) {
                table.exclude_from_groups(first..table.len());
            }
        }
        Ok(())
    }
}

/// The rows of the traces in heads, as far as they are in the extent.
fn in_heads(query: &Query, traces: &TraceList) -> Result<InHeads, StorageError> {
    let mut found = InHeads::new();
    for (place, head) in query.heads().enumerate() {
        give_way()?;
        for (number, row) in (0..).zip(&head.batch.rows) {
            if let Some(trace) = traces.number(&row.trace_id)
                && query.is_in_extent(head.batch.epoch, row.hash)
            {
                found.entry(trace).or_default().push((place, number));
            }
        }
    }
    Ok(found)
}
