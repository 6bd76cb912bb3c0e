//! Processes whole traces in batches that fit into memory, in parallel on the query thread pool.

use super::PreparedTraceQuery;
use super::load::{TraceRowRuns, load_spans};
use super::pieces::{PieceBudget, TracePieces, find_missing_parents};
use super::rows::{TraceRows, read_unrestricted};
use super::slices::SourceSlice;
use super::table::{MEMORY_PURPOSE, TraceTable};
use crate::leaf::fanout;
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::ScanSource;
use common_model::ids::TraceId;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::traces::{CompiledTraceQuery, TraceSpanTable, TraceSpans};
use common_plan::schedule::{maybe_yield, wait_for_room};
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Bounds on the number of traces loaded together. A batch opens every block that holds part of its traces, so small
/// batches are expensive.
const MIN_TRACES_PER_BATCH: usize = 1 << 10;
const MAX_TRACES_PER_BATCH: usize = 1 << 13;

/// A smaller batch that exceeds the memory limit fails the query, because each retry reads its blocks again.
const MIN_TRACES_TO_RETRY: usize = 32;

/// Within these bounds each thread gets this many batches, so that only a fraction of all spans is in memory at a time.
const BATCHES_PER_THREAD: usize = 4;

/// Batches with more spans are split, down to single traces if necessary.
const MAX_SPANS_PER_BATCH: usize = 1 << 18;

/// Calls `visit` for each trace of the table that passes the prefilter, and returns the results in any order. If the plan
/// has a trace limit, a trace that does not fit into memory is visited once per piece, in the order of the pieces.
///
/// If there is a `slice`, groups count only its spans.
pub(super) fn filter_map_traces<T: Send + 'static>(
    query: &Arc<LeafQuery>,
    trace_query: &Arc<PreparedTraceQuery>,
    mut table: TraceTable,
    slice: Option<Arc<SourceSlice>>,
    visit: impl Fn(&CompiledTraceQuery, TraceId, &TraceSpans<'_>) -> Result<Option<T>, StorageError> + Send + Sync + 'static,
) -> Result<Vec<T>, StorageError> {
    if let Some(prefilter) = &trace_query.prefilter {
        table = prefilter.apply(query, table)?;
    }
    let kept: Vec<u32> = table.remaining.iter().collect();

    // Memory per span grows with the number of loaded columns.
    let target_batches = BATCHES_PER_THREAD * query.pool.threads().max(1) * (1 + trace_query.compiled.columns().len());
    let batch_size = (kept.len() / target_batches).clamp(MIN_TRACES_PER_BATCH, MAX_TRACES_PER_BATCH);
    let batch_count = kept.len().div_ceil(batch_size);
    let runner = Arc::new(TraceBatchRunner {
        query: query.clone(),
        trace_query: trace_query.clone(),
        slice,
        table,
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
    slice: Option<Arc<SourceSlice>>,
    table: TraceTable,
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
            return self.run_halves(traces);
        }
        if let (Some(budget), [trace]) = (budget, traces)
            && span_count > budget.whole_spans
        {
            return self.run_pieces(*trace, &located, budget);
        }
        match self.load_table(&located, &TraceRows::default()) {
            Ok((table, _memory)) => self.visit_traces(&table),
            // The size of strings is known only after they are read.
            Err(StorageError::Query(QueryError::OverBudget { .. })) if traces.len() >= MIN_TRACES_TO_RETRY => {
                self.run_halves(traces)
            }
            Err(error) => Err(error),
        }
    }

    fn run_halves(&self, traces: &[u32]) -> Result<(), StorageError> {
        let (first, second) = traces.split_at(traces.len() / 2);
        self.run_batch(first)?;
        self.run_batch(second)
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
        if !is_exact && let Some(id) = self.table.traces.ids.get(trace as usize) {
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
        let span_bytes = rows.span_count() * (TraceSpanTable::SPAN_BYTES + size_of::<u32>());
        wait_for_room(span_bytes)?;
        memory.reserve(span_bytes, MEMORY_PURPOSE)?;
        let mut table = TraceSpanTable::new(self.trace_query.compiled.columns().len());
        let is_counted = |source: &ScanSource| self.slice.as_ref().is_none_or(|slice| slice.contains(source));
        self.load_rows(rows, is_counted, &mut table)?;
        // An anchor may also be among `rows`. The first of two equal records is used, so it is still counted.
        self.load_rows(anchors, |_| false, &mut table)?;
        let cell_bytes = table.cell_bytes();
        wait_for_room(span_bytes + cell_bytes)?;
        memory.reserve(cell_bytes, MEMORY_PURPOSE)?;
        Ok((table, memory))
    }

    fn visit_traces(&self, table: &TraceSpanTable) -> Result<(), StorageError> {
        let mut found = Vec::new();
        table.for_each_trace(|trace, spans| {
            maybe_yield()?;
            if let Some(id) = self.table.traces.ids.get(trace as usize) {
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
        for found in &self.table.sources {
            let parts = found.within(*first..last + 1);
            let runs: TraceRowRuns = parts.map(|part| (part.rows.clone(), part.trace)).collect();
            if !runs.is_empty() {
                located.parts.push((found.source.clone(), runs));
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
