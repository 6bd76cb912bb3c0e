//! Lowers a PromQL syntax tree to a program over stored spans. Unsupported features produce an explicit error.

mod counter_origin;
mod counters;
mod functions;
mod histograms;
mod operand_role;
mod ranges;
mod samples;
mod synonyms;

use super::error::PromApiError;
use super::program::{
    AggregatorKind, BinaryOperation, ElementwiseFunction, LabelGrouping, LoweredExpr, MatchCardinality, OperatorKind,
    PromqlCompareOp, PromqlProgram, SeriesAggregation,
};
use super::selection::{KeptLabels, MetricSelection, SelectionWindowFunction};
use common_model::time::UnixNanos;
use counters::CounterUsage;
use histograms::HistogramPart;
use operand_role::OperandRole;
use promql_parser::parser::token::{
    T_ADD, T_AVG, T_BOTTOMK, T_COUNT, T_COUNT_VALUES, T_DIV, T_EQLC, T_GROUP, T_GTE, T_GTR, T_LAND, T_LOR, T_LSS,
    T_LTE, T_LUNLESS, T_MAX, T_MIN, T_MOD, T_MUL, T_NEQ, T_POW, T_QUANTILE, T_STDDEV, T_STDVAR, T_SUB, T_SUM, T_TOPK,
    TokenType,
};
use promql_parser::parser::{
    AggregateExpr, BinModifier, BinaryExpr, Expr, LabelModifier, Offset, VectorMatchCardinality,
};
use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;
use synonyms::{DOUBLE_COUNT_WARNING, OperandOverlap, SelectedNames};
use vtselect_runner::query::windows::SlidingWindows;

/// Maximum nesting depth of a query.
const MAX_NESTING_DEPTH: usize = 64;

/// Counters and histograms lower a subexpression several times, so nesting them multiplies the work.
const MAX_LOWERED_NODES: usize = 20_000;

/// The evenly spaced times at which a query is evaluated.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct EvalSteps {
    pub(super) first: UnixNanos,
    /// Time between steps in nanoseconds. Never 0.
    pub(super) step: u64,
    pub(super) count: usize,
    /// How far a selector without a range looks back.
    pub(super) lookback: Duration,
}

impl EvalSteps {
    /// Returns the Unix time of a step in seconds.
    pub(super) fn seconds(&self, step: usize) -> f64 {
        (self.first.0 as f64 + step as f64 * self.step as f64) / 1e9
    }

    pub(super) fn last(&self) -> UnixNanos {
        let length = self.step.saturating_mul(self.count.saturating_sub(1) as u64);
        UnixNanos(self.first.0.saturating_add(length))
    }

    fn windows(&self, width: Duration, offset: Option<&Offset>) -> SlidingWindows {
        let first_end = match offset {
            None => self.first,
            Some(Offset::Pos(earlier)) => self.first.saturating_sub(*earlier),
            Some(Offset::Neg(later)) => self.first.saturating_add(*later),
        };
        SlidingWindows {
            first_end,
            step: self.step,
            count: self.count,
            width: u64::try_from(width.as_nanos()).unwrap_or(u64::MAX).max(1),
        }
    }
}

/// Lowers a query to a program.
///
/// # Errors
/// Fails if the query is invalid or uses an unsupported feature.
pub(super) fn lower(query: &Expr, steps: EvalSteps) -> Result<PromqlProgram, PromApiError> {
    lower_with_end(query, steps, steps.last())
}

/// Like [`lower`], for a query whose `end` may be after its last step.
pub(super) fn lower_with_end(query: &Expr, steps: EvalSteps, end: UnixNanos) -> Result<PromqlProgram, PromApiError> {
    let mut lowering = PromqlLowering {
        query_start: steps.first,
        query_end: end,
        steps,
        selections: Vec::new(),
        depth: 0,
        has_gaps: false,
        role: OperandRole::Value,
        node_count: 0,
        counters: CounterUsage::default(),
        has_counters: false,
        has_subqueries: false,
        histogram_part: None,
        names: SelectedNames::default(),
        is_summed: false,
        warnings: BTreeSet::new(),
    };
    let root = lowering.lower_expr(query, &KeptLabels::builtin())?;
    lowering.warnings.extend(lowering.counters.warning());
    if lowering.counters.depends_on_interval {
        lowering.warnings.insert(samples::SAMPLE_INTERVAL_WARNING);
    }
    Ok(PromqlProgram {
        root,
        selections: lowering.selections,
        has_counters: lowering.has_counters,
        has_subqueries: lowering.has_subqueries,
        warnings: lowering.warnings,
    })
}

struct PromqlLowering {
    /// The time of `@ start()`.
    query_start: UnixNanos,
    /// The time of `@ end()`.
    query_end: UnixNanos,
    /// The steps of the current subexpression.
    steps: EvalSteps,
    selections: Vec<MetricSelection>,
    depth: usize,
    /// The value of [`MetricSelection::has_gaps`] for selections in the current subexpression.
    has_gaps: bool,
    /// The role of the current subexpression.
    role: OperandRole,
    node_count: usize,
    counters: CounterUsage,
    has_counters: bool,
    has_subqueries: bool,
    /// The part of native histograms that the current subexpression computes.
    histogram_part: Option<HistogramPart>,
    /// The span metrics that the current operand has selected so far.
    names: SelectedNames,
    /// True if an enclosing `sum` adds up the values of the current subexpression.
    is_summed: bool,
    warnings: BTreeSet<&'static str>,
}

impl PromqlLowering {
    /// Lowers an expression. `label_set` specifies the labels that the series from storage must have.
    fn lower_expr(&mut self, query: &Expr, label_set: &KeptLabels) -> Result<LoweredExpr, PromApiError> {
        self.depth += 1;
        if self.depth > MAX_NESTING_DEPTH {
            return Err(PromApiError::bad_request(format!(
                "the query is nested deeper than {MAX_NESTING_DEPTH} levels"
            )));
        }
        self.node_count += 1;
        if self.node_count > MAX_LOWERED_NODES {
            return Err(PromApiError::bad_request(
                "the query has too many nested counter expressions or histogram functions",
            ));
        }
        let lowered = self.lower_with_counters(query, label_set);
        self.depth -= 1;
        lowered
    }

    fn lower_node(&mut self, query: &Expr, label_set: &KeptLabels) -> Result<LoweredExpr, PromApiError> {
        match query {
            Expr::Paren(inner) => self.lower_expr(&inner.expr, label_set),
            Expr::NumberLiteral(number) => Ok(LoweredExpr::Number(number.val)),
            Expr::Unary(unary) => Ok(LoweredExpr::Elementwise(
                ElementwiseFunction::Negate,
                Box::new(self.lower_operand(&unary.expr, &label_set.with_builtin(), self.role.negated())?),
                Vec::new(),
            )),
            Expr::VectorSelector(selector) => self.lower_selector(
                selector,
                self.steps.lookback,
                SelectionWindowFunction::Instant,
                label_set,
            ),
            Expr::MatrixSelector(_) => Err(PromApiError::bad_request(
                "a range vector must be wrapped in rate() or increase()",
            )),
            Expr::Call(call) => self.lower_call(call, label_set),
            Expr::Aggregate(aggregate) => self.lower_aggregate(aggregate, label_set),
            Expr::Binary(binary) => self.lower_binary(binary, label_set),
            Expr::StringLiteral(_) => Err(PromApiError::unsupported("a string result")),
            Expr::Subquery(_) => Err(PromApiError::bad_request(
                "a subquery must be wrapped in a range function, such as max_over_time()",
            )),
            Expr::Extension(_) => Err(PromApiError::unsupported("this expression")),
        }
    }

    fn lower_operand(
        &mut self,
        operand: &Expr,
        label_set: &KeptLabels,
        role: OperandRole,
    ) -> Result<LoweredExpr, PromApiError> {
        let outer = mem::replace(&mut self.role, role);
        let lowered = self.lower_expr(operand, label_set);
        self.role = outer;
        lowered
    }

    fn lower_aggregate(
        &mut self,
        aggregate: &AggregateExpr,
        label_set: &KeptLabels,
    ) -> Result<LoweredExpr, PromApiError> {
        let limit = || -> Result<usize, PromApiError> {
            let missing = || PromApiError::bad_request("topk() and bottomk() need a number of series");
            Ok(expect_number(aggregate.param.as_deref().ok_or_else(missing)?)?.max(0.0) as usize)
        };
        let phi = || -> Result<f64, PromApiError> {
            let missing = || PromApiError::bad_request("quantile() requires a quantile, such as 0.95");
            expect_number(aggregate.param.as_deref().ok_or_else(missing)?)
        };
        let label = || -> Result<String, PromApiError> {
            let missing = || PromApiError::bad_request("count_values() requires a label name");
            expect_label_name(aggregate.param.as_deref().ok_or_else(missing)?)
        };
        let op = match aggregate.op.id() {
            T_SUM => AggregatorKind::Sum,
            T_AVG => AggregatorKind::Average,
            T_MIN => AggregatorKind::Min,
            T_MAX => AggregatorKind::Max,
            T_COUNT => AggregatorKind::Count,
            T_GROUP => AggregatorKind::Group,
            T_TOPK => AggregatorKind::TopK(limit()?),
            T_BOTTOMK => AggregatorKind::BottomK(limit()?),
            T_QUANTILE => AggregatorKind::Quantile(phi()?),
            T_STDDEV => AggregatorKind::StdDev,
            T_STDVAR => AggregatorKind::Variance,
            T_COUNT_VALUES => AggregatorKind::CountValues(label()?),
            _ => return Err(PromApiError::unsupported(format_args!("{}()", aggregate.op))),
        };
        let mut by = match &aggregate.modifier {
            None => LabelGrouping::By(Vec::new()),
            Some(LabelModifier::Include(labels)) => LabelGrouping::By(labels.labels.clone()),
            Some(LabelModifier::Exclude(labels)) => LabelGrouping::Without(labels.labels.clone()),
        };
        self.keep_buckets_apart(&mut by, &[&aggregate.expr]);
        let label_set = match (&op, &by) {
            // Storage can compute the sum itself and return fewer series.
            (AggregatorKind::Sum | AggregatorKind::Group, LabelGrouping::By(labels)) => {
                KeptLabels::Only(labels.iter().cloned().collect())
            }
            (AggregatorKind::TopK(_) | AggregatorKind::BottomK(_), LabelGrouping::By(labels)) => {
                label_set.with_builtin().including(labels)
            }
            (_, LabelGrouping::By(labels)) => KeptLabels::builtin().including(labels),
            (_, LabelGrouping::Without(labels)) => label_set.with_builtin().excluding(labels),
        };
        let lower_input = |lowering: &mut Self| lowering.lower_expr(&aggregate.expr, &label_set);
        let was_summed = self.is_summed;
        self.is_summed = op == AggregatorKind::Sum || (was_summed && op != AggregatorKind::Count);
        let input = match op {
            AggregatorKind::Count | AggregatorKind::Group => self.ignoring_values(&aggregate.expr, lower_input)?,
            _ => lower_input(self)?,
        };
        self.is_summed = was_summed;
        Ok(LoweredExpr::Aggregate(Box::new(SeriesAggregation { op, by, input })))
    }

    fn lower_binary(&mut self, binary: &BinaryExpr, label_set: &KeptLabels) -> Result<LoweredExpr, PromApiError> {
        let modifier = binary.modifier.as_ref();
        let op = lower_operator(binary.op, modifier.is_some_and(|modifier| modifier.return_bool))?;
        if modifier.is_some_and(|modifier| modifier.fill_values != Default::default()) {
            return Err(PromApiError::unsupported("fill()"));
        }
        let mut matching = match modifier.and_then(|modifier| modifier.matching.as_ref()) {
            None => LabelGrouping::Without(Vec::new()),
            Some(LabelModifier::Include(labels)) => LabelGrouping::By(labels.labels.clone()),
            Some(LabelModifier::Exclude(labels)) => LabelGrouping::Without(labels.labels.clone()),
        };
        self.keep_buckets_apart(&mut matching, &[&binary.lhs, &binary.rhs]);
        let both = match &matching {
            LabelGrouping::By(labels) => label_set.with_builtin().including(labels),
            LabelGrouping::Without(_) => label_set.with_builtin(),
        };
        let cardinality = match_cardinality(modifier);
        let (left, right) = match &cardinality {
            MatchCardinality::OneToOne => (both.clone(), both),
            MatchCardinality::ManyToOne(included) => (both.clone().excluding(included), both.including(included)),
            MatchCardinality::OneToMany(included) => (both.clone().including(included), both.excluding(included)),
        };
        let (left_role, right_role) = self.role.operand_roles(op);
        let outer_names = mem::take(&mut self.names);
        let left_reads = self.counters.read_count();
        let left = self.lower_operand(&binary.lhs, &left, left_role)?;
        let left_names = mem::take(&mut self.names);
        let right_reads = self.counters.read_count();
        let right = self.lower_operand(&binary.rhs, &right, right_role)?;
        self.counters.record_operator(op, left_reads, right_reads);
        let is_union = op == OperatorKind::Or && matching == LabelGrouping::Without(Vec::new());
        let overlap = left_names.overlap(&self.names);
        if (is_union && overlap == OperandOverlap::DifferentLabels)
            || (op == OperatorKind::Add && overlap != OperandOverlap::None)
        {
            self.warnings.insert(DOUBLE_COUNT_WARNING);
        }
        self.names.merge(left_names);
        self.names.merge(outer_names);
        Ok(LoweredExpr::Binary(Box::new(BinaryOperation {
            op,
            left,
            right,
            matching,
            cardinality,
            matches_synonyms: is_union && overlap != OperandOverlap::None,
        })))
    }
}

fn match_cardinality(modifier: Option<&BinModifier>) -> MatchCardinality {
    match modifier.map(|modifier| &modifier.card) {
        Some(VectorMatchCardinality::ManyToOne(labels)) => MatchCardinality::ManyToOne(labels.labels.clone()),
        Some(VectorMatchCardinality::OneToMany(labels)) => MatchCardinality::OneToMany(labels.labels.clone()),
        _ => MatchCardinality::OneToOne,
    }
}

fn lower_operator(operator: TokenType, is_bool: bool) -> Result<OperatorKind, PromApiError> {
    let compare = |op| OperatorKind::Compare { op, is_bool };
    Ok(match operator.id() {
        T_ADD => OperatorKind::Add,
        T_SUB => OperatorKind::Subtract,
        T_MUL => OperatorKind::Multiply,
        T_DIV => OperatorKind::Divide,
        T_MOD => OperatorKind::Remainder,
        T_POW => OperatorKind::Power,
        T_EQLC => compare(PromqlCompareOp::Equal),
        T_NEQ => compare(PromqlCompareOp::NotEqual),
        T_LSS => compare(PromqlCompareOp::Less),
        T_LTE => compare(PromqlCompareOp::LessOrEqual),
        T_GTR => compare(PromqlCompareOp::Greater),
        T_GTE => compare(PromqlCompareOp::GreaterOrEqual),
        T_LAND => OperatorKind::And,
        T_LOR => OperatorKind::Or,
        T_LUNLESS => OperatorKind::Unless,
        _ => return Err(PromApiError::unsupported(format_args!("the operator {operator}"))),
    })
}

/// Strips enclosing parentheses.
fn strip_parens(mut query: &Expr) -> &Expr {
    while let Expr::Paren(inner) = query {
        query = &inner.expr;
    }
    query
}

fn expect_number(query: &Expr) -> Result<f64, PromApiError> {
    let not_a_number = || PromApiError::bad_request(format!("expected a number, got {query}"));
    eval_constant(query, MAX_NESTING_DEPTH).ok_or_else(not_a_number)
}

fn expect_string(query: &Expr) -> Result<&str, PromApiError> {
    match strip_parens(query) {
        Expr::StringLiteral(text) => Ok(&text.val),
        other => Err(PromApiError::bad_request(format!("expected a string, got {other}"))),
    }
}

fn expect_label_name(query: &Expr) -> Result<String, PromApiError> {
    match expect_string(query)? {
        "" => Err(PromApiError::bad_request("the name of a label is empty")),
        name => Ok(name.to_owned()),
    }
}

/// Evaluates an expression that involves no series, such as `95 / 100`.
fn eval_constant(query: &Expr, remaining_depth: usize) -> Option<f64> {
    let remaining_depth = remaining_depth.checked_sub(1)?;
    match strip_parens(query) {
        Expr::NumberLiteral(number) => Some(number.val),
        Expr::Unary(unary) => Some(-eval_constant(&unary.expr, remaining_depth)?),
        Expr::Binary(binary) => {
            let left = eval_constant(&binary.lhs, remaining_depth)?;
            let right = eval_constant(&binary.rhs, remaining_depth)?;
            let is_bool = binary.modifier.as_ref().is_some_and(|modifier| modifier.return_bool);
            lower_operator(binary.op, is_bool).ok()?.apply(left, right, left)
        }
        _ => None,
    }
}
