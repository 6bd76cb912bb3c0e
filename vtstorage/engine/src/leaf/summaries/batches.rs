//! Processes whole traces in batches that fit into memory, in parallel on the query thread pool.

use super::PreparedTraceQuery;
use super::load::{TraceRowRuns, load_spans};
use super::locate::{BlockTraceParts, NumberedTraces};
use super::pieces::{PieceBudget, TracePieces, find_missing_parents};
use super::rows::{TraceRows, read_unrestricted};
use super::slices::SourceSlice;
use super::whole::{HeadRowsByTrace, TraceLocations};
use super::window::TraceWindow;
use crate::leaf::fanout;
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::ScanSource;
use crate::leaf::search::BYTES_PER_TRACE;
use crate::store::HeadBatch;
use common_model::ids::TraceId;
use common_plan::contract::QueryContext;
use common_plan::query::traces::{CompiledTraceQuery, TraceSpanTable, TraceSpans};
use common_plan::schedule::maybe_yield;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Bounds on the number of traces loaded together. A batch opens every block that holds part of its traces, so small
/// batches are expensive.
const MIN_TRACES_PER_BATCH: usize = 1 << 10;
const MAX_TRACES_PER_BATCH: usize = 1 << 13;

/// Within these bounds each thread gets this many batches, so that only a fraction of all spans is in memory at a time.
const BATCHES_PER_THREAD: usize = 4;

/// Batches with more spans are split, down to single traces if necessary.
const MAX_SPANS_PER_BATCH: usize = 1 << 18;

/// Describes this work in memory limit errors.
const MEMORY_PURPOSE: &str = "evaluating conditions on whole traces";

/// Says where most spans of the traces are, and which of them groups count.
#[derive(Clone)]
pub(super) enum SpanLoadScope {
    Window(TraceWindow),
    /// The window of a slice. Groups count only the spans of the slice itself.
    Slice(Arc<SourceSlice>),
}

impl SpanLoadScope {
    fn window(&self, query: &LeafQuery) -> TraceWindow {
        match self {
            Self::Window(window) => *window,
            Self::Slice(slice) => slice.window(query),
        }
    }

    /// True if groups count the spans of this source.
    fn counts(&self, source: &ScanSource) -> bool {
        match (self, source) {
            (Self::Window(_), _) => true,
            (Self::Slice(slice), ScanSource::Head(_)) => slice.has_heads,
            (Self::Slice(slice), ScanSource::Block(block)) => slice.contains(block),
        }
    }
}

/// Calls `visit` for each distinct trace, and returns the results in any order. If the plan has a trace limit, a trace
/// that does not fit into memory is visited once per piece, in the order of the pieces.
pub(super) fn filter_map_traces<T: Send + 'static>(
    query: &Arc<LeafQuery>,
    trace_query: &Arc<PreparedTraceQuery>,
    traces: &[TraceId],
    scope: SpanLoadScope,
    visit: impl Fn(&CompiledTraceQuery, TraceId, &TraceSpans<'_>) -> Result<Option<T>, StorageError> + Send + Sync + 'static,
) -> Result<Vec<T>, StorageError> {
    if traces.is_empty() {
        return Ok(Vec::new());
    }
    let memory = query.context.scoped();
    memory.reserve(traces.len() * BYTES_PER_TRACE, MEMORY_PURPOSE)?;
    let traces = Arc::new(NumberedTraces::new(traces));
    let TraceLocations { head_rows, blocks } = TraceLocations::find(query, scope.window(query), &traces)?;
    let blocks = Arc::new(blocks);
    let numbers = 0..traces.ids.len() as u32;
    let mut is_kept = vec![true; traces.ids.len()];
    if let Some(prefilter) = &trace_query.prefilter {
        let is_in_heads: Vec<bool> = numbers.clone().map(|trace| head_rows.contains_key(&trace)).collect();
        is_kept = prefilter.survivors(query, &blocks, &is_in_heads)?;
    }
    let kept: Vec<u32> = numbers
        .zip(&is_kept)
        .filter_map(|(trace, is_kept)| is_kept.then_some(trace))
        .collect();

    // Memory per span grows with the number of loaded columns.
    let target_batches = BATCHES_PER_THREAD * query.pool.threads().max(1) * (1 + trace_query.compiled.columns().len());
    let batch_size = (kept.len() / target_batches).clamp(MIN_TRACES_PER_BATCH, MAX_TRACES_PER_BATCH);
    let batch_count = kept.len().div_ceil(batch_size);
    let runner = Arc::new(TraceBatchRunner {
        query: query.clone(),
        trace_query: trace_query.clone(),
        scope,
        heads: query.heads().cloned().collect(),
        head_rows,
        traces,
        is_kept,
        blocks,
        visit,
        results: Mutex::default(),
    });
    let shared = runner.clone();
    fanout::for_each(&query.pool, query.pool.threads(), batch_count, move |batch_index| {
        shared.run_batch(kept.chunks(batch_size).nth(batch_index).unwrap_or_default())?;
        Ok(ControlFlow::Continue(()))
    })?;
    let found = std::mem::take(&mut *runner.results.lock());
    Ok(found)
}

/// The state shared by the threads that process the batches.
struct TraceBatchRunner<T, L> {
    query: Arc<LeafQuery>,
    trace_query: Arc<PreparedTraceQuery>,
    scope: SpanLoadScope,
    heads: Vec<HeadBatch>,
    head_rows: HeadRowsByTrace,
    traces: Arc<NumberedTraces>,
    /// For each trace, whether it passed the prefilter.
    is_kept: Vec<bool>,
    blocks: Arc<Vec<BlockTraceParts>>,
    visit: L,
    results: Mutex<Vec<T>>,
}

impl<T, L: Fn(&CompiledTraceQuery, TraceId, &TraceSpans<'_>) -> Result<Option<T>, StorageError>>
    TraceBatchRunner<T, L>
{
    /// Loads and visits one batch. `traces` holds the numbers of consecutive traces that passed the prefilter.
    fn run_batch(&self, traces: &[u32]) -> Result<(), StorageError> {
        let located = self.locate(traces);
        let span_count = located.span_count();
        let budget = PieceBudget::new(&self.query.context, &self.trace_query.compiled);
        let max_spans = budget.map_or(MAX_SPANS_PER_BATCH, |budget| {
            budget.piece_spans.min(MAX_SPANS_PER_BATCH)
        });
        if span_count > max_spans && traces.len() > 1 {
            let (first, second) = traces.split_at(traces.len() / 2);
            self.run_batch(first)?;
            return self.run_batch(second);
        }
        if let (Some(budget), [trace]) = (budget, traces)
            && span_count > budget.whole_spans
        {
            return self.run_pieces(*trace, &located, budget);
        }
        let (table, _memory) = self.load_table(&located, &TraceRows::default())?;
        self.visit_traces(&table)
    }

    /// Loads and visits one trace piece by piece.
    fn run_pieces(&self, trace: u32, rows: &TraceRows, budget: PieceBudget) -> Result<(), StorageError> {
        let query = &self.query;
        let compiled = &self.trace_query.compiled;
        let mut is_exact = !compiled.crosses_pieces();
        let mut missing_parents = Arc::default();
        if compiled.builds_summaries() {
            let (found, is_complete) = find_missing_parents(query, rows, budget)?;
            missing_parents = Arc::new(found);
            is_exact &= is_complete;
        }
        if !is_exact && let Some(id) = self.traces.ids.get(trace as usize) {
            query
                .context
                .caveats()
                .add_truncated_trace(*id, rows.span_count() as u64);
        }
        let pieces = TracePieces::plan(query, rows, budget)?;
        for piece in pieces.ranges() {
            let (mut table, _memory) = self.load_table(&pieces.rows_in(query, piece)?, &pieces.anchors)?;
            table.set_missing_parents(Arc::clone(&missing_parents));
            self.visit_traces(&table)?;
        }
        Ok(())
    }

    /// Loads `rows`, and `anchors`, which only conditions see. Also returns the guard of the table's memory.
    fn load_table(
        &self,
        rows: &TraceRows,
        anchors: &TraceRows,
    ) -> Result<(TraceSpanTable, QueryContext), StorageError> {
        let memory = self.query.context.scoped();
        // Each span also needs an index in the sort order.
        memory.reserve(
            rows.span_count() * (TraceSpanTable::SPAN_BYTES + size_of::<u32>()),
            MEMORY_PURPOSE,
        )?;
        let mut table = TraceSpanTable::new(self.trace_query.compiled.columns().len());
        self.load_rows(rows, |source| self.scope.counts(source), &mut table)?;
        // An anchor may also be among `rows`. The first of two equal records is used, so it is still counted.
        self.load_rows(anchors, |_| false, &mut table)?;
        memory.reserve(table.cell_bytes(), MEMORY_PURPOSE)?;
        Ok((table, memory))
    }

    fn visit_traces(&self, table: &TraceSpanTable) -> Result<(), StorageError> {
        let mut found = Vec::new();
        table.for_each_trace(|trace, spans| {
            maybe_yield()?;
            if let Some(id) = self.traces.ids.get(trace as usize) {
                found.extend((self.visit)(&self.trace_query.compiled, *id, &spans)?);
            }
            Ok::<_, StorageError>(())
        })?;
        self.results.lock().extend(found);
        Ok(())
    }

    /// Finds the rows of a batch of consecutive traces that passed the prefilter.
    fn locate(&self, traces: &[u32]) -> TraceRows {
        let mut located = TraceRows::default();
        let (Some(first), Some(last)) = (traces.first(), traces.last()) else {
            return located;
        };
        let mut in_heads: BTreeMap<usize, TraceRowRuns> = BTreeMap::new();
        for trace in traces {
            for (head, row) in self.head_rows.get(trace).into_iter().flatten() {
                in_heads.entry(*head).or_default().push((*row..row + 1, *trace));
            }
        }
        for (head, mut runs) in in_heads {
            runs.sort_unstable_by_key(|(rows, _)| rows.start);
            if let Some(head) = self.heads.get(head) {
                located.parts.push((ScanSource::Head(head.clone()), runs));
            }
        }
        for block in self.blocks.iter() {
            let parts = block.parts_for(*first..last + 1).iter();
            let kept = parts.filter(|part| self.is_kept.get(part.trace as usize) == Some(&true));
            let runs: TraceRowRuns = kept.map(|part| (part.rows.clone(), part.trace)).collect();
            if !runs.is_empty() {
                located.parts.push((ScanSource::Block(block.block.clone()), runs));
            }
        }
        located
    }

    fn load_rows(
        &self,
        rows: &TraceRows,
        is_counted: impl Fn(&ScanSource) -> bool,
        table: &mut TraceSpanTable,
    ) -> Result<(), StorageError> {
        let query = &self.query;
        for (source, runs) in &rows.parts {
            let first = table.len();
            read_unrestricted(query, source, |rows| {
                source.record_block_scanned(query);
                load_spans(query, &self.trace_query, rows, runs, table)
            })?;
            if !is_counted(source) {
                table.exclude_from_groups(first..table.len());
            }
        }
        Ok(())
    }
}
