//! Trace-level conditions, and summaries of the traces that match them.
//!
//! A condition operates on span sets. A trace starts with one set: its spans that match
//! [`QueryPlan::filter`](super::QueryPlan). Each [`SpanSetStage`] turns its input sets into new ones, and empty sets
//! are dropped. The trace matches if a remaining set has a span within the plan's time range. Spans outside the range
//! take part like all others, because a trace is evaluated as a whole: see [`SearchRange`] and [`TraceHorizon`].
//!
//! The spans of a trace are ordered by start, span id, kind and name. A span's parent is the first span with its parent
//! span id. If parents form a cycle, the first span of the cycle has no parent. The root of the trace is the first span
//! without a parent span id.
//!
//! [`CompiledTraceQuery`] evaluates traces. A store passes it [`TraceSpanTable`]s, which hold each span's position in
//! its trace, the query's filters that it matches, and its values in the query's columns.

mod candidates;
mod compiled;
mod evaluator;
mod forest;
mod groups;
mod pieces;
mod range;
mod sets;
mod summary;
mod table;
#[cfg(test)]
mod tests;

pub use super::expr::SpanRelation;
pub use candidates::candidate_filter;
pub use compiled::CompiledTraceQuery;
pub use groups::{CompiledSpanGroupsQuery, SpanFunction, SpanGroupKey, SpanGroupsQuery};
pub use pieces::PartialSummary;
pub use range::{SearchRange, TraceHorizon};
pub use summary::{MatchedSpan, MatchedSpanSet, RootSpan, SpanCounts, TraceSummary};
pub use table::{SpanNode, TraceSpanTable, TraceSpans};

use super::{ArithmeticOp, CompareOp, SpanExpr, SpanFilter, TraceOrder};
use crate::contract::QueryError;
use common_model::depth;
use common_model::value::AttrValue;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Selects traces by trace-level conditions, and specifies what their summaries contain.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SummariesQuery {
    pub stages: Vec<SpanSetStage>,
    pub limit: usize,
    /// Ranks each trace by the spans in its result sets that are within the time range.
    pub order: TraceOrder,
    /// Maximum number of spans returned per set: the earliest ones, or the longest ones if `order` is by duration.
    pub spans_per_set: usize,
    /// The values to return for each of these spans.
    pub columns: Vec<SpanExpr>,
}

/// A pipeline stage that transforms span sets.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum SpanSetStage {
    /// Selects spans within each set.
    #[serde(rename = "Choose")]
    Select(SpanSelector),
    /// Splits each set by the value of an expression. Spans without a value also form a set. The new sets get the value
    /// as an attribute called `name`.
    GroupBy { by: SpanExpr, name: Arc<str> },
    /// Merges all sets into one, without attributes.
    Merge,
    /// Keeps the sets for which the comparison is true. If an operand is a [`SpanSetScalar::Subquery`], a set is
    /// reduced to the spans that its subqueries selected.
    Where {
        left: SpanSetScalar,
        #[serde(rename = "how")]
        op: CompareOp,
        right: SpanSetScalar,
    },
}

impl SpanSetStage {
    /// Returns the filters by which this stage selects spans.
    pub fn span_filters(&self) -> Vec<&SpanFilter> {
        match self {
            Self::Select(selector) => selector.span_filters(),
            _ => Vec::new(),
        }
    }
}

/// Selects a subset of the spans of a set.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum SpanSelector {
    /// The spans that match the filter.
    Spans(SpanFilter),
    /// The spans that remain in any set after these stages.
    #[serde(deserialize_with = "depth::bounded")]
    Stages(Vec<SpanSetStage>),
    /// The union of both selections, if neither is empty.
    #[serde(deserialize_with = "depth::bounded")]
    Both(Box<(SpanSelector, SpanSelector)>),
    /// The union of both selections.
    #[serde(deserialize_with = "depth::bounded")]
    Either(Box<(SpanSelector, SpanSelector)>),
    /// Selects spans by their structural relation to other spans.
    Related {
        #[serde(rename = "how")]
        relation: SpanRelation,
        #[serde(rename = "keep")]
        mode: RelationMode,
        #[serde(deserialize_with = "depth::bounded")]
        sides: Box<(SpanSelector, SpanSelector)>,
    },
}

impl SpanSelector {
    fn span_filters(&self) -> Vec<&SpanFilter> {
        match self {
            Self::Spans(filter) => vec![filter],
            Self::Stages(stages) => stages.iter().flat_map(SpanSetStage::span_filters).collect(),
            Self::Both(sides) | Self::Either(sides) | Self::Related { sides, .. } => {
                [sides.0.span_filters(), sides.1.span_filters()].concat()
            }
        }
    }
}

/// Determines which spans a structural relation selects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RelationMode {
    /// The spans on the right side that are related to any span on the left side.
    Related,
    /// The spans on the right side that are related to no span on the left side.
    Unrelated,
    /// The spans on either side that are related to any span on the other side.
    Both,
}

/// A scalar value computed from a span set.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum SpanSetScalar {
    Value(AttrValue),
    /// An aggregate, which is also added to the set as an attribute with this name.
    Aggregate(SpanSetAggregate, Arc<str>),
    Arithmetic(
        ArithmeticOp,
        #[serde(deserialize_with = "depth::bounded")] Box<(SpanSetScalar, SpanSetScalar)>,
    ),
    /// A scalar computed from the spans that remain in any set after these stages.
    #[serde(deserialize_with = "depth::bounded")]
    #[serde(rename = "Of")]
    Subquery(Box<(Vec<SpanSetStage>, SpanSetScalar)>),
}

/// An aggregate over the spans of a set. Spans without a numeric value are ignored. If no span has one, the aggregate
/// has no value.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum SpanSetAggregate<E = SpanExpr> {
    /// The number of spans.
    Count,
    Sum(E),
    Average(E),
    Least(E),
    Greatest(E),
}

impl SummariesQuery {
    /// Creates a query without stages, which selects the traces with a span that matches the plan's filter.
    pub fn new(limit: usize, order: TraceOrder, spans_per_set: usize, columns: Vec<SpanExpr>) -> Self {
        Self {
            stages: Vec::new(),
            limit,
            order,
            spans_per_set,
            columns,
        }
    }

    pub(super) fn check(&self, filter: &SpanFilter) -> Result<(), QueryError> {
        CompiledTraceQuery::new(filter, self).map(drop)
    }
}

impl<E> SpanSetAggregate<E> {
    /// Returns the same aggregate with its argument converted by `convert`.
    ///
    /// # Errors
    /// Returns the error from `convert`.
    pub(super) fn try_map<G, X>(&self, convert: impl FnOnce(&E) -> Result<G, X>) -> Result<SpanSetAggregate<G>, X> {
        Ok(match self {
            Self::Count => SpanSetAggregate::Count,
            Self::Sum(arg) => SpanSetAggregate::Sum(convert(arg)?),
            Self::Average(arg) => SpanSetAggregate::Average(convert(arg)?),
            Self::Least(arg) => SpanSetAggregate::Least(convert(arg)?),
            Self::Greatest(arg) => SpanSetAggregate::Greatest(convert(arg)?),
        })
    }
}
