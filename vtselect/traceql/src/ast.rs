//! The TraceQL syntax tree. Its `Display` implementations format it as a query.

use super::attribute::TraceQlAttribute;
use common_model::span::{SpanKind, StatusCode};
use common_plan::query::traces::{RelationMode, SpanRelation};
use common_plan::query::{ArithmeticOp, CompareOp};
use std::sync::Arc;

/// A complete query.
#[derive(Clone, PartialEq, Debug)]
pub struct TraceQlQuery {
    pub body: TraceQlBody,
    pub hints: Vec<TraceQlHint>,
}

impl TraceQlQuery {
    /// Returns a copy with `rewrite` applied to the condition of each filter.
    pub fn map_conditions(&self, rewrite: &dyn Fn(&FieldExpr) -> FieldExpr) -> Self {
        let body = match &self.body {
            TraceQlBody::Traces(stages) => {
                TraceQlBody::Traces(stages.iter().map(|stage| stage.map_conditions(rewrite)).collect())
            }
            TraceQlBody::Metrics(metrics) => TraceQlBody::Metrics(metrics.map_conditions(rewrite)),
        };
        let hints = self.hints.clone();
        Self { body, hints }
    }
}

/// `name=value` in `with(...)`.
#[derive(Clone, PartialEq, Debug)]
pub struct TraceQlHint {
    pub name: String,
    pub value: TraceQlLiteral,
}

/// A query without its hints: a trace search or a metrics query.
#[derive(Clone, PartialEq, Debug)]
pub enum TraceQlBody {
    /// Finds the traces that have spans left after all stages.
    Traces(Vec<TraceQlStage>),
    Metrics(MetricsExpr),
}

/// One stage of a pipeline. Stages are separated by `|`.
#[derive(Clone, PartialEq, Debug)]
pub enum TraceQlStage {
    Spans(SpansetExpr),
    /// Keeps the spansets for which a comparison of two scalars holds.
    ScalarFilter(SpansetScalarExpr, CompareOp, SpansetScalarExpr),
    GroupBy(FieldExpr),
    Coalesce,
    Select(Vec<TraceQlAttribute>),
}

/// An expression that selects spans.
#[derive(Clone, PartialEq, Debug)]
pub enum SpansetExpr {
    /// `{ ... }`
    Filter(FieldExpr),
    Combined(SpansetOp, Box<(SpansetExpr, SpansetExpr)>),
    /// `( ... | ... )`
    Pipeline(Vec<TraceQlStage>),
    /// The result of resolving a link operator, with the original query text of that operator.
    ResolvedLink(Box<SpansetExpr>, Arc<str>),
}

impl TraceQlStage {
    /// Returns a copy with `rewrite` applied to the condition of each filter.
    pub fn map_conditions(&self, rewrite: &dyn Fn(&FieldExpr) -> FieldExpr) -> Self {
        match self {
            Self::Spans(spans) => Self::Spans(spans.map_conditions(rewrite)),
            other => other.clone(),
        }
    }
}

impl SpansetExpr {
    /// Returns a copy with `rewrite` applied to the condition of each filter.
    pub fn map_conditions(&self, rewrite: &dyn Fn(&FieldExpr) -> FieldExpr) -> Self {
        match self {
            Self::Filter(field) => Self::Filter(rewrite(field)),
            Self::Combined(op, sides) => {
                let sides = (sides.0.map_conditions(rewrite), sides.1.map_conditions(rewrite));
                Self::Combined(*op, sides.into())
            }
            Self::Pipeline(stages) => {
                Self::Pipeline(stages.iter().map(|stage| stage.map_conditions(rewrite)).collect())
            }
            Self::ResolvedLink(spans, text) => Self::ResolvedLink(spans.map_conditions(rewrite).into(), text.clone()),
        }
    }
}

/// A binary operator on spansets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpansetOp {
    And,
    Or,
    Structural(SpanRelation, RelationMode),
    /// Relates spans by their links, within or across traces.
    Linked(LinkDirection, LinkedSides),
}

/// The direction of a link operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkDirection {
    /// `->>`
    ToRight,
    /// `<<-`
    ToLeft,
}

/// The sides of a link operator whose spans are returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkedSides {
    Right,
    /// The operator has a `&` prefix.
    Both,
}

/// An expression that evaluates to one number per spanset.
#[derive(Clone, PartialEq, Debug)]
pub enum SpansetScalarExpr {
    Value(TraceQlLiteral),
    Aggregate(TraceQlAggregate),
    Arithmetic(ArithmeticOp, Box<(SpansetScalarExpr, SpansetScalarExpr)>),
    /// `( ... | count() )`: a scalar over the spans that remain after other stages.
    Pipeline(Vec<TraceQlStage>, Box<SpansetScalarExpr>),
}

/// An aggregate over the spans of a spanset.
#[derive(Clone, PartialEq, Debug)]
pub enum TraceQlAggregate {
    Count,
    Field(TraceQlAggregateOp, FieldExpr),
}

/// A function that reduces many numbers to one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TraceQlAggregateOp {
    Min,
    Max,
    Avg,
    Sum,
}

/// An expression that is evaluated per span.
#[derive(Clone, PartialEq, Debug)]
pub enum FieldExpr {
    Value(TraceQlLiteral),
    Attribute(TraceQlAttribute),
    Not(Box<FieldExpr>),
    Minus(Box<FieldExpr>),
    /// `&&` of two or more operands.
    All(Vec<FieldExpr>),
    /// `||` of two or more operands.
    Any(Vec<FieldExpr>),
    Binary(FieldOperator, Box<(FieldExpr, FieldExpr)>),
}

impl FieldExpr {
    /// Calls `visit` with each attribute in the expression, from left to right.
    pub fn for_each_attribute(&self, visit: &mut dyn FnMut(&TraceQlAttribute)) {
        match self {
            Self::Value(_) => {}
            Self::Attribute(attribute) => visit(attribute),
            Self::Not(operand) | Self::Minus(operand) => operand.for_each_attribute(visit),
            Self::All(parts) | Self::Any(parts) => parts.iter().for_each(|part| part.for_each_attribute(visit)),
            Self::Binary(_, sides) => {
                sides.0.for_each_attribute(visit);
                sides.1.for_each_attribute(visit);
            }
        }
    }
}

/// A binary operator on field expressions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FieldOperator {
    Compare(CompareOp),
    /// `=~`
    RegexMatch,
    /// `!~`
    RegexNotMatch,
    Arithmetic(ArithmeticOp),
}

/// A literal value.
#[derive(Clone, PartialEq, Debug)]
pub enum TraceQlLiteral {
    Nil,
    Bool(bool),
    Int(i64),
    Float(f64),
    Str(Arc<str>),
    /// In nanoseconds.
    Duration(i64),
    Status(StatusCode),
    Kind(SpanKind),
}

impl TraceQlLiteral {
    /// Returns the value of a keyword such as `true`, `error` or `server`.
    pub(super) fn from_keyword(word: &str) -> Option<Self> {
        Some(match word {
            "nil" => Self::Nil,
            "true" => Self::Bool(true),
            "false" => Self::Bool(false),
            "minInt" => Self::Int(i64::MIN),
            "maxInt" => Self::Int(i64::MAX),
            "ok" => Self::Status(StatusCode::OK),
            "error" => Self::Status(StatusCode::ERROR),
            "unset" => Self::Status(StatusCode::UNSET),
            "" => return None,
            kind => Self::Kind(SpanKind::from_name(kind)?),
        })
    }
}

/// An expression that evaluates to time series.
#[derive(Clone, PartialEq, Debug)]
pub enum MetricsExpr {
    Function {
        stages: Vec<TraceQlStage>,
        function: MetricsFunction,
        by: Vec<TraceQlAttribute>,
    },
    /// `topk(5)`, `bottomk(5)`
    Ranked {
        input: Box<MetricsExpr>,
        highest: bool,
        count: u64,
    },
    Filter(Box<MetricsExpr>, CompareOp, f64),
    Math(ArithmeticOp, Box<(MetricsExpr, MetricsExpr)>),
    Number(f64),
}

impl MetricsExpr {
    /// Returns a copy with `rewrite` applied to the condition of each span filter.
    pub fn map_conditions(&self, rewrite: &dyn Fn(&FieldExpr) -> FieldExpr) -> Self {
        let mut changed = self.clone();
        changed.for_each_pipeline_mut(&mut |stages| {
            stages
                .iter_mut()
                .for_each(|stage| *stage = stage.map_conditions(rewrite));
        });
        changed
    }

    /// Calls `visit` with the stages that select the spans of each function.
    fn for_each_pipeline_mut(&mut self, visit: &mut dyn FnMut(&mut Vec<TraceQlStage>)) {
        match self {
            Self::Function { stages, .. } => visit(stages),
            Self::Ranked { input, .. } | Self::Filter(input, ..) => input.for_each_pipeline_mut(visit),
            Self::Math(_, sides) => {
                sides.0.for_each_pipeline_mut(visit);
                sides.1.for_each_pipeline_mut(visit);
            }
            Self::Number(_) => {}
        }
    }
}

/// A function that is computed over the spans of each interval.
#[derive(Clone, PartialEq, Debug)]
pub enum MetricsFunction {
    Rate,
    CountOverTime,
    OverTime(TraceQlAggregateOp, TraceQlAttribute),
    Quantiles(TraceQlAttribute, Vec<f64>),
    Histogram(TraceQlAttribute),
    /// Finds the values that are more frequent in a selection of spans than in the rest. Holds the selection and the
    /// integer arguments that follow it.
    Compare(FieldExpr, Vec<i64>),
}

impl TraceQlLiteral {
    /// Returns the negated value, if this is a number or a duration.
    pub(super) fn negated(&self) -> Option<Self> {
        Some(match self {
            Self::Int(number) => Self::Int(number.checked_neg()?),
            Self::Float(number) => Self::Float(-number),
            Self::Duration(nanos) => Self::Duration(nanos.checked_neg()?),
            _ => return None,
        })
    }
}
