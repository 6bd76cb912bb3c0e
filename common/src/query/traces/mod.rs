//! Conditions on whole traces, and summaries of the traces that meet them.
//!
//! A condition works on sets of spans. A trace begins with one set: its spans that [`Plan::filter`](super::Plan) holds for. Each
//! [`Stage`] makes new sets of those that it is given, and sets without spans are dropped. The trace is found if any set is left
//! that has a span within the plan's time range. Spans outside of the range count as all others do: a trace is judged whole.
//!
//! The spans of a trace are in the order of start, span id, kind and name. The parent of a span is the first that has the id which
//! the span names. Where parents form a circle, the first span of the circle has none. The root of the trace is the first span that
//! names no parent.
//!
//! [`TraceProgram`] judges traces. A store gives it [`SpanTable`]s: of each span its place in the trace, which of the program's
//! filters hold for it, and the values of the program's columns.

mod candidates;
mod forest;
mod groups;
mod judge;
mod program;
mod required;
mod sets;
mod summary;
mod table;
#[cfg(test)]
mod tests;

pub use super::expr::Relation;
pub use candidates::candidates;
pub use groups::{SpanFunction, SpanGrouping, SpanGroupsQuery, SpanKey};
pub use program::TraceProgram;
pub use required::required_span;
pub use summary::{FoundSet, FoundSpan, RootSpan, SpanCounts, TraceSummary};
pub use table::{SpanNode, SpanTable, TraceSpans};

use super::{Arithmetic, Comparison, Expr, Filter, Order};
use crate::contract::QueryError;
use crate::value::AttrValue;
use crate::wire::depth;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Which traces are wanted, and what of them.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SummariesQuery {
    pub stages: Vec<Stage>,
    pub limit: usize,
    /// By the spans of the resulting sets that are within the time range
    pub order: Order,
    /// At most so many spans are given of each set: the first by their start, or the longest where `order` is by duration
    pub spans_per_set: usize,
    /// What is wanted of these spans
    pub columns: Vec<Expr>,
}

/// A step from sets of spans to others.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Stage {
    /// Chooses spans of each set.
    Choose(Choice),
    /// Splits each set by the value that its spans have; those without one are a set, too. `name` is that of the value among
    /// the attributes of the new sets.
    GroupBy { by: Expr, name: Arc<str> },
    /// Makes one set of all, without attributes.
    Merge,
    /// Keeps the sets for which two values compare like that. Where a value is [`Scalar::Of`] some spans of a set, all that
    /// were chosen are left of it.
    Where {
        left: Scalar,
        how: Comparison,
        right: Scalar,
    },
}

/// Some spans of a set.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Choice {
    /// Those that the condition holds for.
    Spans(Filter),
    /// Those that are left in any set after the stages.
    #[serde(deserialize_with = "depth::bounded")]
    Stages(Vec<Stage>),
    /// The spans of both, if neither is empty.
    #[serde(deserialize_with = "depth::bounded")]
    Both(Box<(Choice, Choice)>),
    /// The spans of both.
    #[serde(deserialize_with = "depth::bounded")]
    Either(Box<(Choice, Choice)>),
    /// Spans by how they are related to others.
    Related {
        how: Relation,
        keep: Keep,
        #[serde(deserialize_with = "depth::bounded")]
        sides: Box<(Choice, Choice)>,
    },
}

/// Which spans are chosen by a relation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Keep {
    /// Those of the right side that are related to any of the left side.
    Related,
    /// Those of the right side that are related to none of the left side.
    Unrelated,
    /// Those of both sides that are related to any of the other side.
    Both,
}

/// A value of a set of spans.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Scalar {
    Value(AttrValue),
    /// It becomes an attribute of the set, with this name.
    Aggregate(Aggregate, Arc<str>),
    Arithmetic(
        Arithmetic,
        #[serde(deserialize_with = "depth::bounded")] Box<(Scalar, Scalar)>,
    ),
    /// That of the spans that are left in any set after the stages.
    #[serde(deserialize_with = "depth::bounded")]
    Of(Box<(Vec<Stage>, Scalar)>),
}

/// What many spans have together. Spans without a number do not count; where none has one, there is no value.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Aggregate<E = Expr> {
    /// The number of spans.
    Count,
    Sum(E),
    Average(E),
    Least(E),
    Greatest(E),
}

impl SummariesQuery {
    /// The traces with a span that the plan's filter holds for.
    pub fn new(limit: usize, order: Order, spans_per_set: usize, columns: Vec<Expr>) -> Self {
        Self {
            stages: Vec::new(),
            limit,
            order,
            spans_per_set,
            columns,
        }
    }

    pub(super) fn check(&self, filter: &Filter) -> Result<(), QueryError> {
        TraceProgram::new(filter, self).map(drop)
    }
}

impl<E> Aggregate<E> {
    /// The same of something else.
    ///
    /// # Errors
    /// What `change` gives.
    pub(super) fn try_map<G, X>(&self, change: impl FnOnce(&E) -> Result<G, X>) -> Result<Aggregate<G>, X> {
        Ok(match self {
            Self::Count => Aggregate::Count,
            Self::Sum(of) => Aggregate::Sum(change(of)?),
            Self::Average(of) => Aggregate::Average(change(of)?),
            Self::Least(of) => Aggregate::Least(change(of)?),
            Self::Greatest(of) => Aggregate::Greatest(change(of)?),
        })
    }
}
