//! Evaluates the stages of a query column by column, for all traces of a source together.
//!
//! If the stages test each span by itself, that works for any part of a trace. If they relate spans to each other, it
//! works for the traces that are [regular](BlockForest) and complete within one block, which most are.

use super::columns::NeededColumns;
use super::condition::{SourceTraces, SpanCondition};
use super::forest::BlockForest;
use super::locate::{SourceParts, TracePart, visible_rows};
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::ScanSource;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::eval::ColumnValue;
use common_plan::query::traces::{
    RelationMode, SpanRelation, SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage,
};
use common_plan::query::{CompareOp, SpanFilter};
use common_plan::schedule::maybe_yield;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// Selects at least the spans that remain after the stages of a query.
pub(in crate::leaf) struct ColumnarSelector {
    root: Selector,
    /// True if it selects no others.
    pub(in crate::leaf) is_exact: bool,
}

/// The counterpart of a [`SpanSelector`].
enum Selector {
    Spans(SpanCondition),
    Stages(Vec<Selector>),
    /// All spans, in the traces whose number of them satisfies a comparison.
    Count(CompareOp, AttrValue),
    /// The spans of both sides, in traces that have spans on each side.
    Both(Box<[Selector; 2]>),
    Either(Box<[Selector; 2]>),
    Related(SpanRelation, RelationMode, Box<[Selector; 2]>),
}

/// The result for one source.
pub(in crate::leaf) struct SelectedRows {
    /// The parts that were evaluated.
    pub(in crate::leaf) parts: Vec<TracePart>,
    pub(in crate::leaf) rows: RowSet,
}

impl ColumnarSelector {
    /// Fails on an invalid regular expression.
    pub(in crate::leaf) fn new(filter: &SpanFilter, stages: &[SpanSetStage]) -> Result<Self, QueryError> {
        let mut compiler = SelectorCompiler { is_exact: true };
        let selectors = vec![compiler.filter(filter)?, compiler.stages(stages)?];
        Ok(Self {
            root: Selector::Stages(selectors),
            is_exact: compiler.is_exact,
        })
    }

    pub(in crate::leaf) fn columns(&self) -> NeededColumns {
        self.root.columns()
    }

    /// True if a span can be dropped because of the other spans of its trace, regardless of the table's columns.
    pub(in crate::leaf) fn relates_spans(&self) -> bool {
        self.root.relates_spans()
    }

    /// True if the result depends on nothing but each span by itself, and the root of its trace.
    pub(in crate::leaf) fn needs_only_roots(&self) -> bool {
        self.is_exact && !self.relates_spans() && !self.columns().duration
    }

    /// Evaluates as many parts of a source as possible. `unsplit` are the traces that have no other part. Returns `None`
    /// if no part was evaluated.
    pub(in crate::leaf) fn select(
        &self,
        query: &LeafQuery,
        found: &SourceParts,
        traces: SourceTraces<'_>,
        unsplit: &RowSet,
    ) -> Result<Option<SelectedRows>, StorageError> {
        let mut forest = BlockForest::default();
        let mut parts = traces.parts.to_vec();
        if self.relates_spans() {
            parts.retain(|part| unsplit.contains(part.trace));
            // This reads whole columns, which is not worth it for a few traces.
            let is_worthwhile = parts.len() >= query.index.lookups_per_block_scan();
            let (ScanSource::Block(block), true) = (&found.source, is_worthwhile) else {
                return Ok(None);
            };
            forest = query.read_unrestricted_block(block, |rows| BlockForest::read(rows, parts))?;
            parts = std::mem::take(&mut forest.regular_traces);
        }
        let rows = found.read(query, |source| {
            let input = visible_rows(source, &parts);
            let mut evaluation = Evaluation {
                source,
                traces: SourceTraces {
                    parts: &parts,
                    ..traces
                },
                forest: &forest,
            };
            evaluation.select(&self.root, input).map(Some)
        })?;
        Ok(rows.map(|rows| SelectedRows { parts, rows }))
    }
}

impl Selector {
    fn operands(&self) -> &[Self] {
        match self {
            Self::Spans(_) | Self::Count(..) => &[],
            Self::Stages(stages) => stages,
            Self::Both(sides) | Self::Either(sides) | Self::Related(_, _, sides) => &**sides,
        }
    }

    fn columns(&self) -> NeededColumns {
        match self {
            Self::Spans(condition) => condition.columns(),
            _ => NeededColumns::union(self.operands().iter().map(Self::columns)),
        }
    }

    fn relates_spans(&self) -> bool {
        matches!(self, Self::Count(..) | Self::Both(_) | Self::Related(..))
            || self.operands().iter().any(Self::relates_spans)
    }
}

/// Compiles selectors in the order of their evaluation.
struct SelectorCompiler {
    /// False once a selector may have kept too many spans. The later ones must then keep a span whenever they would for
    /// any subset of their input.
    is_exact: bool,
}

impl SelectorCompiler {
    fn filter(&mut self, filter: &SpanFilter) -> Result<Selector, QueryError> {
        let exact = SpanCondition::exact(filter)?;
        self.is_exact &= exact.is_some();
        Ok(Selector::Spans(
            exact.map_or_else(|| SpanCondition::relaxed(filter), Ok)?,
        ))
    }

    fn stages(&mut self, stages: &[SpanSetStage]) -> Result<Selector, QueryError> {
        let mut selectors = Vec::new();
        let mut is_grouped = false;
        for stage in stages {
            match stage {
                SpanSetStage::GroupBy { .. } => is_grouped = true,
                SpanSetStage::Merge => is_grouped = false,
                SpanSetStage::Select(selector) => {
                    // Selectors see all spans of a trace as one set.
                    self.is_exact &= !is_grouped || matches!(selector, SpanSelector::Spans(_));
                    selectors.push(self.selector(selector)?);
                }
                SpanSetStage::Where {
                    left: SpanSetScalar::Aggregate(SpanSetAggregate::Count, _),
                    op,
                    right: SpanSetScalar::Value(value),
                } if self.is_exact && !is_grouped => selectors.push(Selector::Count(*op, value.clone())),
                SpanSetStage::Where { .. } => self.is_exact = false,
            }
        }
        Ok(Selector::Stages(selectors))
    }

    fn selector(&mut self, selector: &SpanSelector) -> Result<Selector, QueryError> {
        Ok(match selector {
            SpanSelector::Spans(filter) => self.filter(filter)?,
            SpanSelector::Stages(stages) => self.stages(stages)?,
            SpanSelector::Both(sides) => Selector::Both(self.sides(sides)?),
            SpanSelector::Either(sides) => Selector::Either(self.sides(sides)?),
            SpanSelector::Related { relation, mode, sides } => {
                let sides = self.sides(sides)?;
                self.is_exact &= *relation != SpanRelation::Sibling;
                if *mode == RelationMode::Unrelated && !self.is_exact {
                    // Too many related spans would exclude too many, so the left side is ignored.
                    let [_, right] = *sides;
                    return Ok(right);
                }
                Selector::Related(*relation, *mode, sides)
            }
        })
    }

    fn sides(&mut self, (left, right): &(SpanSelector, SpanSelector)) -> Result<Box<[Selector; 2]>, QueryError> {
        Ok(Box::new([self.selector(left)?, self.selector(right)?]))
    }
}

/// The evaluation of a selector for some traces of one source.
struct Evaluation<'e> {
    source: &'e mut dyn RowSource,
    traces: SourceTraces<'e>,
    forest: &'e BlockForest,
}

impl Evaluation<'_> {
    fn select(&mut self, selector: &Selector, input: RowSet) -> Result<RowSet, StorageError> {
        maybe_yield()?;
        Ok(match selector {
            Selector::Spans(condition) => condition.narrow(self.source, self.traces, input)?,
            Selector::Stages(stages) => stages.iter().try_fold(input, |rows, stage| self.select(stage, rows))?,
            Selector::Count(op, value) => {
                let value = ColumnValue::Computed(value.clone());
                self.traces.rows_where(input.clone(), |part| {
                    let count = part.rows.clone().filter(|row| input.contains(*row)).count();
                    op.evaluate(&ColumnValue::Int(count as i128), &value)
                })
            }
            Selector::Either(sides) => {
                let [mut left, right] = self.select_sides(sides, input)?;
                left.union(&right);
                left
            }
            Selector::Both(sides) => {
                let [left, right] = self.select_sides(sides, input)?;
                let mut either = left.clone();
                either.union(&right);
                let has_both = |part: &TracePart| left.contains_any(&part.rows) && right.contains_any(&part.rows);
                self.traces.rows_where(either, has_both)
            }
            Selector::Related(relation, mode, sides) => {
                let [left, mut right] = self.select_sides(sides, input)?;
                let mut related = self.forest.related(*relation, &left, &right);
                match mode {
                    RelationMode::Related => related,
                    RelationMode::Unrelated => {
                        right.subtract(&related);
                        right
                    }
                    RelationMode::Both => {
                        related.union(&self.forest.related(relation.mirrored(), &right, &left));
                        related
                    }
                }
            }
        })
    }

    fn select_sides(&mut self, [left, right]: &[Selector; 2], input: RowSet) -> Result<[RowSet; 2], StorageError> {
        Ok([self.select(left, input.clone())?, self.select(right, input)?])
    }
}
