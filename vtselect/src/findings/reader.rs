//! How findings ask storage: about the spans of one tenant that a filter holds for.

use crate::query::ending_with_zeros;
use common::contract::{QueryError, ThinnedMark};
use common::ids::{SpanId, TenantId, TraceId};
use common::query::states::StateList;
use common::query::traces::SummariesQuery;
use common::query::{
    AggregateQuery, Answer, Column, Filter, Function, FunctionKind, GroupKey, Groups, KeyValue, Order, Plan, Predicate,
    Projection, RowOrder, RowPart, RowsQuery, Shape, SpanField, TextMatch,
};
use common::span::{Span, StatusCode, weight};
use common::time::{TimeRange, UnixNanos};
use common::value::AttrValue;
use std::sync::Arc;

use super::Operation;

/// The spans that findings are about. Its calls block: they belong on the threads that queries share.
pub struct Reader<'a> {
    /// Gives the whole answer to a plan
    pub ask: &'a dyn Fn(Plan) -> Result<Answer, QueryError>,
    /// Of the answers so far
    pub thinned: &'a ThinnedMark,
    pub tenant: TenantId,
    pub filter: Filter,
}

/// A span that stands for its trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Example {
    pub trace: TraceId,
    pub span: SpanId,
    pub start: UnixNanos,
}

/// A trace that a search has found.
pub(super) struct Found {
    pub(super) example: Example,
    pub(super) operation: Operation,
    /// Of the whole trace
    pub(super) spans: u64,
    /// It has a root, and each span its parent
    pub(super) is_whole: bool,
}

impl Reader<'_> {
    /// The same without the filter: what lies around a span counts, whether it was asked for or not.
    pub(super) fn of_all(&self) -> Self {
        let filter = Filter::All;
        Self { filter, ..*self }
    }

    pub(super) fn answer(&self, range: TimeRange, filter: Filter, shape: Shape) -> Result<Answer, QueryError> {
        (self.ask)(Plan {
            tenant: self.tenant,
            range,
            filter: self.filter.clone().and(filter),
            shape,
        })
    }

    pub(super) fn groups(&self, range: TimeRange, filter: Filter, shape: Shape) -> Result<Groups, QueryError> {
        match self.answer(range, filter, shape)? {
            Answer::Groups { groups, .. } => Ok(groups),
            _ => Err(QueryError::unexpected()),
        }
    }

    pub(super) fn aggregate(
        &self,
        range: TimeRange,
        filter: Filter,
        by: Vec<GroupKey>,
        functions: Vec<Function>,
    ) -> Result<Groups, QueryError> {
        self.groups(range, filter, Shape::Aggregate(AggregateQuery { by, functions }))
    }

    /// How many times more the count of such spans scatters than it would if all were kept: the mean weight of those that it is the
    /// count of. Evidence goes by the count divided by it, since a span that stands for twenty is one witness. To be called after counting.
    ///
    /// # Errors
    /// Those of storage.
    pub fn mean_weight(&self, range: TimeRange, filter: Filter) -> Result<f64, QueryError> {
        if !self.thinned.is_set() {
            return Ok(1.0);
        }
        let groups = self.aggregate(range, filter, vec![key(weight::column())], vec![count(None)])?;
        let (mut weights, mut spans) = (0.0, 0.0);
        for group in 0..groups.len() {
            let weight = match groups.key(group).next() {
                Some(KeyValue::Int(value)) => weight::of_int(value),
                _ => 1,
            };
            weights += f64::from(weight) * number(&groups, 0, group);
            spans += number(&groups, 0, group);
        }
        Ok(if spans > 0.0 { weights / spans } else { 1.0 })
    }

    /// [`Self::mean_weight`] of the selected ones among some spans, and of the others.
    pub(super) fn mean_weights(
        &self,
        range: TimeRange,
        among: &Filter,
        selection: &Filter,
    ) -> Result<[f64; 2], QueryError> {
        let of = |side: Filter| self.mean_weight(range, among.clone().and(side));
        Ok([of(selection.clone())?, of(!selection.clone())?])
    }

    /// The first `limit` traces with such a span.
    pub(super) fn search(
        &self,
        range: TimeRange,
        filter: Filter,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Found>, QueryError> {
        let columns = vec![Column::service().into(), Column::Field(SpanField::Kind).into()];
        let shape = Shape::Summaries(SummariesQuery::new(limit, order, 1, columns));
        let Answer::Summaries { found, .. } = self.answer(range, filter, shape)? else {
            return Err(QueryError::unexpected());
        };
        let found = found.iter().filter_map(|summary| {
            let span = summary.sets.first()?.spans.first()?;
            let text = |at: usize| span.values.get(at)?.as_ref().map(AttrValue::to_text);
            let (service, kind) = (text(0).unwrap_or_default(), text(1).unwrap_or_default());
            Some(Found {
                example: Example {
                    trace: summary.trace_id,
                    span: span.span_id,
                    start: span.start,
                },
                operation: Operation::of_texts(&service, Some(&span.name), &kind),
                spans: summary.counts().spans,
                is_whole: summary.root.is_some() && summary.orphans == 0,
            })
        });
        Ok(found.collect())
    }

    /// About `most` such spans at most, in any order.
    pub(super) fn spans(&self, range: TimeRange, filter: Filter, most: usize) -> Result<Vec<Span>, QueryError> {
        let shape = Shape::Rows(RowsQuery {
            projection: Projection::Spans,
            order: RowOrder::Any,
            limit: Some(most),
        });
        let Answer::Rows { parts, .. } = self.answer(range, filter, shape)? else {
            return Err(QueryError::unexpected());
        };
        let spans = parts.into_iter().flat_map(|part| match part {
            RowPart::Spans(spans) => spans,
            RowPart::Columns(_) => Vec::new(),
        });
        Ok(spans.collect())
    }
}

pub(super) fn key(column: Column) -> GroupKey {
    GroupKey { column, bucket: None }
}

/// Counts the spans that `condition` holds for, or all.
pub(super) fn count(condition: Option<Filter>) -> Function {
    Function {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition,
    }
}

pub(super) fn function(kind: FunctionKind, of: SpanField) -> Function {
    Function {
        kind,
        columns: vec![Column::Field(of)],
        condition: None,
    }
}

/// The count or the sum that a function has of a group.
pub(super) fn number(groups: &Groups, function: usize, group: usize) -> f64 {
    let number = match groups.states(function) {
        Some(StateList::Count(counts)) => counts.get(group).map(|count| count.get() as f64),
        Some(StateList::Sum(sums)) => sums.get(group).map(common::query::states::Sum::sum),
        _ => None,
    };
    number.filter(|number| number.is_finite()).unwrap_or_default()
}

/// The least or greatest start that a function has of a group.
pub(super) fn moment(groups: &Groups, function: usize, group: usize) -> Option<UnixNanos> {
    match groups.states(function)? {
        StateList::Extreme(extremes) => extremes.get(group)?.text().parse().ok().map(UnixNanos),
        _ => None,
    }
}

/// Spans whose number in `field` is within both bounds.
pub(super) fn between(field: SpanField, min: u64, max: u64) -> Filter {
    let (min, max) = (min.into(), max.into());
    Filter::Test(Column::Field(field), Predicate::Int { min, max })
}

pub(super) fn failed() -> Filter {
    let error = StatusCode::ERROR.0.unsigned_abs().into();
    between(SpanField::StatusCode, error, error)
}

pub(super) fn longer_than(nanos: u64) -> Filter {
    between(SpanField::Duration, nanos.saturating_add(1), u64::MAX)
}

/// Spans with this text; the empty one is that of spans without any.
pub(super) fn has_text(column: Column, text: &str) -> Filter {
    match text {
        "" => !Filter::Test(column, Predicate::Text(TextMatch::Regex("(?s).".into()))),
        text => Filter::text_equals(column, text),
    }
}

/// Spans with one of these ids.
pub(super) fn one_of(field: SpanField, ids: impl IntoIterator<Item = impl ToString>) -> Filter {
    let ids: Vec<Arc<str>> = ids.into_iter().map(|id| id.to_string().into()).collect();
    Filter::Test(Column::Field(field), Predicate::Text(TextMatch::In(ids)))
}

/// Traces picked by their ids, so that about `most` of `all` spans are left, or up to half as many; and for how many each stands.
pub(super) fn sample(all: f64, most: usize) -> (Filter, f64) {
    let bits = (all / most as f64).log2().ceil().clamp(0.0, 32.0) as u32;
    if bits == 0 {
        return (Filter::All, 1.0);
    }
    let ends = Predicate::Text(TextMatch::Regex(ending_with_zeros(bits).into()));
    let filter = Filter::Test(Column::Field(SpanField::TraceId), ends);
    (filter, f64::from(bits).exp2())
}
