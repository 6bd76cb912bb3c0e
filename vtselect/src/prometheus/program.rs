//! The intermediate representation of a PromQL query: the selections that storage computes, and the expression that is
//! evaluated over them.

use super::label::SeriesLabels;
use super::lower::EvalSteps;
use super::selection::MetricSelection;
use common_plan::query::regexp::CaptureRegexp;
use std::collections::BTreeSet;
use vtselect_runner::query::windows::SlidingWindows;

/// A lowered query, with all selections that it needs from storage.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct PromqlProgram {
    pub(super) root: LoweredExpr,
    pub(super) selections: Vec<MetricSelection>,
    /// True if `root` contains a [`CounterExpr`].
    pub(super) has_counters: bool,
    /// True if `root` contains an [`OverTimeExpr`].
    pub(super) has_subqueries: bool,
    pub(super) warnings: BTreeSet<&'static str>,
}

/// An expression that has a value at each step.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum LoweredExpr {
    Number(f64),
    /// The evaluation time, in seconds.
    Time,
    /// The series of the selections with these indexes.
    Selected(Vec<usize>),
    /// The series of these counters, and those of the gauge selections that the same selector matches.
    Counters(Vec<CounterExpr>, Vec<usize>),
    /// A quantile that is interpolated between buckets.
    BucketQuantile(f64, Box<LoweredExpr>),
    Aggregate(Box<SeriesAggregation>),
    Binary(Box<BinaryOperation>),
    /// An elementwise function, its input, and its additional scalar arguments.
    Elementwise(ElementwiseFunction, Box<LoweredExpr>, Vec<LoweredExpr>),
    /// `vector()`: a scalar as a series without labels.
    Vector(Box<LoweredExpr>),
    /// `scalar()`: the value of a single series.
    Scalar(Box<LoweredExpr>),
    Relabel(RelabelRule, Box<LoweredExpr>),
    /// `absent()`: 1 with these labels at the steps where no series has a value.
    Absent(SeriesLabels, Box<LoweredExpr>),
    OverTime(Box<OverTimeExpr>),
    /// The `@` modifier: the expression is evaluated at the single given step, and its value is repeated at all steps.
    Pinned(Box<LoweredExpr>, EvalSteps),
}

impl LoweredExpr {
    /// Creates an operation between series with equal labels.
    pub(super) fn binary(op: OperatorKind, left: Self, right: Self) -> Self {
        Self::Binary(Box::new(BinaryOperation {
            op,
            left,
            right,
            matching: LabelGrouping::Without(Vec::new()),
            cardinality: MatchCardinality::OneToOne,
            matches_synonyms: false,
        }))
    }

    /// Drops the metric name and these labels.
    pub(super) fn without_labels(self, labels: &[&str]) -> Self {
        Self::Aggregate(Box::new(SeriesAggregation {
            op: AggregatorKind::Sum,
            by: LabelGrouping::Without(labels.iter().map(|label| (*label).to_owned()).collect()),
            input: self,
        }))
    }
}

/// The running total of a selector. Its parts are indexes of selections, or `None` for an empty time range.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct CounterExpr {
    /// From the origin to the first time at which the enclosing expression reads any counter.
    pub(super) baseline: Option<usize>,
    /// From there to the first step.
    pub(super) until_first_step: Option<usize>,
    /// From each step to the next.
    pub(super) increments: Option<usize>,
    /// The series that are 0 before their first span. Otherwise a difference would miss the first error after a quiet
    /// day. `None` if the expression handles new series itself, as in `x unless x offset 5m`.
    pub(super) zero_initialized: Option<usize>,
    /// The factor that makes the values integers. Equal totals are then equal however they were added up.
    pub(super) scale: f64,
}

/// A function that is applied to each value separately.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ElementwiseFunction {
    Negate,
    Abs,
    Sign,
    Ceil,
    Floor,
    /// Rounds to the nearest multiple of the argument.
    Round,
    /// Clamps between the two arguments.
    Clamp,
    ClampMin,
    ClampMax,
    Exp,
    Ln,
    Log2,
    Log10,
    Sqrt,
    /// The time of the step, in seconds.
    Timestamp,
    /// Interprets the value as a Unix time in seconds and extracts a part of the date.
    DatePart(DatePart),
}

/// The component that a PromQL date function extracts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DatePart {
    Minute,
    Hour,
    DayOfWeek,
    DayOfMonth,
    DayOfYear,
    DaysInMonth,
    Month,
    Year,
}

/// Derives a label from other labels: `label_replace` or `label_join`.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum RelabelRule {
    /// Applies if `pattern` matches the whole value of the label `from`. `replacement` may refer to its capture groups.
    Replace {
        label: String,
        replacement: String,
        from: String,
        pattern: CaptureRegexp,
    },
    Join {
        label: String,
        separator: String,
        from: Vec<String>,
    },
}

/// A function over a subquery. `input` is evaluated at its own `steps`, and `function` reduces each
/// window.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct OverTimeExpr {
    pub(super) function: OverTimeFunction,
    pub(super) input: LoweredExpr,
    pub(super) steps: EvalSteps,
    /// Each window includes its end and excludes its start.
    pub(super) windows: SlidingWindows,
}

/// A function that reduces the samples of a range to one value.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum OverTimeFunction {
    Average,
    Min,
    Max,
    Sum,
    Count,
    Last,
    Present,
    Quantile(f64),
    StdDev,
    Variance,
    Rate,
    Increase,
    Delta,
    /// `irate()`.
    LastRate,
    /// `idelta()`.
    LastDelta,
    Changes,
    Resets,
    Derivative,
    /// The value of the regression line this many seconds after the evaluation time.
    PredictLinear(f64),
}

/// An aggregation over groups of series.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct SeriesAggregation {
    pub(super) op: AggregatorKind,
    pub(super) by: LabelGrouping,
    pub(super) input: LoweredExpr,
}

/// A PromQL aggregation operator.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum AggregatorKind {
    Sum,
    Average,
    Min,
    Max,
    Count,
    Group,
    /// This many series with the largest values.
    TopK(usize),
    /// This many series with the smallest values.
    BottomK(usize),
    Quantile(f64),
    StdDev,
    Variance,
    /// Counts the series that have the same value, and stores the value in this label.
    CountValues(String),
}

/// The labels by which series are grouped (`by`, `without`) or matched (`on`, `ignoring`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum LabelGrouping {
    By(Vec<String>),
    Without(Vec<String>),
}

/// A binary operation.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct BinaryOperation {
    pub(super) op: OperatorKind,
    pub(super) left: LoweredExpr,
    pub(super) right: LoweredExpr,
    /// The labels that must be equal on both sides.
    pub(super) matching: LabelGrouping,
    pub(super) cardinality: MatchCardinality,
    /// True for an `or` between two names for the same spans. Series then match although their generators differ in the
    /// label of the service and in the bounds of buckets.
    pub(super) matches_synonyms: bool,
}

/// Specifies which side may have several series for one series of the other side.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum MatchCardinality {
    OneToOne,
    /// `group_left`, with the labels to copy from the right side.
    ManyToOne(Vec<String>),
    /// `group_right`, with the labels to copy from the left side.
    OneToMany(Vec<String>),
}

/// A PromQL binary operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OperatorKind {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
    /// Keeps the values for which the comparison holds or, with `bool`, returns 1 or 0.
    Compare {
        op: PromqlCompareOp,
        is_bool: bool,
    },
    And,
    Or,
    Unless,
}

/// A PromQL comparison operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PromqlCompareOp {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}
