//! Filters: boolean expressions over predicates on columns.

use super::text_filter::TextFilter;
use super::{Column, CompareOp, FieldSearch, SpanExpr, SpanField, TextMatch};
use crate::contract::QueryError;
use common_model::depth;
use common_model::value::AttrValue;
use serde::{Deserialize, Serialize};

/// A condition on one value. A row without the value matches no predicate except [`Predicate::Field`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Predicate {
    /// The value is present.
    Exists,
    /// The same type and value: `Int(1)` does not equal `Str("1")`, nor `Double(1.0)`.
    Is(AttrValue),
    /// The value's string form matches, regardless of its type: `123` finds both the int 123 and the string "123".
    Text(TextMatch),
    /// An int or double within both bounds, inclusive. Other types do not match.
    Number { min: f64, max: f64 },
    /// An int (also times and durations, as unsigned 64-bit numbers) within both bounds, inclusive.
    Int { min: i128, max: i128 },
    /// The field's string form ([`super::field_text()`]) matches the text filter. A missing value counts as the empty
    /// string.
    Field(TextFilter),
    /// Compares the value with a constant: see [`CompareOp::evaluate`].
    Compare(CompareOp, AttrValue),
    /// A matching string, or a list that contains one. A map, or a list that contains a map, also matches by its JSON
    /// form.
    Like(TextMatch),
    /// A string that does not match, or a list of only such strings. A map, or a list that contains a map, matches if
    /// [`Self::Like`] does not.
    Unlike(TextMatch),
}

/// A condition on one span.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SpanFilter {
    /// Every span.
    All,
    /// No span.
    None,
    #[serde(deserialize_with = "depth::bounded")]
    And(Vec<SpanFilter>),
    #[serde(deserialize_with = "depth::bounded")]
    Or(Vec<SpanFilter>),
    #[serde(deserialize_with = "depth::bounded")]
    Not(Box<SpanFilter>),
    Test(Column, Predicate),
    /// The predicate matches a value of the expression.
    #[serde(deserialize_with = "depth::bounded")]
    Value(Box<(SpanExpr, Predicate)>),
    /// Compares the values of two expressions.
    #[serde(deserialize_with = "depth::bounded")]
    Compare(Box<(SpanExpr, CompareOp, SpanExpr)>),
    /// One of many fields matches. It needs the whole span, so it is not allowed inside an expression.
    #[serde(deserialize_with = "depth::bounded")]
    AnyField(Box<FieldSearch>),
}

impl SpanFilter {
    pub fn text_equals(column: Column, text: &str) -> Self {
        Self::Test(column, Predicate::Text(TextMatch::Equals(text.into())))
    }

    /// Matches spans whose `field` is within both bounds, inclusive.
    pub fn between(field: SpanField, min: impl Into<i128>, max: impl Into<i128>) -> Self {
        let min = min.into();
        let max = max.into();
        Self::Test(Column::Field(field), Predicate::Int { min, max })
    }

    /// Matches spans without a parent span id.
    pub fn without_parent() -> Self {
        !Self::Test(Column::Field(SpanField::ParentSpanId), Predicate::Exists)
    }

    /// Builds a comparison in the form that stores evaluate most efficiently: if one side is a constant and the other a
    /// column, column statistics can prune blocks.
    pub fn compare(left: impl Into<SpanExpr>, op: CompareOp, right: impl Into<SpanExpr>) -> Self {
        match (left.into(), right.into()) {
            (SpanExpr::Value(value), right) if !matches!(right, SpanExpr::Value(_)) => {
                Self::value(right, Predicate::Compare(op.mirrored(), value))
            }
            (left, SpanExpr::Value(value)) => Self::value(left, Predicate::Compare(op, value)),
            (left, right) => Self::Compare(Box::new((left, op, right))),
        }
    }

    /// Builds a predicate on an expression, decomposed into predicates on columns if possible.
    pub fn value(expr: impl Into<SpanExpr>, predicate: Predicate) -> Self {
        match expr.into() {
            SpanExpr::Column(column) => Self::Test(column, predicate),
            // Only `Predicate::Field` can match a missing value.
            SpanExpr::Any(parts) if !matches!(predicate, Predicate::Field(_)) => Self::any(
                parts
                    .into_iter()
                    .map(|part| Self::value(part, predicate.clone()))
                    .collect(),
            ),
            SpanExpr::First(parts) if !matches!(predicate, Predicate::Field(_)) => {
                let mut missing = Self::All;
                let mut alternatives = Vec::with_capacity(parts.len());
                for part in parts {
                    let exists = Self::value(part.clone(), Predicate::Exists);
                    alternatives.push(missing.clone().and(Self::value(part, predicate.clone())));
                    missing = missing.and(!exists);
                }
                Self::any(alternatives)
            }
            SpanExpr::When(args) if !matches!(predicate, Predicate::Field(_)) => {
                args.0.and(Self::value(args.1, predicate))
            }
            expr => Self::Value(Box::new((expr, predicate))),
        }
    }

    /// True if the filter needs more than the span's own columns. It is then only allowed in trace-level conditions.
    pub fn needs_trace(&self) -> bool {
        self.any_expr(SpanExpr::needs_trace)
    }

    /// True if `test` accepts one of the outermost expressions in the filter.
    pub(super) fn any_expr(&self, test: fn(&SpanExpr) -> bool) -> bool {
        match self {
            Self::All | Self::None | Self::Test(..) | Self::AnyField(_) => false,
            Self::And(filters) | Self::Or(filters) => filters.iter().any(|filter| filter.any_expr(test)),
            Self::Not(filter) => filter.any_expr(test),
            Self::Value(value) => test(&value.0),
            Self::Compare(sides) => test(&sides.0) || test(&sides.2),
        }
    }

    /// True if the filter has a [`Self::AnyField`], and so reads columns that it does not name.
    pub fn searches_fields(&self) -> bool {
        match self {
            Self::AnyField(_) => true,
            Self::And(filters) | Self::Or(filters) => filters.iter().any(Self::searches_fields),
            Self::Not(filter) => filter.searches_fields(),
            Self::All | Self::None | Self::Test(..) | Self::Value(_) | Self::Compare(_) => false,
        }
    }

    /// Calls `visit` for each column that is read from the span, its parent or the root span. These are all that the
    /// filter reads, unless it [searches fields](Self::searches_fields).
    pub fn for_each_column(&self, visit: &mut dyn FnMut(&Column)) {
        match self {
            Self::All | Self::None | Self::AnyField(_) => {}
            Self::And(filters) | Self::Or(filters) => filters.iter().for_each(|filter| filter.for_each_column(visit)),
            Self::Not(filter) => filter.for_each_column(visit),
            Self::Test(column, _) => visit(column),
            Self::Value(test) => test.0.for_each_column(visit),
            Self::Compare(sides) => {
                sides.0.for_each_column(visit);
                sides.2.for_each_column(visit);
            }
        }
    }

    /// Returns the conditions that can make a span match. A negated one can only exclude spans.
    pub fn positive_conditions(&self) -> Vec<&Self> {
        match self {
            Self::And(filters) | Self::Or(filters) => filters.iter().flat_map(Self::positive_conditions).collect(),
            Self::Not(_) => Vec::new(),
            condition => vec![condition],
        }
    }

    /// Fails if the filter cannot be evaluated on individual spans.
    pub(super) fn check_span_level(&self) -> Result<(), QueryError> {
        if self.needs_trace() {
            Err(QueryError::Invalid(
                "a condition on a span's parent or trace is supported only in trace searches".into(),
            ))
        } else {
            self.check()
        }
    }

    /// Fails if a comparison would be too expensive to evaluate on one span.
    pub(super) fn check(&self) -> Result<(), QueryError> {
        match self {
            Self::All | Self::None | Self::Test(..) | Self::AnyField(_) => Ok(()),
            Self::And(filters) | Self::Or(filters) => filters.iter().try_for_each(Self::check),
            Self::Not(filter) => filter.check(),
            Self::Value(test) => test.0.check(),
            Self::Compare(sides) => check_multi_valued(sides.0.multi_valued_columns() + sides.2.multi_valued_columns()),
        }
    }

    /// Returns the conjunction of both filters. Flattens nested conjunctions and drops [`SpanFilter::All`].
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::All, f) | (f, Self::All) => f,
            (Self::None, _) | (_, Self::None) => Self::None,
            (Self::And(mut a), Self::And(b)) => {
                a.extend(b);
                Self::And(a)
            }
            (Self::And(mut a), f) => {
                a.push(f);
                Self::And(a)
            }
            (f, g) => Self::And(vec![f, g]),
        }
    }

    /// Returns the disjunction of the filters.
    pub fn any(filters: Vec<Self>) -> Self {
        match filters.len() {
            0 => Self::None,
            1 => filters.into_iter().next().unwrap_or(Self::None),
            _ => Self::Or(filters),
        }
    }
}

/// Maximum number of multi-valued columns in one comparison or computation, which tries all combinations of their
/// values.
const MAX_MULTI_VALUED_COLUMNS: usize = 2;

/// Fails if `columns` exceeds `MAX_MULTI_VALUED_COLUMNS`.
pub(super) fn check_multi_valued(columns: usize) -> Result<(), QueryError> {
    if columns <= MAX_MULTI_VALUED_COLUMNS {
        Ok(())
    } else {
        Err(QueryError::Invalid(format!(
            "one comparison or computation reads {columns} attributes of any event or link; at most {MAX_MULTI_VALUED_COLUMNS} are allowed"
        )))
    }
}

impl std::ops::Not for SpanFilter {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Self::All => Self::None,
            Self::None => Self::All,
            Self::Not(inner) => *inner,
            f => Self::Not(Box::new(f)),
        }
    }
}
