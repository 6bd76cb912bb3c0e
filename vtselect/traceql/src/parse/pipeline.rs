//! Parses pipelines: the stages between `|` and the operators that join their operands. A parenthesized operand can be
//! of any kind, so the meaning of an operator is only decided once both operands are parsed.

use super::TraceQlParser;
use super::field::{PREC_COMPARISON, PREC_LOGICAL, PREC_SUM, arithmetic_op, comparison_op};
use crate::ast::{
    FieldExpr, LinkDirection, LinkedSides, MetricsExpr, MetricsFunction, SpansetExpr, SpansetOp, SpansetScalarExpr,
    TraceQlAggregate, TraceQlAggregateOp, TraceQlBody, TraceQlHint, TraceQlLiteral, TraceQlQuery, TraceQlStage,
};
use crate::attribute::TraceQlAttribute;
use crate::error::{OperandError, RawParseError};
use crate::lexer::TraceQlToken;
use common_plan::query::traces::{RelationMode, SpanRelation};
use common_plan::query::{ArithmeticOp, CompareOp};

/// A parsed operand or subexpression of a pipeline.
#[derive(Debug)]
pub(super) enum PipelineFragment {
    Spans(SpansetExpr),
    /// A stage that is not a spanset, or several stages.
    Stages(Vec<TraceQlStage>),
    /// A comparison of scalars. It needs parentheses to be the operand of a spanset operator.
    Comparison(TraceQlStage),
    Scalar(SpansetScalarExpr),
    Metrics(MetricsExpr),
}

/// An operand in a list such as `a || b || c`.
struct ChainOperand {
    fragment: PipelineFragment,
    height: usize,
    /// The byte offset at which errors are reported.
    operator_offset: usize,
}

const AGGREGATE_OPS: [TraceQlAggregateOp; 4] = [
    TraceQlAggregateOp::Min,
    TraceQlAggregateOp::Max,
    TraceQlAggregateOp::Avg,
    TraceQlAggregateOp::Sum,
];

const EXPECTED_OPERAND: &str =
    "a set of spans such as `{ status = error }`, a number such as `count()`, or a query in parentheses";

/// Returns the spanset operator for `symbol` and its precedence. The symbol has the same precedence in all other
/// contexts.
fn spanset_op(symbol: &str) -> Option<(SpansetOp, u8)> {
    let link = match symbol {
        "->>" => Some((LinkDirection::ToRight, LinkedSides::Right)),
        "<<-" => Some((LinkDirection::ToLeft, LinkedSides::Right)),
        "&->>" => Some((LinkDirection::ToRight, LinkedSides::Both)),
        "&<<-" => Some((LinkDirection::ToLeft, LinkedSides::Both)),
        _ => None,
    };
    if let Some((link, sides)) = link {
        return Some((SpansetOp::Linked(link, sides), PREC_COMPARISON));
    }
    let (mode, relation) = match symbol.split_at_checked(1) {
        _ if symbol == "&&" => return Some((SpansetOp::And, PREC_LOGICAL)),
        _ if symbol == "||" => return Some((SpansetOp::Or, PREC_LOGICAL)),
        Some(("!", relation)) => (RelationMode::Unrelated, relation),
        Some(("&", relation)) => (RelationMode::Both, relation),
        _ => (RelationMode::Related, symbol),
    };
    let relation = match relation {
        ">" => SpanRelation::Child,
        "<" => SpanRelation::Parent,
        ">>" => SpanRelation::Descendant,
        "<<" => SpanRelation::Ancestor,
        "~" => SpanRelation::Sibling,
        _ => return None,
    };
    Some((SpansetOp::Structural(relation, mode), PREC_COMPARISON))
}

/// Returns the symbol and precedence of an operator between pipeline operands.
fn operator_precedence(token: &TraceQlToken) -> Option<(&'static str, u8)> {
    let TraceQlToken::Symbol(symbol) = token else {
        return None;
    };
    let spanset_precedence = spanset_op(symbol).map(|(_, precedence)| precedence);
    let precedence = spanset_precedence
        .or(comparison_op(symbol).map(|_| PREC_COMPARISON))
        .or(arithmetic_op(symbol).map(|(_, precedence)| precedence));
    Some((symbol, precedence?))
}

impl TraceQlParser {
    pub(super) fn parse_query(&mut self) -> Result<TraceQlQuery, RawParseError> {
        let start = self.offset();
        let body = match self.parse_pipeline()? {
            PipelineFragment::Metrics(metrics) => TraceQlBody::Metrics(metrics),
            PipelineFragment::Scalar(_) if *self.peek() != TraceQlToken::End => {
                return Err(self.unexpected("a comparison such as `> 1` after a number"));
            }
            part => TraceQlBody::Traces(into_stages(part).map_err(|reason| RawParseError::syntax(start, reason))?),
        };
        let mut hints = Vec::new();
        let mut expected = "`|`, an operator or the end of the query";
        if self.eat_call("with") {
            hints = self.parse_list(Self::parse_hint)?;
            self.expect(")", "`,` or `)`")?;
            expected = "the end of the query after with(...)";
        }
        self.expect_end(expected)?;
        Ok(TraceQlQuery { body, hints })
    }

    fn parse_hint(&mut self) -> Result<TraceQlHint, RawParseError> {
        let TraceQlToken::Word(name) = self.peek().clone() else {
            return Err(self.unexpected("a hint such as most_recent=true"));
        };
        self.next += 1;
        self.expect("=", "`=`")?;
        let offset = self.offset();
        match self.parse_field(PREC_SUM)? {
            FieldExpr::Value(value) => Ok(TraceQlHint { name, value }),
            field => Err(RawParseError::expected(offset, "a value", format!("`{field}`"))),
        }
    }

    /// Parses stages separated by `|`.
    fn parse_pipeline(&mut self) -> Result<PipelineFragment, RawParseError> {
        let offset = self.offset();
        let mut pipeline = match self.parse_named_stage()? {
            Some(TraceQlStage::Coalesce) => {
                return Err(RawParseError::syntax(
                    offset,
                    "coalesce() merges groups: expected a grouping stage before it",
                ));
            }
            Some(stage) => PipelineFragment::Stages(vec![stage]),
            None => self.parse_fragment(0)?,
        };
        while self.at_symbol("|") {
            let offset = self.offset();
            self.next += 1;
            pipeline = match pipeline {
                PipelineFragment::Metrics(metrics) => PipelineFragment::Metrics(self.parse_ranking(metrics)?),
                part => {
                    let stages = into_stages(part).map_err(|reason| RawParseError::syntax(offset, reason))?;
                    self.parse_after_pipe(stages)?
                }
            };
        }
        Ok(pipeline)
    }

    /// Parses the element after a `|`, which follows the stages in `before`.
    fn parse_after_pipe(&mut self, mut before: Vec<TraceQlStage>) -> Result<PipelineFragment, RawParseError> {
        if let Some(function) = self.parse_metrics_function()? {
            // `compare()` already covers all attributes, and does not support `by`.
            let by = if !matches!(function, MetricsFunction::Compare(..)) && self.eat_call("by") {
                self.parse_attribute_list()?
            } else {
                Vec::new()
            };
            let metrics = MetricsExpr::Function {
                stages: before,
                function,
                by,
            };
            return self.parse_series_filters(metrics).map(PipelineFragment::Metrics);
        }
        if let Some(stage) = self.parse_named_stage()? {
            before.push(stage);
            return Ok(PipelineFragment::Stages(before));
        }
        let offset = self.offset();
        match self.parse_fragment(0)? {
            PipelineFragment::Spans(spans) => before.push(TraceQlStage::Spans(spans)),
            PipelineFragment::Stages(stages) => before.extend(stages),
            PipelineFragment::Comparison(stage) => before.push(stage),
            PipelineFragment::Scalar(scalar) if scalar.depends_on_spans() => {
                let scalar = SpansetScalarExpr::Pipeline(before, scalar.into());
                return Ok(PipelineFragment::Scalar(scalar));
            }
            PipelineFragment::Scalar(_) | PipelineFragment::Metrics(_) => {
                return Err(RawParseError::expected(offset, "a stage", "a number"));
            }
        }
        Ok(PipelineFragment::Stages(before))
    }

    /// Parses `by(...)`, `select(...)` or `coalesce()`, if one comes next.
    fn parse_named_stage(&mut self) -> Result<Option<TraceQlStage>, RawParseError> {
        if self.eat_call("by") {
            let start = self.offset();
            let by = self.parse_field(0)?;
            self.expect(")", "an operator, or `)`")?;
            by.check_depends_on_spans()
                .map_err(|reason| RawParseError::semantic(start, reason))?;
            return Ok(Some(TraceQlStage::GroupBy(by)));
        }
        if self.eat_call("select") {
            return Ok(Some(TraceQlStage::Select(self.parse_attribute_list()?)));
        }
        if self.eat_call("coalesce") {
            self.expect(")", "`)`")?;
            return Ok(Some(TraceQlStage::Coalesce));
        }
        Ok(None)
    }

    /// Parses a list of attributes and the closing parenthesis.
    fn parse_attribute_list(&mut self) -> Result<Vec<TraceQlAttribute>, RawParseError> {
        let attributes = self.parse_list(Self::parse_attribute)?;
        self.expect(")", "`,` or `)`")?;
        Ok(attributes)
    }

    /// Parses an expression whose operators have at least `min_precedence`.
    pub(super) fn parse_fragment(&mut self, min_precedence: u8) -> Result<PipelineFragment, RawParseError> {
        let mut left = self.parse_operand()?;
        while let Some((symbol, precedence)) =
            operator_precedence(self.peek()).filter(|(_, precedence)| *precedence >= min_precedence)
        {
            let first = self.chain_operand(left, self.offset());
            let mut rest = Vec::new();
            // Only `&&` and `||` are associative.
            while rest.is_empty() || precedence == PREC_LOGICAL && self.at_symbol(symbol) {
                let offset = self.offset();
                self.next += 1;
                let right = self.nested(|parser| parser.parse_fragment(precedence + u8::from(symbol != "^")))?;
                rest.push(self.chain_operand(right, offset));
            }
            left = self.join_chain(first, symbol, rest)?;
        }
        Ok(left)
    }

    /// Adds its height to the fragment that was parsed last.
    fn chain_operand(&self, fragment: PipelineFragment, operator_offset: usize) -> ChainOperand {
        ChainOperand {
            fragment,
            height: self.height,
            operator_offset,
        }
    }

    /// Joins the operands of one operator into a balanced tree, so that a long list is not a deep one.
    fn join_chain(
        &mut self,
        first: ChainOperand,
        symbol: &str,
        mut rest: Vec<ChainOperand>,
    ) -> Result<PipelineFragment, RawParseError> {
        let mut second_half = rest.split_off(rest.len() / 2).into_iter();
        let Some(middle) = second_half.next() else {
            self.height = first.height;
            return Ok(first.fragment);
        };
        let offset = middle.operator_offset;
        let left = self.join_chain(first, symbol, rest)?;
        let left_height = self.height;
        let right = self.join_chain(middle, symbol, second_half.collect())?;
        self.add_tree_level(left_height)?;
        join_fragments(left, symbol, right).map_err(|reason| RawParseError::syntax(offset, reason))
    }

    fn parse_operand(&mut self) -> Result<PipelineFragment, RawParseError> {
        self.height = 0;
        if self.eat("{") {
            return Ok(PipelineFragment::Spans(SpansetExpr::Filter(self.parse_filter()?)));
        }
        if self.eat("(") {
            let inner = self.nested(Self::parse_pipeline)?;
            self.expect(")", "`|`, an operator, or `)`")?;
            return Ok(match inner {
                PipelineFragment::Comparison(stage) => PipelineFragment::Stages(vec![stage]),
                inner => inner,
            });
        }
        if self.at_symbol("-") {
            let offset = self.offset();
            self.next += 1;
            let PipelineFragment::Scalar(scalar) = self.nested(Self::parse_operand)? else {
                return Err(RawParseError::syntax(offset, "`-` is only valid before a number"));
            };
            let negated = match &scalar {
                SpansetScalarExpr::Value(value) => value.negated().map(SpansetScalarExpr::Value),
                _ => None,
            };
            let from_zero = |operand| {
                SpansetScalarExpr::Arithmetic(
                    ArithmeticOp::Subtract,
                    Box::new((SpansetScalarExpr::Value(TraceQlLiteral::Int(0)), operand)),
                )
            };
            return Ok(PipelineFragment::Scalar(negated.unwrap_or_else(|| from_zero(scalar))));
        }
        match self.peek().clone() {
            TraceQlToken::Literal(
                value @ (TraceQlLiteral::Int(_) | TraceQlLiteral::Float(_) | TraceQlLiteral::Duration(_)),
            ) => {
                self.next += 1;
                Ok(PipelineFragment::Scalar(SpansetScalarExpr::Value(value)))
            }
            _ => match self.parse_aggregate()? {
                Some(aggregate) => Ok(PipelineFragment::Scalar(SpansetScalarExpr::Aggregate(aggregate))),
                None => Err(self.unexpected(EXPECTED_OPERAND)),
            },
        }
    }

    fn parse_aggregate(&mut self) -> Result<Option<TraceQlAggregate>, RawParseError> {
        if self.eat_call("count") {
            self.expect(")", "`)`: count() takes no argument")?;
            return Ok(Some(TraceQlAggregate::Count));
        }
        let Some(op) = AGGREGATE_OPS.into_iter().find(|op| self.eat_call(op.name())) else {
            return Ok(None);
        };
        let start = self.offset();
        let field = self.nested(|parser| parser.parse_field(0))?;
        self.expect(")", "an operator, or `)`")?;
        field
            .check_number()
            .and_then(|()| field.check_depends_on_spans())
            .map_err(|reason| RawParseError::semantic(start, reason))?;
        Ok(Some(TraceQlAggregate::Field(op, field)))
    }
}

/// Converts a fragment to pipeline stages.
fn into_stages(part: PipelineFragment) -> Result<Vec<TraceQlStage>, OperandError> {
    match part {
        PipelineFragment::Spans(spans) => Ok(vec![TraceQlStage::Spans(spans)]),
        PipelineFragment::Stages(stages) => Ok(stages),
        PipelineFragment::Comparison(stage) => Ok(vec![stage]),
        PipelineFragment::Scalar(scalar) => Err(OperandError::BareScalar(scalar.to_string())),
        PipelineFragment::Metrics(metrics) => Err(OperandError::Unexpected {
            expected: "spans",
            found: format!("a metrics query: `{metrics}`"),
        }),
    }
}

fn join_fragments(
    left: PipelineFragment,
    symbol: &str,
    right: PipelineFragment,
) -> Result<PipelineFragment, OperandError> {
    let invalid_operator = |reason| Err(OperandError::invalid_operator(symbol, reason));
    Ok(match (left, right) {
        (PipelineFragment::Comparison(_), _) | (_, PipelineFragment::Comparison(_)) => {
            return invalid_operator("combines spansets: put a numeric comparison such as `count() > 3` after `|`");
        }
        (PipelineFragment::Scalar(left), PipelineFragment::Scalar(right)) => return join_scalars(left, symbol, right),
        (
            left @ (PipelineFragment::Spans(_) | PipelineFragment::Stages(_)),
            right @ (PipelineFragment::Spans(_) | PipelineFragment::Stages(_)),
        ) => {
            let Some((op, _)) = spanset_op(symbol) else {
                return invalid_operator("is not valid between spans and spans");
            };
            PipelineFragment::Spans(SpansetExpr::Combined(
                op,
                Box::new((into_spanset(left)?, into_spanset(right)?)),
            ))
        }
        (
            left @ (PipelineFragment::Metrics(_) | PipelineFragment::Scalar(_)),
            right @ (PipelineFragment::Metrics(_) | PipelineFragment::Scalar(_)),
        ) => PipelineFragment::Metrics(super::metrics::join_metrics(left, symbol, right)?),
        (PipelineFragment::Spans(_) | PipelineFragment::Stages(_), _) => {
            return invalid_operator("is not valid between spans and a number");
        }
        (_, PipelineFragment::Spans(_) | PipelineFragment::Stages(_)) => {
            return invalid_operator("is not valid between a number and spans");
        }
    })
}

fn into_spanset(part: PipelineFragment) -> Result<SpansetExpr, OperandError> {
    match part {
        PipelineFragment::Spans(spans) => Ok(spans),
        part => into_stages(part).map(SpansetExpr::Pipeline),
    }
}

fn join_scalars(
    left: SpansetScalarExpr,
    symbol: &str,
    right: SpansetScalarExpr,
) -> Result<PipelineFragment, OperandError> {
    if let Some((op, _)) = arithmetic_op(symbol) {
        return match (left.is_pipeline(), right.is_pipeline()) {
            (true, false) | (false, true) => Err(OperandError::MixedAggregateArithmetic),
            _ => Ok(PipelineFragment::Scalar(SpansetScalarExpr::Arithmetic(
                op,
                Box::new((left, right)),
            ))),
        };
    }
    let op: CompareOp =
        comparison_op(symbol).ok_or_else(|| OperandError::invalid_operator(symbol, "is not valid between numbers"))?;
    if !left.depends_on_spans() && !right.depends_on_spans() {
        return Err(OperandError::ConstantComparison(format!("{left} {symbol} {right}")));
    }
    let is_comparable = match (left.is_pipeline(), right.is_pipeline()) {
        (true, false) => matches!(right, SpansetScalarExpr::Value(_)),
        (false, true) => false,
        _ => true,
    };
    if is_comparable {
        Ok(PipelineFragment::Comparison(TraceQlStage::ScalarFilter(
            left, op, right,
        )))
    } else {
        Err(OperandError::MixedAggregateComparison)
    }
}

impl SpansetScalarExpr {
    fn depends_on_spans(&self) -> bool {
        match self {
            Self::Value(_) => false,
            Self::Aggregate(_) | Self::Pipeline(..) => true,
            Self::Arithmetic(_, sides) => sides.0.depends_on_spans() || sides.1.depends_on_spans(),
        }
    }

    /// Returns true if the scalar is computed from parenthesized queries.
    fn is_pipeline(&self) -> bool {
        match self {
            Self::Value(_) | Self::Aggregate(_) => false,
            Self::Pipeline(..) => true,
            Self::Arithmetic(_, sides) => sides.0.is_pipeline() || sides.1.is_pipeline(),
        }
    }
}
