//! Expressions: values that are computed from the columns of a span, and from its place in its trace.

use super::filter::check_multi_valued;
use super::{Column, Filter, SpanField};
use crate::contract::QueryError;
use crate::value::AttrValue;
use crate::wire::depth;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// How two values are compared: see [`Comparison::holds`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
}

/// What a span of the right side is to one of the left side.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Relation {
    Child,
    Parent,
    Descendant,
    Ancestor,
    /// Another span that names the same parent, stored or not
    Sibling,
}

impl Relation {
    /// What a span of the left side is to one of the right side.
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

/// What two numbers are made into one by: see [`Arithmetic::of`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

/// What is known of a span once all spans of its trace are: only conditions on whole traces may ask for it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum TraceField {
    /// From the earliest start to the latest end of the trace's spans, in nanoseconds
    Duration,
    /// Name of the trace's root span; no value where the trace has none
    RootName,
    /// Service of the trace's root span; no value where the trace has none
    RootService,
    /// How many spans of the trace have the span as their parent
    Children,
    /// The span's left number in the nested sets of its trace: spans are counted, from 1, before and after all of their
    /// descendants, so that the two numbers of a span enclose those of its descendants
    NestedLeft,
    /// Its right number
    NestedRight,
    /// The left number of its parent; -1 for spans whose parent is not in the trace
    NestedParent,
}

impl TraceField {
    /// The column of the root span that it is, if it is one.
    pub fn column_of_root(self) -> Option<Column> {
        match self {
            Self::RootName => Some(Column::Field(SpanField::Name)),
            Self::RootService => Some(Column::service()),
            _ => None,
        }
    }
}

/// Something that has a value, several, or none for a span. With several (any event, any link), a condition holds where
/// it holds for one of them.
///
/// `F` is the form of conditions inside of it: as they are sent, or compiled.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(bound(deserialize = "F: Deserialize<'de>"))]
pub enum Expr<F = Filter> {
    Value(AttrValue),
    Column(Column),
    /// That of the first which has a value
    #[serde(deserialize_with = "depth::bounded")]
    First(Vec<Expr<F>>),
    /// All values of each
    #[serde(deserialize_with = "depth::bounded")]
    Any(Vec<Expr<F>>),
    Arithmetic(
        Arithmetic,
        #[serde(deserialize_with = "depth::bounded")] Box<(Expr<F>, Expr<F>)>,
    ),
    /// Whether a condition holds, as a bool
    #[serde(deserialize_with = "depth::bounded")]
    Holds(Box<F>),
    /// What the span's parent has. Only for conditions on whole traces
    #[serde(deserialize_with = "depth::bounded")]
    Parent(Box<Expr<F>>),
    /// Only for conditions on whole traces
    Trace(TraceField),
    /// What the first span has to which this one is related like that, and for which the condition holds; of ancestors the
    /// nearest. Only for conditions on whole traces
    #[serde(deserialize_with = "depth::bounded")]
    Related(Relation, Box<(F, Expr<F>)>),
    /// What the expression has where the condition holds; no value elsewhere. Only in plans that have a computed column
    #[serde(deserialize_with = "depth::bounded")]
    When(Box<(F, Expr<F>)>),
    /// What the first case has whose pattern matches the text of the expression and which has a value. Of several texts the first
    /// counts that finds one. Only in plans that have a computed column
    #[serde(deserialize_with = "depth::bounded")]
    ByText(Box<(Expr<F>, Vec<Case<F>>)>),
}

/// A pattern for a whole text, in which `*` stands for anything, and a value.
pub type Case<F = Filter> = (Arc<str>, Expr<F>);

impl Expr {
    /// See [`Self::When`].
    pub fn when(condition: Filter, value: Self) -> Self {
        Self::When(Box::new((condition, value)))
    }

    /// See [`Self::ByText`].
    pub fn by_text(text: Self, cases: Vec<Case>) -> Self {
        Self::ByText(Box::new((text, cases)))
    }

    /// An attribute of the span or, where it has none of this key, of its resource.
    pub fn span_or_resource(key: impl Into<Arc<str>>) -> Self {
        let key = key.into();
        Self::First(vec![
            Self::Column(Column::span(key.clone())),
            Self::Column(Column::resource(key)),
        ])
    }

    /// Whether it asks for more than the columns of the span itself.
    pub fn needs_trace(&self) -> bool {
        match self {
            Self::Value(_) | Self::Column(_) => false,
            Self::First(parts) | Self::Any(parts) => parts.iter().any(Self::needs_trace),
            Self::Arithmetic(_, sides) => sides.0.needs_trace() || sides.1.needs_trace(),
            Self::Holds(filter) => filter.needs_trace(),
            Self::Parent(_) | Self::Trace(_) | Self::Related(..) => true,
            Self::When(of) => of.0.needs_trace() || of.1.needs_trace(),
            Self::ByText(of) => of.0.needs_trace() || of.1.iter().any(|(_, case)| case.needs_trace()),
        }
    }

    /// Shows `visit` each column that is read, of the span, its parent or the trace's root.
    pub fn each_column(&self, visit: &mut dyn FnMut(&Column)) {
        match self {
            Self::Value(_) => {}
            Self::Trace(field) => field.column_of_root().iter().for_each(visit),
            Self::Column(column) => visit(column),
            Self::First(parts) | Self::Any(parts) => parts.iter().for_each(|part| part.each_column(visit)),
            Self::Arithmetic(_, sides) => {
                sides.0.each_column(visit);
                sides.1.each_column(visit);
            }
            Self::Holds(filter) => filter.each_column(visit),
            Self::Parent(inner) => inner.each_column(visit),
            Self::Related(_, of) | Self::When(of) => {
                of.0.each_column(visit);
                of.1.each_column(visit);
            }
            Self::ByText(of) => {
                of.0.each_column(visit);
                of.1.iter().for_each(|(_, case)| case.each_column(visit));
            }
        }
    }

    /// An error for what would take too long for one span.
    pub(super) fn check(&self) -> Result<(), QueryError> {
        check_multi_valued(self.multi_valued_columns())
    }

    /// How many columns with many values in a row it reads: each multiplies the work on one span.
    pub(super) fn multi_valued_columns(&self) -> usize {
        let mut count = 0;
        self.each_column(&mut |column| {
            count += usize::from(matches!(
                column,
                Column::Event { index: None, .. } | Column::Link { index: None, .. }
            ));
        });
        count
    }
}

impl<F> Expr<F> {
    /// The same with other conditions inside of it.
    ///
    /// # Errors
    /// The first that `change` gives.
    pub fn try_map<G, E>(&self, change: &mut dyn FnMut(&F) -> Result<G, E>) -> Result<Expr<G>, E> {
        Ok(match self {
            Self::Value(value) => Expr::Value(value.clone()),
            Self::Column(column) => Expr::Column(column.clone()),
            Self::First(parts) => Expr::First(
                parts
                    .iter()
                    .map(|part| part.try_map(change))
                    .collect::<Result<_, _>>()?,
            ),
            Self::Any(parts) => Expr::Any(
                parts
                    .iter()
                    .map(|part| part.try_map(change))
                    .collect::<Result<_, _>>()?,
            ),
            Self::Arithmetic(how, sides) => {
                Expr::Arithmetic(*how, Box::new((sides.0.try_map(change)?, sides.1.try_map(change)?)))
            }
            Self::Holds(filter) => Expr::Holds(Box::new(change(filter)?)),
            Self::Parent(inner) => Expr::Parent(Box::new(inner.try_map(change)?)),
            Self::Trace(field) => Expr::Trace(*field),
            Self::Related(how, of) => Expr::Related(*how, Box::new((change(&of.0)?, of.1.try_map(change)?))),
            Self::When(of) => Expr::When(Box::new((change(&of.0)?, of.1.try_map(change)?))),
            Self::ByText(of) => {
                let mut cases = Vec::with_capacity(of.1.len());
                for (pattern, case) in &of.1 {
                    cases.push((pattern.clone(), case.try_map(change)?));
                }
                Expr::ByText(Box::new((of.0.try_map(change)?, cases)))
            }
        })
    }
}

impl From<Column> for Expr {
    fn from(column: Column) -> Self {
        Self::Column(column)
    }
}
