//! Expressions: values computed from the columns of a span and from its position in its trace.

use super::filter::check_multi_valued;
use super::{Column, SpanField, SpanFilter};
use crate::contract::QueryError;
use common_model::depth;
use common_model::value::AttrValue;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A comparison operator: see [`CompareOp::evaluate`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum CompareOp {
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
}

/// A structural relation between spans, read as "the right span is a … of the left span".
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SpanRelation {
    Child,
    Parent,
    Descendant,
    Ancestor,
    /// A different span with the same parent span id, whether or not that parent is stored.
    Sibling,
}

impl SpanRelation {
    /// Returns the inverse relation: that of the left span to the right span.
    pub fn mirrored(self) -> Self {
        match self {
            Self::Child => Self::Parent,
            Self::Parent => Self::Child,
            Self::Descendant => Self::Ancestor,
            Self::Ancestor => Self::Descendant,
            Self::Sibling => Self::Sibling,
        }
    }
}

/// A binary arithmetic operator: see [`ArithmeticOp::apply`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum ArithmeticOp {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

/// A property of a span that depends on all spans of its trace. Only allowed in trace-level conditions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum TraceField {
    /// From the earliest start to the latest end of the trace's spans, in nanoseconds
    Duration,
    /// Name of the trace's root span. No value if the trace has no root.
    RootName,
    /// Service of the trace's root span. No value if the trace has no root.
    RootService,
    /// Number of direct children of the span.
    Children,
    /// The span's left bound in the nested set model of its trace. Spans are numbered from 1, before and after all
    /// their descendants, so a span's bounds enclose those of its descendants.
    NestedLeft,
    /// The span's right bound in the nested set model.
    NestedRight,
    /// The left bound of the span's parent, or -1 if the parent is not in the trace. Stored retention rules depend on
    /// this meaning.
    NestedParent,
}

impl TraceField {
    /// Returns the corresponding column of the root span, if this field refers to the root.
    pub fn root_column(self) -> Option<Column> {
        match self {
            Self::RootName => Some(Column::Field(SpanField::Name)),
            Self::RootService => Some(Column::service()),
            _ => None,
        }
    }
}

/// An expression that yields zero, one or several values for a span. If it yields several (for all events or links), a
/// condition matches if it matches any of them.
///
/// `F` is the type of nested filters: either the wire form or the compiled form.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(bound(deserialize = "F: Deserialize<'de>"))]
pub enum SpanExpr<F = SpanFilter> {
    Value(AttrValue),
    Column(Column),
    /// The values of the first expression that yields any.
    #[serde(deserialize_with = "depth::bounded")]
    First(Vec<SpanExpr<F>>),
    /// The values of all expressions.
    #[serde(deserialize_with = "depth::bounded")]
    Any(Vec<SpanExpr<F>>),
    Arithmetic(
        ArithmeticOp,
        #[serde(deserialize_with = "depth::bounded")] Box<(SpanExpr<F>, SpanExpr<F>)>,
    ),
    /// The result of a filter, as a bool.
    #[serde(deserialize_with = "depth::bounded")]
    Holds(Box<F>),
    /// The expression evaluated on the span's parent. Only allowed in trace-level conditions.
    #[serde(deserialize_with = "depth::bounded")]
    Parent(Box<SpanExpr<F>>),
    /// Only allowed in trace-level conditions.
    Trace(TraceField),
    /// The expression evaluated on the first span that matches the filter and to which this span has the given
    /// relation. Among ancestors, the nearest one is first. Only allowed in trace-level conditions.
    #[serde(deserialize_with = "depth::bounded")]
    Related(SpanRelation, Box<(F, SpanExpr<F>)>),
    /// The expression's values if the filter matches, and no value otherwise. Only used in plans with a computed
    /// column.
    #[serde(deserialize_with = "depth::bounded")]
    When(Box<(F, SpanExpr<F>)>),
    /// The values of the first case that yields any and whose pattern matches the expression's string form. If the
    /// expression yields several strings, the first one that selects a case is used. Only used in plans with a computed
    /// column.
    #[serde(deserialize_with = "depth::bounded")]
    ByText(Box<(SpanExpr<F>, Vec<PatternCase<F>>)>),
}

/// A pattern that must match an entire string, with `*` as a wildcard, and the expression that it selects.
pub type PatternCase<F = SpanFilter> = (Arc<str>, SpanExpr<F>);

impl SpanExpr {
    /// See [`Self::When`].
    pub fn when(condition: SpanFilter, value: Self) -> Self {
        Self::When(Box::new((condition, value)))
    }

    /// See [`Self::ByText`].
    pub fn by_text(text: Self, cases: Vec<PatternCase>) -> Self {
        Self::ByText(Box::new((text, cases)))
    }

    /// Returns an expression for a span attribute that falls back to the resource attribute with the same key.
    pub fn span_or_resource(key: impl Into<Arc<str>>) -> Self {
        let key = key.into();
        Self::First(vec![
            Self::Column(Column::span(key.clone())),
            Self::Column(Column::resource(key)),
        ])
    }

    /// True if the expression needs more than the span's own columns.
    pub fn needs_trace(&self) -> bool {
        matches!(self, Self::Parent(_) | Self::Trace(_) | Self::Related(..)) || self.any_operand(Self::needs_trace)
    }

    /// True if `test` accepts one of the direct operands that are evaluated on the same span.
    pub(super) fn any_operand(&self, test: fn(&Self) -> bool) -> bool {
        match self {
            Self::Value(_) | Self::Column(_) | Self::Parent(_) | Self::Trace(_) | Self::Related(..) => false,
            Self::First(parts) | Self::Any(parts) => parts.iter().any(test),
            Self::Arithmetic(_, sides) => test(&sides.0) || test(&sides.1),
            Self::Holds(filter) => filter.any_expr(test),
            Self::When(args) => args.0.any_expr(test) || test(&args.1),
            Self::ByText(args) => test(&args.0) || args.1.iter().any(|(_, case)| test(case)),
        }
    }

    /// Calls `visit` for each column that is read from the span, its parent or the root span.
    pub fn for_each_column(&self, visit: &mut dyn FnMut(&Column)) {
        match self {
            Self::Value(_) => {}
            Self::Trace(field) => field.root_column().iter().for_each(visit),
            Self::Column(column) => visit(column),
            Self::First(parts) | Self::Any(parts) => parts.iter().for_each(|part| part.for_each_column(visit)),
            Self::Arithmetic(_, sides) => {
                sides.0.for_each_column(visit);
                sides.1.for_each_column(visit);
            }
            Self::Holds(filter) => filter.for_each_column(visit),
            Self::Parent(inner) => inner.for_each_column(visit),
            Self::Related(_, args) | Self::When(args) => {
                args.0.for_each_column(visit);
                args.1.for_each_column(visit);
            }
            Self::ByText(args) => {
                args.0.for_each_column(visit);
                args.1.iter().for_each(|(_, case)| case.for_each_column(visit));
            }
        }
    }

    /// Fails if the expression would be too expensive to evaluate on one span.
    pub(super) fn check(&self) -> Result<(), QueryError> {
        check_multi_valued(self.multi_valued_columns())
    }

    /// Returns the number of multi-valued columns that it reads. Each one multiplies the work per span.
    pub(super) fn multi_valued_columns(&self) -> usize {
        let mut count = 0;
        self.for_each_column(&mut |column| {
            count += usize::from(matches!(
                column,
                Column::Event { index: None, .. } | Column::Link { index: None, .. }
            ));
        });
        count
    }
}

impl<F> SpanExpr<F> {
    /// Returns a copy with each nested filter converted by `convert`.
    ///
    /// # Errors
    /// Returns the first error from `convert`.
    pub fn try_map<G, E>(&self, convert: &mut dyn FnMut(&F) -> Result<G, E>) -> Result<SpanExpr<G>, E> {
        let mut map_all =
            |parts: &[Self]| -> Result<Vec<_>, E> { parts.iter().map(|part| part.try_map(convert)).collect() };
        Ok(match self {
            Self::Value(value) => SpanExpr::Value(value.clone()),
            Self::Column(column) => SpanExpr::Column(column.clone()),
            Self::First(parts) => SpanExpr::First(map_all(parts)?),
            Self::Any(parts) => SpanExpr::Any(map_all(parts)?),
            Self::Arithmetic(op, sides) => {
                SpanExpr::Arithmetic(*op, Box::new((sides.0.try_map(convert)?, sides.1.try_map(convert)?)))
            }
            Self::Holds(filter) => SpanExpr::Holds(Box::new(convert(filter)?)),
            Self::Parent(inner) => SpanExpr::Parent(Box::new(inner.try_map(convert)?)),
            Self::Trace(field) => SpanExpr::Trace(*field),
            Self::Related(relation, args) => {
                SpanExpr::Related(*relation, Box::new((convert(&args.0)?, args.1.try_map(convert)?)))
            }
            Self::When(args) => SpanExpr::When(Box::new((convert(&args.0)?, args.1.try_map(convert)?))),
            Self::ByText(args) => {
                let mut cases = Vec::with_capacity(args.1.len());
                for (pattern, case) in &args.1 {
                    cases.push((pattern.clone(), case.try_map(convert)?));
                }
                SpanExpr::ByText(Box::new((args.0.try_map(convert)?, cases)))
            }
        })
    }
}

impl From<Column> for SpanExpr {
    fn from(column: Column) -> Self {
        Self::Column(column)
    }
}
