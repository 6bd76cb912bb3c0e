//! PromQL as a program over stored spans. What is not served says so.

mod functions;
mod ranges;

use super::error::ApiError;
use super::program::{Aggregate, Aggregator, Binary, Comparison, Each, Grouping, Many, Operator, Program, Term};
use super::selection::{Keep, Scale, Selection};
use crate::query::windows::Windows;
use common::time::UnixNanos;
use promql_parser::parser::token::{
    T_ADD, T_AVG, T_BOTTOMK, T_COUNT, T_COUNT_VALUES, T_DIV, T_EQLC, T_GROUP, T_GTE, T_GTR, T_LAND, T_LOR, T_LSS,
    T_LTE, T_LUNLESS, T_MAX, T_MIN, T_MOD, T_MUL, T_NEQ, T_POW, T_QUANTILE, T_STDDEV, T_STDVAR, T_SUB, T_SUM, T_TOPK,
    TokenType,
};
use promql_parser::parser::{
    AggregateExpr, BinModifier, BinaryExpr, Expr, LabelModifier, Offset, VectorMatchCardinality,
};
use std::time::Duration;

/// A query may be nested so deep.
const MOST_LEVELS: usize = 64;

/// The points in time that a query is computed for.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Steps {
    pub(super) first: UnixNanos,
    /// In nanoseconds, and not 0
    pub(super) step: u64,
    pub(super) count: usize,
    /// How far a selector without a range looks back
    pub(super) lookback: Duration,
}

impl Steps {
    /// The time of a step in seconds.
    pub(super) fn seconds(&self, step: usize) -> f64 {
        (self.first.0 as f64 + step as f64 * self.step as f64) / 1e9
    }

    fn last(&self) -> UnixNanos {
        let length = self.step.saturating_mul(self.count.saturating_sub(1) as u64);
        UnixNanos(self.first.0.saturating_add(length))
    }

    fn windows(&self, width: Duration, offset: Option<&Offset>) -> Windows {
        let first_end = match offset {
            None => self.first,
            Some(Offset::Pos(earlier)) => self.first.saturating_sub(*earlier),
            Some(Offset::Neg(later)) => self.first.saturating_add(*later),
        };
        Windows {
            first_end,
            step: self.step,
            count: self.count,
            width: u64::try_from(width.as_nanos()).unwrap_or(u64::MAX).max(1),
        }
    }
}

/// The program of a query.
///
/// # Errors
/// For what has no meaning, and for what is not served.
pub(super) fn lower(query: &Expr, steps: Steps) -> Result<Program, ApiError> {
    let mut lowering = Lowering {
        whole: steps,
        steps,
        selections: Vec::new(),
        level: 0,
        has_gaps: false,
    };
    let root = lowering.term(query, &Keep::own())?;
    Ok(Program {
        root,
        selections: lowering.selections,
    })
}

struct Lowering {
    /// The points in time of the query as a whole
    whole: Steps,
    /// Those that this part of it is computed for
    steps: Steps,
    selections: Vec<Selection>,
    level: usize,
    /// For the selections of this part: [`Selection::has_gaps`]
    has_gaps: bool,
}

impl Lowering {
    /// `keep` says which labels series of storage need to have here.
    fn term(&mut self, query: &Expr, keep: &Keep) -> Result<Term, ApiError> {
        self.level += 1;
        if self.level > MOST_LEVELS {
            return Err(ApiError::bad_request(format!(
                "the query is nested deeper than {MOST_LEVELS} levels"
            )));
        }
        let term = match query {
            Expr::Paren(inner) => self.term(&inner.expr, keep),
            Expr::NumberLiteral(number) => Ok(Term::Number(number.val)),
            Expr::Unary(unary) => Ok(Term::Each(
                Each::Negate,
                Box::new(self.term(&unary.expr, &keep.with_own())?),
                Vec::new(),
            )),
            Expr::VectorSelector(selector) => self.select(selector, self.steps.lookback, Scale::Latest, keep),
            Expr::MatrixSelector(_) => Err(ApiError::bad_request(
                "a range vector must be wrapped in rate() or increase()",
            )),
            Expr::Call(call) => self.call(call, keep),
            Expr::Aggregate(aggregate) => self.aggregate(aggregate, keep),
            Expr::Binary(binary) => self.binary(binary, keep),
            Expr::StringLiteral(_) => Err(ApiError::not_served("a string result")),
            Expr::Subquery(_) => Err(ApiError::bad_request(
                "a subquery must be wrapped in a range function, such as max_over_time()",
            )),
            Expr::Extension(_) => Err(ApiError::not_served("this expression")),
        };
        self.level -= 1;
        term
    }

    fn aggregate(&mut self, aggregate: &AggregateExpr, keep: &Keep) -> Result<Term, ApiError> {
        let most = || -> Result<usize, ApiError> {
            let missing = || ApiError::bad_request("topk() and bottomk() need a number of series");
            Ok(number(aggregate.param.as_deref().ok_or_else(missing)?)?.max(0.0) as usize)
        };
        let share = || -> Result<f64, ApiError> {
            let missing = || ApiError::bad_request("quantile() requires a quantile, such as 0.95");
            number(aggregate.param.as_deref().ok_or_else(missing)?)
        };
        let label = || -> Result<String, ApiError> {
            let missing = || ApiError::bad_request("count_values() requires a label name");
            label_name(aggregate.param.as_deref().ok_or_else(missing)?)
        };
        let how = match aggregate.op.id() {
            T_SUM => Aggregator::Sum,
            T_AVG => Aggregator::Average,
            T_MIN => Aggregator::Least,
            T_MAX => Aggregator::Greatest,
            T_COUNT => Aggregator::Count,
            T_GROUP => Aggregator::Group,
            T_TOPK => Aggregator::Top(most()?),
            T_BOTTOMK => Aggregator::Bottom(most()?),
            T_QUANTILE => Aggregator::Quantile(share()?),
            T_STDDEV => Aggregator::Deviation,
            T_STDVAR => Aggregator::Variance,
            T_COUNT_VALUES => Aggregator::CountValues(label()?),
            _ => return Err(ApiError::not_served(format_args!("{}()", aggregate.op))),
        };
        let by = match &aggregate.modifier {
            None => Grouping::These(Vec::new()),
            Some(LabelModifier::Include(labels)) => Grouping::These(labels.labels.clone()),
            Some(LabelModifier::Exclude(labels)) => Grouping::AllBut(labels.labels.clone()),
        };
        let keep = match (&how, &by) {
            // Storage sums up as well: fewer series come.
            (Aggregator::Sum | Aggregator::Group, Grouping::These(labels)) => {
                Keep::These(labels.iter().cloned().collect())
            }
            (Aggregator::Top(_) | Aggregator::Bottom(_), Grouping::These(labels)) => keep.with_own().and(labels),
            (_, Grouping::These(labels)) => Keep::own().and(labels),
            (_, Grouping::AllBut(labels)) => keep.with_own().but(labels),
        };
        let of = self.term(&aggregate.expr, &keep)?;
        Ok(Term::Aggregate(Box::new(Aggregate { how, by, of })))
    }

    fn binary(&mut self, binary: &BinaryExpr, keep: &Keep) -> Result<Term, ApiError> {
        let modifier = binary.modifier.as_ref();
        let how = operator(binary.op, modifier.is_some_and(|modifier| modifier.return_bool))?;
        if modifier.is_some_and(|modifier| modifier.fill_values != Default::default()) {
            return Err(ApiError::not_served("fill()"));
        }
        let matching = match modifier.and_then(|modifier| modifier.matching.as_ref()) {
            None => Grouping::AllBut(Vec::new()),
            Some(LabelModifier::Include(labels)) => Grouping::These(labels.labels.clone()),
            Some(LabelModifier::Exclude(labels)) => Grouping::AllBut(labels.labels.clone()),
        };
        let both = match &matching {
            Grouping::These(labels) => keep.with_own().and(labels),
            Grouping::AllBut(_) => keep.with_own(),
        };
        let many = many(modifier);
        let (left, right) = match &many {
            Many::Neither => (both.clone(), both),
            Many::Left(taken) => (both.clone().but(taken), both.and(taken)),
            Many::Right(taken) => (both.clone().and(taken), both.but(taken)),
        };
        Ok(Term::Binary(Box::new(Binary {
            how,
            left: self.term(&binary.lhs, &left)?,
            right: self.term(&binary.rhs, &right)?,
            matching,
            many,
        })))
    }
}

fn many(modifier: Option<&BinModifier>) -> Many {
    match modifier.map(|modifier| &modifier.card) {
        Some(VectorMatchCardinality::ManyToOne(labels)) => Many::Left(labels.labels.clone()),
        Some(VectorMatchCardinality::OneToMany(labels)) => Many::Right(labels.labels.clone()),
        _ => Many::Neither,
    }
}

fn operator(operator: TokenType, is_bool: bool) -> Result<Operator, ApiError> {
    let compare = |how| Operator::Compare { how, is_bool };
    Ok(match operator.id() {
        T_ADD => Operator::Add,
        T_SUB => Operator::Subtract,
        T_MUL => Operator::Multiply,
        T_DIV => Operator::Divide,
        T_MOD => Operator::Remainder,
        T_POW => Operator::Power,
        T_EQLC => compare(Comparison::Equal),
        T_NEQ => compare(Comparison::NotEqual),
        T_LSS => compare(Comparison::Less),
        T_LTE => compare(Comparison::AtMost),
        T_GTR => compare(Comparison::Greater),
        T_GTE => compare(Comparison::AtLeast),
        T_LAND => Operator::And,
        T_LOR => Operator::Or,
        T_LUNLESS => Operator::Unless,
        _ => return Err(ApiError::not_served(format_args!("the operator {operator}"))),
    })
}

/// What parentheses stand around.
fn bare(mut query: &Expr) -> &Expr {
    while let Expr::Paren(inner) = query {
        query = &inner.expr;
    }
    query
}

fn number(query: &Expr) -> Result<f64, ApiError> {
    let other = || ApiError::bad_request(format!("expected a number, got {query}"));
    constant(query, MOST_LEVELS).ok_or_else(other)
}

fn text(query: &Expr) -> Result<&str, ApiError> {
    match bare(query) {
        Expr::StringLiteral(text) => Ok(&text.val),
        other => Err(ApiError::bad_request(format!("expected a string, got {other}"))),
    }
}

fn label_name(query: &Expr) -> Result<String, ApiError> {
    match text(query)? {
        "" => Err(ApiError::bad_request("the name of a label is empty")),
        name => Ok(name.to_owned()),
    }
}

/// What an expression without series is worth, such as `95 / 100`.
fn constant(query: &Expr, levels: usize) -> Option<f64> {
    let levels = levels.checked_sub(1)?;
    match bare(query) {
        Expr::NumberLiteral(number) => Some(number.val),
        Expr::Unary(unary) => Some(-constant(&unary.expr, levels)?),
        Expr::Binary(binary) => {
            let (left, right) = (constant(&binary.lhs, levels)?, constant(&binary.rhs, levels)?);
            let is_bool = binary.modifier.as_ref().is_some_and(|modifier| modifier.return_bool);
            operator(binary.op, is_bool).ok()?.of(left, right, left)
        }
        _ => None,
    }
}
