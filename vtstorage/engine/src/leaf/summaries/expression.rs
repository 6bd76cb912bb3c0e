//! Compiles the stages of a query into an expression over sets of spans, and evaluates it for many traces together.

use super::condition::SpanCondition;
use super::forest::SpanForest;
use super::locate::rows_where;
use crate::leaf::fragments::TraceFragment;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::eval::ColumnValue;
use common_plan::query::traces::{
    RelationMode, SpanRelation, SpanSelector, SpanSetAggregate, SpanSetScalar, SpanSetStage,
};
use common_plan::query::{CompareOp, SpanFilter};
use vtstorage_format::rows::RowSet;

/// The counterpart of a [`SpanSelector`]. It selects a subset of its input.
pub(super) enum SetExpression {
    /// The spans that satisfy the condition with this index.
    Spans(usize),
    Stages(Vec<SetExpression>),
    /// All spans, in the traces whose number of them satisfies a comparison.
    Count(CompareOp, AttrValue),
    /// The spans of both sides, in traces that have spans on each side.
    Both(Box<[SetExpression; 2]>),
    Either(Box<[SetExpression; 2]>),
    Related(SpanRelation, RelationMode, Box<[SetExpression; 2]>),
}

impl SetExpression {
    /// True if a span can be dropped because of the other spans of its trace.
    pub(super) fn relates_spans(&self) -> bool {
        match self {
            Self::Spans(_) => false,
            Self::Stages(stages) => stages.iter().any(Self::relates_spans),
            Self::Either(sides) => sides.iter().any(Self::relates_spans),
            Self::Count(..) | Self::Both(_) | Self::Related(..) => true,
        }
    }
}

/// Compiles expressions in the order of their evaluation.
pub(super) struct ExpressionCompiler {
    pub(super) conditions: Vec<SpanCondition>,
    /// False once an expression may have kept too many spans. The later ones must then keep a span whenever they would
    /// for any subset of their input.
    pub(super) is_exact: bool,
}

impl ExpressionCompiler {
    pub(super) fn filter(&mut self, filter: &SpanFilter) -> Result<SetExpression, QueryError> {
        if *filter == SpanFilter::All {
            return Ok(SetExpression::Stages(Vec::new()));
        }
        let exact = SpanCondition::exact(filter)?;
        self.is_exact &= exact.is_some();
        let condition = exact.map_or_else(|| SpanCondition::relaxed(filter), Ok)?;
        self.conditions.push(condition);
        Ok(SetExpression::Spans(self.conditions.len() - 1))
    }

    pub(super) fn stages(&mut self, stages: &[SpanSetStage]) -> Result<SetExpression, QueryError> {
        let mut expressions = Vec::new();
        let mut is_grouped = false;
        for stage in stages {
            match stage {
                SpanSetStage::GroupBy { .. } => is_grouped = true,
                SpanSetStage::Merge => is_grouped = false,
                SpanSetStage::Select(selector) => {
                    // Expressions see all spans of a trace as one set.
                    self.is_exact &= !is_grouped || matches!(selector, SpanSelector::Spans(_));
                    expressions.push(self.selector(selector)?);
                }
                SpanSetStage::Where {
                    left: SpanSetScalar::Aggregate(SpanSetAggregate::Count, _),
                    op,
                    right: SpanSetScalar::Value(value),
                } if self.is_exact && !is_grouped => expressions.push(SetExpression::Count(*op, value.clone())),
                SpanSetStage::Where { .. } => self.is_exact = false,
            }
        }
        Ok(SetExpression::Stages(expressions))
    }

    fn selector(&mut self, selector: &SpanSelector) -> Result<SetExpression, QueryError> {
        Ok(match selector {
            SpanSelector::Spans(filter) => self.filter(filter)?,
            SpanSelector::Stages(stages) => self.stages(stages)?,
            SpanSelector::Both(sides) => SetExpression::Both(self.sides(sides)?),
            SpanSelector::Either(sides) => SetExpression::Either(self.sides(sides)?),
            SpanSelector::Related { relation, mode, sides } => {
                let sides = self.sides(sides)?;
                self.is_exact &= *relation != SpanRelation::Sibling;
                if *mode == RelationMode::Unrelated && !self.is_exact {
                    // Too many related spans would exclude too many, so the left side is ignored.
                    let [_, right] = *sides;
                    return Ok(right);
                }
                SetExpression::Related(*relation, *mode, sides)
            }
        })
    }

    fn sides(&mut self, (left, right): &(SpanSelector, SpanSelector)) -> Result<Box<[SetExpression; 2]>, QueryError> {
        Ok(Box::new([self.selector(left)?, self.selector(right)?]))
    }
}

/// What an expression is evaluated with.
#[derive(Clone, Copy)]
pub(super) struct SetEvaluation<'e> {
    /// The spans that satisfy each condition.
    pub(super) matches: &'e [RowSet],
    /// The spans of each trace. Needed only if the expression relates spans.
    pub(super) traces: &'e [TraceFragment],
    /// Without a forest, the result is a superset if the expression relates spans.
    pub(super) forest: Option<&'e SpanForest>,
}

impl SetEvaluation<'_> {
    pub(super) fn select(self, expression: &SetExpression, mut input: RowSet) -> RowSet {
        match (expression, self.forest) {
            (SetExpression::Spans(condition), _) => {
                input.intersect(&self.matches[*condition]);
                input
            }
            (SetExpression::Stages(stages), _) => stages.iter().fold(input, |spans, stage| self.select(stage, spans)),
            (SetExpression::Count(..), None) => input,
            (SetExpression::Count(op, value), Some(_)) => {
                let value = ColumnValue::Computed(value.clone());
                rows_where(self.traces, input.clone(), |trace| {
                    let count = trace.rows.clone().filter(|span| input.contains(*span)).count();
                    op.evaluate(&ColumnValue::Int(count as i128), &value)
                })
            }
            (SetExpression::Either(sides), _) => {
                let [mut left, right] = self.select_sides(sides, input);
                left.union(&right);
                left
            }
            (SetExpression::Related(_, RelationMode::Unrelated, sides), None) => self.select(&sides[1], input),
            (SetExpression::Both(sides), _) | (SetExpression::Related(_, _, sides), None) => {
                let [left, right] = self.select_sides(sides, input);
                let mut either = left.clone();
                either.union(&right);
                rows_where(self.traces, either, |trace| {
                    left.contains_any(&trace.rows) && right.contains_any(&trace.rows)
                })
            }
            (SetExpression::Related(relation, mode, sides), Some(forest)) => {
                let [left, mut right] = self.select_sides(sides, input);
                let mut related = forest.related(*relation, &left, &right);
                match mode {
                    RelationMode::Related => related,
                    RelationMode::Unrelated => {
                        right.subtract(&related);
                        right
                    }
                    RelationMode::Both => {
                        related.union(&forest.related(relation.mirrored(), &right, &left));
                        related
                    }
                }
            }
        }
    }

    fn select_sides(self, [left, right]: &[SetExpression; 2], input: RowSet) -> [RowSet; 2] {
        [self.select(left, input.clone()), self.select(right, input)]
    }
}
