//! Evaluates the stages of a query column by column, for the traces of a table.
//!
//! If the stages test each span by itself, each source is evaluated separately. If they relate spans to each other, the
//! spans are [numbered](NumberedSpans) in batches, and span ids are read only for those that can still match.

use super::columns::NeededColumns;
use super::condition::{SourceTraces, SpanCondition};
use super::expression::{ExpressionCompiler, SetEvaluation, SetExpression};
use super::forest::SpanForest;
use super::locate::{SourceParts, rows_where, traces_with, visible_rows};
use super::numbered_spans::NumberedSpans;
use super::slices::SourceSlice;
use super::table::{MEMORY_PURPOSE, TraceTable};
use crate::leaf::fanout::map_in_parallel;
use crate::leaf::fragments::fitting_prefix_len;
use crate::leaf::query::LeafQuery;
use common_plan::contract::QueryError;
use common_plan::query::SpanFilter;
use common_plan::query::traces::SpanSetStage;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// Fewer spans are not worth another thread, because each batch opens the sources again.
const MIN_SPANS_PER_BATCH: usize = 1 << 10;
const MAX_SPANS_PER_BATCH: usize = 1 << 21;

/// The batches of all threads may take `1 / MEMORY_LIMIT_DIVISOR` of the query's memory limit.
const MEMORY_LIMIT_DIVISOR: usize = 4;

/// Selects at least the spans that remain after the stages of a query.
pub(in crate::leaf) struct ColumnarSelector {
    expression: SetExpression,
    conditions: Vec<SpanCondition>,
    /// True if it selects no others.
    pub(in crate::leaf) is_exact: bool,
}

/// Some rows that were selected in one source.
pub(in crate::leaf) struct SelectedRows<'s> {
    pub(in crate::leaf) source: &'s SourceParts,
    pub(in crate::leaf) traces: SourceTraces<'s>,
    pub(in crate::leaf) rows: RowSet,
}

impl ColumnarSelector {
    /// Fails on an invalid regular expression.
    pub(in crate::leaf) fn new(filter: &SpanFilter, stages: &[SpanSetStage]) -> Result<Arc<Self>, QueryError> {
        let mut compiler = ExpressionCompiler {
            conditions: Vec::new(),
            is_exact: true,
        };
        let stages = vec![compiler.filter(filter)?, compiler.stages(stages)?];
        Ok(Arc::new(Self {
            expression: SetExpression::Stages(stages),
            conditions: compiler.conditions,
            is_exact: compiler.is_exact,
        }))
    }

    pub(in crate::leaf) fn columns(&self) -> NeededColumns {
        NeededColumns::union(self.conditions.iter().map(SpanCondition::columns))
    }

    /// True if a span can be dropped because of the other spans of its trace, regardless of the table's columns.
    pub(in crate::leaf) fn relates_spans(&self) -> bool {
        self.expression.relates_spans()
    }

    /// True if the result depends on nothing but each span by itself, and the root of its trace.
    pub(in crate::leaf) fn needs_only_roots(&self) -> bool {
        self.is_exact && !self.relates_spans() && !self.columns().duration
    }

    /// Returns the traces of the table that may match.
    pub(super) fn matching_traces(
        self: &Arc<Self>,
        query: &Arc<LeafQuery>,
        table: &TraceTable,
    ) -> Result<RowSet, StorageError> {
        let (mut traces, selected) = self.select(query, table, None, |_, selected| {
            Ok(traces_with(selected.traces.parts, &selected.rows))
        })?;
        selected.into_iter().flatten().for_each(|trace| traces.insert(trace));
        Ok(traces)
    }

    /// Calls `visit` with the selected rows, once per source and batch that has any. If there is a `slice`, it skips the
    /// other sources. Returns the traces that could not be evaluated, and the results in any order.
    pub(in crate::leaf) fn select<T: Send + 'static>(
        self: &Arc<Self>,
        query: &Arc<LeafQuery>,
        table: &TraceTable,
        slice: Option<Arc<SourceSlice>>,
        visit: impl Fn(&LeafQuery, SelectedRows<'_>) -> Result<T, StorageError> + Send + Sync + 'static,
    ) -> Result<(RowSet, Vec<T>), StorageError> {
        let mut undecided = table.ambiguous_traces();
        undecided.intersect(&table.remaining);
        let table = table.without(&undecided);
        let selection = Selection {
            selector: self.clone(),
            query: query.clone(),
            table: table.clone(),
            slice,
            visit,
        };
        if !self.relates_spans() {
            let results = map_in_parallel(query, table.sources, move |found| selection.evaluate_source(&found))?;
            return Ok((undecided, results.into_iter().flatten().collect()));
        }
        let row_counts = table.row_counts();
        let span_count: usize = row_counts.iter().map(|rows| *rows as usize).sum();
        let batch_count = span_count
            .div_ceil(max_spans_per_batch(query).max(1))
            .max(query.pool.threads());
        // The margin avoids a last batch of a few traces.
        let batch_spans = span_count / batch_count.max(1) + MIN_SPANS_PER_BATCH;
        let batches = split_into_batches(&row_counts, batch_spans.min(max_spans_per_batch(query)));
        let by_batch = map_in_parallel(query, batches, move |traces| {
            selection.evaluate_batch(&NumberedSpans::new(&selection.table, traces, &row_counts))
        })?;
        let (unresolved, results): (Vec<_>, Vec<_>) = by_batch.into_iter().unzip();
        unresolved
            .into_iter()
            .flatten()
            .for_each(|trace| undecided.insert(trace));
        Ok((undecided, results.into_iter().flatten().collect()))
    }
}

fn max_spans_per_batch(query: &LeafQuery) -> usize {
    let bytes = query.context.memory_limit() / MEMORY_LIMIT_DIVISOR / query.pool.threads().max(1);
    (bytes / SpanForest::BYTES_PER_SPAN).min(MAX_SPANS_PER_BATCH)
}

/// Returns ranges of trace numbers. A trace with more than `max_spans` rows is alone in its range.
fn split_into_batches(row_counts: &[u32], max_spans: usize) -> Vec<Range<u32>> {
    let mut batches = Vec::new();
    let mut start = 0;
    while start < row_counts.len() {
        let end = start + fitting_prefix_len(row_counts[start..].iter().map(|rows| *rows as usize), max_spans);
        batches.push(start as u32..end as u32);
        start = end;
    }
    batches
}

/// The state shared by the threads that evaluate a selector.
struct Selection<V> {
    selector: Arc<ColumnarSelector>,
    query: Arc<LeafQuery>,
    table: TraceTable,
    slice: Option<Arc<SourceSlice>>,
    visit: V,
}

impl<T, V: Fn(&LeafQuery, SelectedRows<'_>) -> Result<T, StorageError>> Selection<V> {
    fn evaluate_source(&self, found: &SourceParts) -> Result<Option<T>, StorageError> {
        if !self.is_visited(found) {
            return Ok(None);
        }
        let Some((visible, matches)) = found.read(&self.query, |source| self.match_rows(source, found).map(Some))?
        else {
            return Ok(None);
        };
        let evaluation = SetEvaluation {
            matches: &matches,
            traces: &[],
            forest: None,
        };
        self.visit_rows(found, evaluation.select(&self.selector.expression, visible))
    }

    /// Also returns the traces that could not be evaluated.
    fn evaluate_batch(&self, batch: &NumberedSpans) -> Result<(Vec<u32>, Vec<T>), StorageError> {
        let memory = self.query.context.scoped();
        let set_count = 2 * (1 + self.selector.conditions.len());
        memory.reserve(set_count * batch.count as usize / 8, MEMORY_PURPOSE)?;
        let (visible, matches) = self.match_spans(batch)?;
        let mut evaluation = SetEvaluation {
            matches: &matches,
            traces: &batch.traces,
            forest: None,
        };
        let possible = evaluation.select(&self.selector.expression, visible.clone());
        if possible.is_empty() || batch.count as usize > max_spans_per_batch(&self.query) {
            return Ok((traces_with(&batch.traces, &possible), Vec::new()));
        }

        memory.reserve(batch.count as usize * SpanForest::BYTES_PER_SPAN, MEMORY_PURPOSE)?;
        let spans = rows_where(&batch.traces, visible, |trace| possible.contains_any(&trace.rows));
        let (forest, unresolved) = SpanForest::read(&self.query, batch, &spans)?;
        let spans = rows_where(&batch.traces, spans, |trace| {
            unresolved.binary_search(&trace.trace).is_err()
        });
        evaluation.forest = Some(&forest);
        let selected = evaluation.select(&self.selector.expression, spans);
        let mut results = Vec::new();
        for source in batch.sources.iter().filter(|source| self.is_visited(&source.found)) {
            results.extend(self.visit_rows(&source.found, source.rows_of(&selected))?);
        }
        Ok((unresolved, results))
    }

    /// Returns the spans that are not superseded, and those that satisfy each condition.
    fn match_spans(&self, batch: &NumberedSpans) -> Result<(RowSet, Vec<RowSet>), StorageError> {
        let mut visible = RowSet::empty(batch.count);
        let mut matches = vec![visible.clone(); self.selector.conditions.len()];
        for numbered in &batch.sources {
            numbered.found.read(&self.query, |source| {
                let (visible_rows, matching_rows) = self.match_rows(source, &numbered.found)?;
                numbered.add_spans(&visible_rows, &mut visible);
                for (rows, spans) in matching_rows.iter().zip(&mut matches) {
                    numbered.add_spans(rows, spans);
                }
                Ok(())
            })?;
        }
        Ok((visible, matches))
    }

    /// Like [`Self::match_spans`], for the rows of one source.
    fn match_rows(
        &self,
        source: &mut dyn RowSource,
        found: &SourceParts,
    ) -> Result<(RowSet, Vec<RowSet>), StorageError> {
        let visible = visible_rows(source, &found.parts);
        let conditions = self.selector.conditions.iter();
        let matches = conditions.map(|condition| condition.narrow(source, self.traces_of(found), visible.clone()));
        let matches = matches.collect::<Result<_, _>>()?;
        Ok((visible, matches))
    }

    fn is_visited(&self, found: &SourceParts) -> bool {
        self.slice.as_ref().is_none_or(|slice| slice.contains(&found.source))
    }

    fn visit_rows(&self, source: &SourceParts, rows: RowSet) -> Result<Option<T>, StorageError> {
        if rows.is_empty() {
            return Ok(None);
        }
        let traces = self.traces_of(source);
        (self.visit)(&self.query, SelectedRows { source, traces, rows }).map(Some)
    }

    fn traces_of<'s>(&'s self, found: &'s SourceParts) -> SourceTraces<'s> {
        SourceTraces {
            tenant: self.query.tenant(),
            parts: &found.parts,
            columns: &self.table.columns,
        }
    }
}
