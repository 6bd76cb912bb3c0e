//! Compiles a trace-level query into the filters and columns that a store must provide for each span, and the stages
//! that run on them.

use super::SearchRange;
use super::evaluator::TraceEvaluator;
use super::pieces::PartialSummary;
use super::sets::TraceSpanSet;
use super::summary::{SummaryBuilder, TraceSummary};
use super::table::{SpanNode, TraceSpanTable, TraceSpans};
use super::{RelationMode, SpanRelation, SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage, SummariesQuery};
use crate::contract::QueryError;
use crate::query::eval::{CompiledExpr, CompiledFilter, matches};
use crate::query::{ArithmeticOp, Column, ColumnAccess as _, CompareOp, SpanExpr, SpanField, SpanFilter, TraceOrder};
use common_model::ids::TraceId;
use common_model::span::{Span, Trace};
use common_model::time::UnixNanos;
use common_model::value::AttrValue;
use std::convert::Infallible;
use std::sync::Arc;

/// Maximum number of span-level filters that a store evaluates, one per bit of [`SpanNode::filter_bits`]. Any further
/// filters are evaluated from column values.
const MAX_FILTERS: usize = u64::BITS as usize;

/// A plan's filter and its stages, compiled for evaluating whole traces.
#[derive(Clone, Debug)]
pub struct CompiledTraceQuery {
    filters: Vec<SpanFilter>,
    /// The compiled form of `filters`, for fully materialized spans.
    compiled_filters: Vec<CompiledFilter>,
    columns: Vec<Column>,
    stages: Vec<CompiledStage>,
    order: TraceOrder,
    /// Builds the summaries. `None` if the query only matches and ranks traces.
    summary_builder: Option<SummaryBuilder>,
    crosses_pieces: bool,
}

/// A compiled [`SpanSetStage`].
#[derive(Clone, Debug)]
pub(super) enum CompiledStage {
    Select(CompiledSelector),
    GroupBy(CompiledExpr, Arc<str>),
    Merge,
    Where(CompiledScalar, CompareOp, CompiledScalar),
}

/// A compiled [`SpanSelector`].
#[derive(Clone, Debug)]
pub(super) enum CompiledSelector {
    Spans(SpanCondition),
    Stages(Vec<CompiledStage>),
    Both(Box<(CompiledSelector, CompiledSelector)>),
    Either(Box<(CompiledSelector, CompiledSelector)>),
    Related((SpanRelation, RelationMode), Box<(CompiledSelector, CompiledSelector)>),
}

/// A condition on a span, split into a part that the store has already evaluated and a residual that needs the trace.
#[derive(Clone, Debug)]
pub(super) struct SpanCondition {
    /// The bit of the store-evaluated filter in the span's `filter_bits`, or 0 if there is none.
    pub(super) filter_bit: u64,
    pub(super) residual: Option<CompiledFilter>,
}

/// A compiled [`SpanSetScalar`].
#[derive(Clone, Debug)]
pub(super) enum CompiledScalar {
    Value(AttrValue),
    Aggregate(SpanSetAggregate<CompiledExpr>, Arc<str>),
    Arithmetic(ArithmeticOp, Box<(CompiledScalar, CompiledScalar)>),
    Subquery(Box<(Vec<CompiledStage>, CompiledScalar)>),
}

impl CompiledTraceQuery {
    /// Compiles `query` for matching and ranking traces. `filter` selects the initial span set of each trace.
    ///
    /// # Errors
    /// Fails for an invalid regular expression.
    pub fn new(filter: &SpanFilter, query: &SummariesQuery) -> Result<Self, QueryError> {
        let mut compiler = StageCompiler::default();
        let first = compiler.span_condition(filter)?;
        let mut stages = vec![CompiledStage::Select(CompiledSelector::Spans(first))];
        stages.extend(compiler.stages(&query.stages)?);
        query.columns.iter().try_for_each(|column| column.compile().map(drop))?;
        Ok(Self {
            filters: compiler.filters,
            compiled_filters: compiler.compiled_filters,
            columns: compiler.columns,
            stages,
            order: query.order,
            summary_builder: None,
            crosses_pieces: filter.crosses_pieces() || query.stages.iter().any(SpanSetStage::crosses_pieces),
        })
    }

    /// Like `new`, but can also build summaries, for which it reads more columns.
    ///
    /// # Errors
    /// Same as [`Self::new`].
    pub fn with_summaries(filter: &SpanFilter, query: &SummariesQuery) -> Result<Self, QueryError> {
        let mut compiled = Self::new(filter, query)?;
        let summary_builder = SummaryBuilder::new(query)?;
        let mut compiler = StageCompiler {
            columns: std::mem::take(&mut compiled.columns),
            ..StageCompiler::default()
        };
        summary_builder
            .columns()
            .iter()
            .for_each(|column| compiler.add_column(column));
        compiled.columns = compiler.columns;
        compiled.summary_builder = Some(summary_builder);
        compiled.crosses_pieces |= query.columns.iter().any(SpanExpr::crosses_pieces);
        Ok(compiled)
    }

    /// Adds the columns of these expressions to those that the query reads.
    pub(super) fn with_input_columns(mut self, exprs: &[&SpanExpr]) -> Self {
        let mut compiler = StageCompiler {
            columns: std::mem::take(&mut self.columns),
            ..StageCompiler::default()
        };
        exprs
            .iter()
            .for_each(|expr| expr.for_each_column(&mut |column| compiler.add_column(column)));
        self.columns = compiler.columns;
        self.crosses_pieces |= exprs.iter().any(|expr| expr.crosses_pieces());
        self
    }

    /// Returns the span sets that remain after all stages.
    pub(super) fn result_sets(&self, evaluator: &TraceEvaluator<'_>) -> Vec<TraceSpanSet> {
        evaluator.run(&self.stages)
    }

    /// Returns the span-level filters. The store reports matches with [`TraceSpanTable::set_filter_match`].
    pub fn filters(&self) -> &[SpanFilter] {
        &self.filters
    }

    /// Returns the columns whose values the store provides with [`TraceSpanTable::add_cell`].
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// True if the result can be wrong for a trace that is evaluated in pieces: see [`PartialSummary`].
    pub fn crosses_pieces(&self) -> bool {
        self.crosses_pieces
    }

    /// True if the query was created by [`Self::with_summaries`].
    pub fn builds_summaries(&self) -> bool {
        self.summary_builder.is_some()
    }

    /// Evaluates a trace, and returns its sort key if it matches.
    pub fn evaluate(&self, spans: &TraceSpans<'_>, range: SearchRange) -> Option<u64> {
        let evaluator = TraceEvaluator::new(&self.columns, spans);
        self.best_rank(spans, &evaluator.run(&self.stages), range)
    }

    /// Returns the summary of a trace if it matches. The query must have been created by [`Self::with_summaries`].
    pub fn summarize(&self, trace_id: TraceId, spans: &TraceSpans<'_>, range: SearchRange) -> Option<TraceSummary> {
        let evaluator = TraceEvaluator::new(&self.columns, spans);
        let sets = evaluator.run(&self.stages);
        let rank = self.best_rank(spans, &sets, range)?;
        let summary = self.summary_builder.as_ref()?.build(&evaluator, sets);
        Some(TraceSummary {
            trace_id,
            rank,
            ..summary
        })
    }

    /// Like `summarize`, for a whole trace or a piece of one. A piece without a match still adds to the counts.
    pub fn summarize_piece(
        &self,
        trace_id: TraceId,
        spans: &TraceSpans<'_>,
        range: SearchRange,
    ) -> Option<PartialSummary> {
        let builder = self.summary_builder.as_ref()?;
        let evaluator = TraceEvaluator::new(&self.columns, spans);
        let mut sets = evaluator.run(&self.stages);
        sets.retain_mut(|set| {
            set.spans.retain(|span| !spans.is_excluded_from_groups(*span));
            !set.spans.is_empty()
        });
        let rank = self.best_rank(spans, &sets, range);
        Some(PartialSummary {
            summary: TraceSummary {
                trace_id,
                ..builder.build(&evaluator, sets)
            },
            rank,
            order: self.order,
            spans_per_set: builder.spans_per_set,
        })
    }

    fn best_rank(&self, spans: &TraceSpans<'_>, sets: &[TraceSpanSet], range: SearchRange) -> Option<u64> {
        let matched = sets.iter().flat_map(|set| &set.spans);
        matched.filter_map(|span| self.rank(&spans.node(*span), range)).max()
    }

    fn rank(&self, node: &SpanNode, range: SearchRange) -> Option<u64> {
        range
            .includes(UnixNanos(node.start), node.duration)
            .then_some(match self.order {
                TraceOrder::Newest => node.start,
                TraceOrder::Slowest => node.duration,
            })
    }

    /// Like `summarize`, for a fully materialized trace.
    pub fn summarize_trace(&self, trace: &Trace, range: impl Into<SearchRange>) -> Option<TraceSummary> {
        let range = range.into();
        let mut summary = None;
        let Ok(()) = self.build_table(&trace.spans).for_each_trace(|_, spans| {
            summary = self.summarize(trace.trace_id, &spans, range);
            Ok::<_, Infallible>(())
        });
        summary
    }

    pub(super) fn build_table(&self, spans: &[Span]) -> TraceSpanTable {
        let mut table = TraceSpanTable::new(self.columns.len());
        for (row, span) in (0..).zip(spans) {
            table.push(SpanNode::from_span(span, 0));
            let matching = self
                .compiled_filters
                .iter()
                .enumerate()
                .filter(|(_, filter)| matches(filter, span));
            matching.for_each(|(filter, _)| table.set_filter_match(row, filter));
            for (column_index, column) in self.columns.iter().enumerate() {
                span.any_value(column, &mut |value| {
                    table.add_cell(column_index, row, value.to_value());
                    false
                });
            }
        }
        table
    }
}

/// Compiles stages, and collects the filters and columns that they read.
#[derive(Default)]
struct StageCompiler {
    filters: Vec<SpanFilter>,
    compiled_filters: Vec<CompiledFilter>,
    columns: Vec<Column>,
}

impl StageCompiler {
    fn stages(&mut self, stages: &[SpanSetStage]) -> Result<Vec<CompiledStage>, QueryError> {
        stages.iter().map(|stage| self.stage(stage)).collect()
    }

    fn stage(&mut self, stage: &SpanSetStage) -> Result<CompiledStage, QueryError> {
        Ok(match stage {
            SpanSetStage::Select(choice) => CompiledStage::Select(self.selector(choice)?),
            SpanSetStage::GroupBy { by, name } => CompiledStage::GroupBy(self.expr(by)?, name.clone()),
            SpanSetStage::Merge => CompiledStage::Merge,
            SpanSetStage::Where { left, op, right } => {
                CompiledStage::Where(self.scalar(left)?, *op, self.scalar(right)?)
            }
        })
    }

    fn selector(&mut self, choice: &SpanSelector) -> Result<CompiledSelector, QueryError> {
        Ok(match choice {
            SpanSelector::Spans(filter) => CompiledSelector::Spans(self.span_condition(filter)?),
            SpanSelector::Stages(stages) => CompiledSelector::Stages(self.stages(stages)?),
            SpanSelector::Both(sides) => CompiledSelector::Both(self.sides(sides)?),
            SpanSelector::Either(sides) => CompiledSelector::Either(self.sides(sides)?),
            SpanSelector::Related { relation, mode, sides } => {
                CompiledSelector::Related((*relation, *mode), self.sides(sides)?)
            }
        })
    }

    fn sides(
        &mut self,
        sides: &(SpanSelector, SpanSelector),
    ) -> Result<Box<(CompiledSelector, CompiledSelector)>, QueryError> {
        Ok(Box::new((self.selector(&sides.0)?, self.selector(&sides.1)?)))
    }

    fn scalar(&mut self, scalar: &SpanSetScalar) -> Result<CompiledScalar, QueryError> {
        Ok(match scalar {
            SpanSetScalar::Value(value) => CompiledScalar::Value(value.clone()),
            SpanSetScalar::Aggregate(aggregate, name) => {
                CompiledScalar::Aggregate(aggregate.try_map(|arg| self.expr(arg))?, name.clone())
            }
            SpanSetScalar::Arithmetic(op, sides) => {
                CompiledScalar::Arithmetic(*op, Box::new((self.scalar(&sides.0)?, self.scalar(&sides.1)?)))
            }
            SpanSetScalar::Subquery(subquery) => {
                CompiledScalar::Subquery(Box::new((self.stages(&subquery.0)?, self.scalar(&subquery.1)?)))
            }
        })
    }

    fn expr(&mut self, expr: &SpanExpr) -> Result<CompiledExpr, QueryError> {
        expr.check()?;
        expr.for_each_column(&mut |column| self.add_column(column));
        expr.compile()
    }

    /// Compiles a filter and pushes as much of it as possible down to the store.
    fn span_condition(&mut self, filter: &SpanFilter) -> Result<SpanCondition, QueryError> {
        filter.check()?;
        let mut pushed_down = SpanFilter::All;
        let mut residual = SpanFilter::All;
        let parts = match filter {
            SpanFilter::And(parts) => parts.as_slice(),
            filter => std::slice::from_ref(filter),
        };
        for part in parts {
            let side = if part.needs_trace() {
                &mut residual
            } else {
                &mut pushed_down
            };
            *side = std::mem::replace(side, SpanFilter::All).and(part.clone());
        }
        let filter_bit = match self.assign_filter_bit(&pushed_down)? {
            Some(filter_bit) => filter_bit,
            None => {
                residual = residual.and(pushed_down);
                0
            }
        };
        let residual = match residual {
            SpanFilter::All => None,
            residual => {
                residual.for_each_column(&mut |column| self.add_column(column));
                Some(residual.compile_for_named_columns()?)
            }
        };
        Ok(SpanCondition { filter_bit, residual })
    }

    /// Returns the bit for a filter, or 0 for one that always matches. Returns `None` if all bits are in use.
    fn assign_filter_bit(&mut self, filter: &SpanFilter) -> Result<Option<u64>, QueryError> {
        if *filter == SpanFilter::All {
            return Ok(Some(0));
        }
        let index = match self.filters.iter().position(|known| known == filter) {
            Some(index) => index,
            None if self.filters.len() < MAX_FILTERS => {
                self.compiled_filters.push(filter.compile()?);
                self.filters.push(filter.clone());
                self.filters.len() - 1
            }
            None => return Ok(None),
        };
        Ok(Some(1 << index))
    }

    fn add_column(&mut self, column: &Column) {
        if !is_span_node_column(column) && !self.columns.contains(column) {
            self.columns.push(column.clone());
        }
    }
}

/// True if [`SpanNode`] already holds this column.
pub(super) fn is_span_node_column(column: &Column) -> bool {
    matches!(
        column,
        Column::Field(SpanField::Start | SpanField::Duration | SpanField::Kind)
    )
}
