//! Decides from the form of an expression whether it depends on the time at which its counters start. The values cannot
//! decide that, or an alert would change its meaning between two evaluations.

use crate::prometheus::program::{
    AggregatorKind, BinaryOperation, ElementwiseFunction, LoweredExpr, OperatorKind, OverTimeFunction,
};

/// True if the expression selects the same series, and computes the same differences, for any origin.
pub(super) fn origin_cancels_out(expr: &LoweredExpr) -> bool {
    origin_factor(expr).is_some_and(is_zero)
}

fn is_zero(factor: f64) -> bool {
    factor.abs() < 1e-15
}

/// Returns by how much the value grows if each counter starts higher by one. `None` if that is not a constant.
fn origin_factor(expr: &LoweredExpr) -> Option<f64> {
    let nonlinear = |input| origin_cancels_out(input).then_some(0.0);
    match expr {
        LoweredExpr::Counters(..) => Some(1.0),
        LoweredExpr::Number(_) | LoweredExpr::Time | LoweredExpr::Selected(_) | LoweredExpr::Absent(..) => Some(0.0),
        LoweredExpr::Vector(input)
        | LoweredExpr::Scalar(input)
        | LoweredExpr::Relabel(_, input)
        | LoweredExpr::Pinned(input, _) => origin_factor(input),
        LoweredExpr::Elementwise(function, input, _) => match function {
            ElementwiseFunction::Negate => Some(-origin_factor(input)?),
            // These leave a count as it is.
            ElementwiseFunction::Abs
            | ElementwiseFunction::Ceil
            | ElementwiseFunction::Floor
            | ElementwiseFunction::Round
            | ElementwiseFunction::ClampMin => origin_factor(input),
            _ => nonlinear(input),
        },
        LoweredExpr::BucketQuantile(_, input) => nonlinear(input),
        LoweredExpr::Aggregate(aggregation) => match aggregation.op {
            AggregatorKind::Count | AggregatorKind::Group => Some(0.0),
            AggregatorKind::StdDev | AggregatorKind::Variance | AggregatorKind::CountValues(_) => {
                nonlinear(&aggregation.input)
            }
            _ => origin_factor(&aggregation.input),
        },
        LoweredExpr::OverTime(over_time) => match over_time.function {
            OverTimeFunction::Count | OverTimeFunction::Present => Some(0.0),
            OverTimeFunction::Rate
            | OverTimeFunction::Increase
            | OverTimeFunction::Delta
            | OverTimeFunction::LastRate
            | OverTimeFunction::LastDelta
            | OverTimeFunction::Changes
            | OverTimeFunction::Resets
            | OverTimeFunction::Derivative => origin_factor(&over_time.input).map(|_| 0.0),
            OverTimeFunction::Average
            | OverTimeFunction::Min
            | OverTimeFunction::Max
            | OverTimeFunction::Last
            | OverTimeFunction::Quantile(_)
            | OverTimeFunction::PredictLinear(_) => origin_factor(&over_time.input),
            // The spread of a counter measures the length of the range, and not how much the traffic varies.
            OverTimeFunction::Sum | OverTimeFunction::StdDev | OverTimeFunction::Variance => {
                nonlinear(&over_time.input)
            }
        },
        LoweredExpr::Binary(binary) => binary_origin_factor(binary),
    }
}

fn binary_origin_factor(binary: &BinaryOperation) -> Option<f64> {
    let left = origin_factor(&binary.left)?;
    let right = origin_factor(&binary.right)?;
    match (binary.op, &binary.left, &binary.right) {
        (OperatorKind::Add, ..) => Some(left + right),
        (OperatorKind::Subtract, ..) => Some(left - right),
        _ if is_zero(left) && is_zero(right) => Some(0.0),
        (OperatorKind::Multiply, LoweredExpr::Number(number), _) => Some(number * right),
        (OperatorKind::Multiply, _, LoweredExpr::Number(number)) => Some(left * number),
        (OperatorKind::Divide, _, LoweredExpr::Number(number)) => Some(left / number),
        (OperatorKind::Compare { .. }, ..) if is_zero(left - right) => Some(0.0),
        (OperatorKind::Compare { is_bool: false, .. }, _, LoweredExpr::Number(_)) => Some(left),
        // `x > bool 0` only tests that the series has any spans.
        (OperatorKind::Compare { .. }, _, LoweredExpr::Number(number)) if is_zero(*number) => Some(0.0),
        // Only new series remain, and those have no earlier spans.
        (OperatorKind::Unless, ..) if !is_zero(right) => Some(0.0),
        (OperatorKind::And | OperatorKind::Or | OperatorKind::Unless, ..) => Some(left),
        _ => None,
    }
}
