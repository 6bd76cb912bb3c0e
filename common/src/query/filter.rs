//! Filters: boolean expressions over predicates on columns.

use super::text_filter::TextFilter;
use super::{Column, Comparison, Expr, SpanField, TextMatch};
use crate::contract::QueryError;
use crate::value::AttrValue;
use crate::wire::depth;
use serde::{Deserialize, Serialize};

/// A condition on one value. A row without the value matches none of them but [`Predicate::Field`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Predicate {
    /// There is a value.
    Exists,
    /// The same type and value: `Int(1)` does not equal `Str("1")`, nor `Double(1.0)`.
    Is(AttrValue),
    /// The value's text form matches, whatever its type: `123` finds the int 123 and the text "123".
    Text(TextMatch),
    /// An int or double within both bounds, inclusive. Other types do not match.
    Number { min: f64, max: f64 },
    /// An int (also times and durations, as unsigned 64-bit numbers) within both bounds, inclusive.
    Int { min: i128, max: i128 },
    /// The text of the field ([`super::field_text()`]) passes the test. A row without the value has the empty text.
    Field(TextFilter),
    /// The value compares with this one: [`Comparison::holds`].
    Compare(Comparison, AttrValue),
    /// A text that matches, or a list with such an item. A map, and a list with one, is its JSON text as well.
    Like(TextMatch),
    /// A text that does not match, or a list of nothing but such items; a map, or a list with one, that is not [`Self::Like`] it.
    Unlike(TextMatch),
}

/// A condition on one span.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Filter {
    /// Every span.
    All,
    /// No span.
    None,
    #[serde(deserialize_with = "depth::bounded")]
    And(Vec<Filter>),
    #[serde(deserialize_with = "depth::bounded")]
    Or(Vec<Filter>),
    #[serde(deserialize_with = "depth::bounded")]
    Not(Box<Filter>),
    Test(Column, Predicate),
    /// The condition holds for the value of an expression.
    #[serde(deserialize_with = "depth::bounded")]
    Value(Box<(Expr, Predicate)>),
    /// The values of two expressions compare like that.
    #[serde(deserialize_with = "depth::bounded")]
    Compare(Box<(Expr, Comparison, Expr)>),
}

impl Filter {
    pub fn text_equals(column: Column, text: &str) -> Self {
        Self::Test(column, Predicate::Text(TextMatch::Equals(text.into())))
    }

    /// Spans that name no parent.
    pub fn without_parent() -> Self {
        !Self::Test(Column::Field(SpanField::ParentSpanId), Predicate::Exists)
    }

    /// A comparison of two values, as stores evaluate it best: where one side is a constant and the other one a column, the
    /// column's statistics rule blocks out.
    pub fn compare(left: impl Into<Expr>, how: Comparison, right: impl Into<Expr>) -> Self {
        match (left.into(), right.into()) {
            (Expr::Value(value), right) if !matches!(right, Expr::Value(_)) => {
                Self::value(right, Predicate::Compare(how.mirrored(), value))
            }
            (left, Expr::Value(value)) => Self::value(left, Predicate::Compare(how, value)),
            (left, right) => Self::Compare(Box::new((left, how, right))),
        }
    }

    /// A condition on the value of an expression, taken apart into conditions on columns where that is possible.
    pub fn value(of: impl Into<Expr>, predicate: Predicate) -> Self {
        match of.into() {
            Expr::Column(column) => Self::Test(column, predicate),
            // Only the condition on texts of fields can hold where there is no value.
            Expr::Any(parts) if !matches!(predicate, Predicate::Field(_)) => Self::any(
                parts
                    .into_iter()
                    .map(|part| Self::value(part, predicate.clone()))
                    .collect(),
            ),
            Expr::First(parts) if !matches!(predicate, Predicate::Field(_)) => {
                let mut missing = Self::All;
                let mut ways = Vec::with_capacity(parts.len());
                for part in parts {
                    let exists = Self::value(part.clone(), Predicate::Exists);
                    ways.push(missing.clone().and(Self::value(part, predicate.clone())));
                    missing = missing.and(!exists);
                }
                Self::any(ways)
            }
            Expr::When(of) if !matches!(predicate, Predicate::Field(_)) => of.0.and(Self::value(of.1, predicate)),
            of => Self::Value(Box::new((of, predicate))),
        }
    }

    /// Whether it asks for more than the columns of the span itself: then it can only be part of a condition on whole traces.
    pub fn needs_trace(&self) -> bool {
        match self {
            Self::All | Self::None | Self::Test(..) => false,
            Self::And(filters) | Self::Or(filters) => filters.iter().any(Self::needs_trace),
            Self::Not(filter) => filter.needs_trace(),
            Self::Value(test) => test.0.needs_trace(),
            Self::Compare(sides) => sides.0.needs_trace() || sides.2.needs_trace(),
        }
    }

    /// Whether storage nodes of the first release know all of it.
    pub(crate) fn is_of_first_release(&self) -> bool {
        match self {
            Self::All | Self::None => true,
            Self::And(filters) | Self::Or(filters) => filters.iter().all(Self::is_of_first_release),
            Self::Not(filter) => filter.is_of_first_release(),
            Self::Test(_, predicate) => !matches!(
                predicate,
                Predicate::Compare(..) | Predicate::Like(_) | Predicate::Unlike(_)
            ),
            Self::Value(_) | Self::Compare(_) => false,
        }
    }

    /// Shows `visit` each column that is read, of the span, its parent or the trace's root.
    pub fn each_column(&self, visit: &mut dyn FnMut(&Column)) {
        match self {
            Self::All | Self::None => {}
            Self::And(filters) | Self::Or(filters) => filters.iter().for_each(|filter| filter.each_column(visit)),
            Self::Not(filter) => filter.each_column(visit),
            Self::Test(column, _) => visit(column),
            Self::Value(test) => test.0.each_column(visit),
            Self::Compare(sides) => {
                sides.0.each_column(visit);
                sides.2.each_column(visit);
            }
        }
    }

    /// An error where it cannot be a condition on single spans.
    pub(super) fn check_alone(&self) -> Result<(), QueryError> {
        match self.needs_trace() {
            true => Err(QueryError::Invalid(
                "a condition on a span's parent or trace is supported only in trace searches".into(),
            )),
            false => self.check(),
        }
    }

    /// An error for comparisons that would take too long for one span.
    pub(super) fn check(&self) -> Result<(), QueryError> {
        match self {
            Self::All | Self::None | Self::Test(..) => Ok(()),
            Self::And(filters) | Self::Or(filters) => filters.iter().try_for_each(Self::check),
            Self::Not(filter) => filter.check(),
            Self::Value(test) => test.0.check(),
            Self::Compare(sides) => check_multi_valued(sides.0.multi_valued_columns() + sides.2.multi_valued_columns()),
        }
    }

    /// Both conditions; flattens nested conjunctions and drops [`Filter::All`].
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

    /// Any of the conditions.
    pub fn any(filters: Vec<Self>) -> Self {
        match filters.len() {
            0 => Self::None,
            1 => filters.into_iter().next().unwrap_or(Self::None),
            _ => Self::Or(filters),
        }
    }
}

/// Columns with many values in a row that one comparison or computation may read: all combinations are tried.
const MAX_MULTI_VALUED: usize = 2;

/// An error for more columns than that.
pub(super) fn check_multi_valued(columns: usize) -> Result<(), QueryError> {
    match columns <= MAX_MULTI_VALUED {
        true => Ok(()),
        false => Err(QueryError::Invalid(format!(
            "one comparison or computation reads {columns} attributes of any event or link; at most {MAX_MULTI_VALUED} are allowed"
        ))),
    }
}

impl std::ops::Not for Filter {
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
