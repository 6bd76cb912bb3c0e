//! Parses metrics functions and the operations on their results.

use super::TraceQlParser;
use super::field::{PREC_SUM, arithmetic_op, comparison_op};
use super::pipeline::PipelineFragment;
use crate::ast::{FieldExpr, MetricsExpr, MetricsFunction, SpansetScalarExpr, TraceQlAggregateOp, TraceQlLiteral};
use crate::attribute::TraceQlAttribute;
use crate::error::{OperandError, RawParseError};
use crate::lexer::TraceQlToken;
use common_model::value::AttrValue;
use common_plan::query::ArithmeticOp;
use common_plan::query::eval::ColumnValue;

const NANOS_PER_SECOND: f64 = 1e9;

impl TraceQlParser {
    /// Parses a metrics function, if one comes next.
    pub(super) fn parse_metrics_function(&mut self) -> Result<Option<MetricsFunction>, RawParseError> {
        let aggregates = [
            ("min_over_time", TraceQlAggregateOp::Min),
            ("max_over_time", TraceQlAggregateOp::Max),
            ("avg_over_time", TraceQlAggregateOp::Avg),
            ("sum_over_time", TraceQlAggregateOp::Sum),
        ];
        let function = if self.eat_call("rate") {
            MetricsFunction::Rate
        } else if self.eat_call("count_over_time") {
            MetricsFunction::CountOverTime
        } else if self.eat_call("quantile_over_time") {
            let attribute = self.parse_numeric_attribute()?;
            self.expect(",", "`,` and a quantile such as 0.99")?;
            MetricsFunction::Quantiles(attribute, self.parse_list(Self::parse_number)?)
        } else if self.eat_call("histogram_over_time") {
            MetricsFunction::Histogram(self.parse_numeric_attribute()?)
        } else if self.eat_call("compare") {
            self.expect("{", "a selection such as `{ status = error }`")?;
            let selection = self.parse_filter()?;
            let mut args = Vec::new();
            while self.eat(",") {
                args.push(self.parse_integer()?);
            }
            MetricsFunction::Compare(selection, args)
        } else if let Some((_, op)) = aggregates.into_iter().find(|(name, _)| self.eat_call(name)) {
            MetricsFunction::OverTime(op, self.parse_numeric_attribute()?)
        } else {
            return Ok(None);
        };
        self.expect(")", "`)`")?;
        Ok(Some(function))
    }

    fn parse_numeric_attribute(&mut self) -> Result<TraceQlAttribute, RawParseError> {
        let offset = self.offset();
        let attribute = self.parse_attribute()?;
        let field = FieldExpr::Attribute(attribute.clone());
        field
            .check_number()
            .map_err(|reason| RawParseError::semantic(offset, reason))?;
        Ok(attribute)
    }

    fn parse_number(&mut self) -> Result<f64, RawParseError> {
        let offset = self.offset();
        match self.parse_fragment(PREC_SUM)? {
            PipelineFragment::Scalar(scalar) => evaluate_constant(&scalar),
            _ => None,
        }
        .ok_or_else(|| RawParseError::syntax(offset, "expected a number"))
    }

    fn parse_integer(&mut self) -> Result<i64, RawParseError> {
        match self.peek() {
            TraceQlToken::Literal(TraceQlLiteral::Int(number)) => {
                let number = *number;
                self.next += 1;
                Ok(number)
            }
            _ => Err(self.unexpected("an integer")),
        }
    }

    /// Parses `topk(5)` or `bottomk(5)`, and any comparisons after it.
    pub(super) fn parse_ranking(&mut self, input: MetricsExpr) -> Result<MetricsExpr, RawParseError> {
        let highest = self.eat_call("topk");
        if !highest && !self.eat_call("bottomk") {
            return Err(self.unexpected("topk(5) or bottomk(5)"));
        }
        let offset = self.offset();
        let count = u64::try_from(self.parse_integer()?)
            .map_err(|_| RawParseError::syntax(offset, "expected a number above 0"))?;
        self.expect(")", "`)`")?;
        if count == 0 {
            return Err(RawParseError::semantic(offset, "expected a number above 0"));
        }
        input
            .check_composable()
            .map_err(|reason| RawParseError::semantic(offset, reason))?;
        let ranked = MetricsExpr::Ranked {
            input: input.into(),
            highest,
            count,
        };
        self.parse_series_filters(ranked)
    }

    /// Parses the comparisons that follow `metrics`, and applies them.
    pub(super) fn parse_series_filters(&mut self, mut metrics: MetricsExpr) -> Result<MetricsExpr, RawParseError> {
        while let TraceQlToken::Symbol(symbol) = *self.peek()
            && comparison_op(symbol).is_some()
        {
            let offset = self.offset();
            self.next += 1;
            let left = PipelineFragment::Metrics(metrics);
            let right = self.parse_fragment(PREC_SUM)?;
            metrics = join_metrics(left, symbol, right).map_err(|reason| RawParseError::syntax(offset, reason))?;
        }
        match self.peek() {
            TraceQlToken::Symbol(symbol) if arithmetic_op(symbol).is_some() => Err(RawParseError::syntax(
                self.offset(),
                format!("`{symbol}` needs the query before it in parentheses, as in `({{ }} | rate()) * 100`"),
            )),
            _ => Ok(metrics),
        }
    }
}

/// Applies a binary operator where at least one operand is a metrics expression.
pub(super) fn join_metrics(
    left: PipelineFragment,
    symbol: &str,
    right: PipelineFragment,
) -> Result<MetricsExpr, OperandError> {
    let (left, right) = match (left, comparison_op(symbol), right) {
        (PipelineFragment::Metrics(input), Some(op), PipelineFragment::Scalar(right)) => {
            let number = match &right {
                SpansetScalarExpr::Value(TraceQlLiteral::Duration(nanos)) => Some(*nanos as f64 / NANOS_PER_SECOND),
                right => evaluate_constant(right),
            };
            let number = number.ok_or_else(|| OperandError::Unexpected {
                expected: "a number or a duration",
                found: format!("`{right}`"),
            })?;
            input.check_composable()?;
            return Ok(MetricsExpr::Filter(input.into(), op, number));
        }
        (left, _, right) => (left, right),
    };
    let op = arithmetic_op(symbol).map(|(op, _)| op);
    let op = op.filter(|op| !matches!(op, ArithmeticOp::Remainder | ArithmeticOp::Power));
    let op =
        op.ok_or_else(|| OperandError::invalid_operator(symbol, "is not valid here: metrics support only + - * /"))?;
    let side = |part: PipelineFragment| match part {
        PipelineFragment::Metrics(metrics) => metrics.check_composable().map(|()| metrics),
        PipelineFragment::Scalar(scalar) => {
            let number = evaluate_constant(&scalar).ok_or_else(|| OperandError::Unexpected {
                expected: "a number",
                found: format!("`{scalar}`"),
            })?;
            Ok(MetricsExpr::Number(number))
        }
        _ => Err(OperandError::Unexpected {
            expected: "a metrics query",
            found: "spans".to_owned(),
        }),
    };
    Ok(MetricsExpr::Math(op, Box::new((side(left)?, side(right)?))))
}

/// Evaluates a scalar that consists only of numeric literals. Returns `None` for any other scalar.
fn evaluate_constant(scalar: &SpansetScalarExpr) -> Option<f64> {
    match scalar {
        SpansetScalarExpr::Value(TraceQlLiteral::Int(number)) => Some(*number as f64),
        SpansetScalarExpr::Value(TraceQlLiteral::Float(number)) => Some(*number),
        SpansetScalarExpr::Arithmetic(op, sides) => {
            let side = |side| evaluate_constant(side).map(|number| ColumnValue::Computed(number.into()));
            match op.apply(&side(&sides.0)?, &side(&sides.1)?)? {
                ColumnValue::Computed(AttrValue::Double(number)) => Some(number),
                _ => None,
            }
        }
        SpansetScalarExpr::Value(_) | SpansetScalarExpr::Aggregate(_) | SpansetScalarExpr::Pipeline(..) => None,
    }
}

impl MetricsExpr {
    /// Fails for `compare()`, whose result cannot be used in further calculations.
    fn check_composable(&self) -> Result<(), OperandError> {
        match self {
            Self::Function {
                function: MetricsFunction::Compare(..),
                ..
            } => Err(OperandError::CompareAsOperand),
            _ => Ok(()),
        }
    }
}
