//! Trace summaries: the data shown in trace lists, without the complete spans.

use super::SummariesQuery;
use super::evaluator::TraceEvaluator;
use super::sets::TraceSpanSet;
use crate::contract::QueryError;
use crate::query::derived::{DerivedField, Outcome, failed_filter};
use crate::query::eval::CompiledExpr;
use crate::query::{Column, SpanExpr, SpanField, TraceOrder, first_expr_value};
use common_model::ids::{SpanId, TraceId};
use common_model::span::StatusCode;
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An overview of a matching trace, and the span sets that made it match.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct TraceSummary {
    pub trace_id: TraceId,
    /// The sort key: the start of the latest span, or the duration of the longest span, among the spans of its sets
    /// within the time range.
    pub rank: u64,
    /// The first span without a parent span id, if one is stored.
    pub root: Option<RootSpan>,
    /// The earliest start
    pub start: UnixNanos,
    /// The latest end
    pub end: UnixNanos,
    /// Number of spans whose parent is not stored.
    pub orphans: u64,
    /// Span counts by service name. The name is empty if the resource has none.
    pub services: BTreeMap<Arc<str>, SpanCounts>,
    pub sets: Vec<MatchedSpanSet>,
}

/// The service and name of a trace's root span.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct RootSpan {
    pub service: Arc<str>,
    pub name: Arc<str>,
}

/// The span counts of a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SpanCounts {
    pub spans: u64,
    /// Number of spans with error status or, after [`SummariesQuery::counting_failures`], of all failed spans.
    pub errors: u64,
}

/// A span set that remained after all stages.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct MatchedSpanSet {
    /// Total number of spans in the set, including those omitted from `spans`.
    pub matched: u64,
    /// The group-by values and aggregates of the set, in this order.
    pub attributes: Vec<Attribute>,
    pub spans: Vec<MatchedSpan>,
}

/// A span of a set.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct MatchedSpan {
    pub span_id: SpanId,
    pub name: Arc<str>,
    pub start: UnixNanos,
    /// In nanoseconds
    pub duration: u64,
    /// One value for each requested column.
    pub values: Vec<Option<AttrValue>>,
}

impl TraceSummary {
    /// Returns the span counts of the entire trace.
    pub fn counts(&self) -> SpanCounts {
        let services = self.services.values();
        services.fold(SpanCounts::default(), |sum, counts| SpanCounts {
            spans: sum.spans + counts.spans,
            errors: sum.errors + counts.errors,
        })
    }

    /// Merges another tenant's summary of the same trace. Sets with equal attributes are combined, and keep at most
    /// `spans_per_set` spans.
    pub fn join(&mut self, other: Self, spans_per_set: usize) {
        self.rank = self.rank.max(other.rank);
        self.root = self.root.take().or(other.root);
        self.start = self.start.min(other.start);
        self.end = self.end.max(other.end);
        self.orphans += other.orphans;
        for (service, counts) in other.services {
            let existing = self.services.entry(service).or_default();
            existing.spans += counts.spans;
            existing.errors += counts.errors;
        }
        for set in other.sets {
            match self
                .sets
                .iter_mut()
                .find(|existing| existing.attributes == set.attributes)
            {
                Some(existing) => {
                    existing.matched += set.matched;
                    existing.spans.extend(set.spans);
                    existing.spans.truncate(spans_per_set);
                }
                None => self.sets.push(set),
            }
        }
    }

    /// Returns the approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        let values = |values: &[Option<AttrValue>]| values.iter().flatten().map(AttrValue::memory_bytes).sum::<usize>();
        let span = |span: &MatchedSpan| size_of::<MatchedSpan>() + span.name.len() + values(&span.values);
        let set = |set: &MatchedSpanSet| {
            let attributes: usize = set.attributes.iter().map(Attribute::memory_bytes).sum();
            size_of::<MatchedSpanSet>() + attributes + set.spans.iter().map(span).sum::<usize>()
        };
        let services = self.services.keys().map(|service| 64 + service.len());
        size_of::<Self>() + services.sum::<usize>() + self.sets.iter().map(set).sum::<usize>()
    }
}

impl SummariesQuery {
    /// Makes the summaries count every [failed](Outcome) span as an error, whatever its status.
    ///
    /// The wire schema has no field for this, so the request is a last column.
    #[must_use]
    pub fn counting_failures(mut self) -> Self {
        self.columns.push(failure_marker());
        self
    }
}

fn failure_marker() -> SpanExpr {
    SpanExpr::Holds(Box::new(failed_filter()))
}

/// Builds trace summaries.
#[derive(Clone, Debug)]
pub(super) struct SummaryBuilder {
    order: TraceOrder,
    pub(super) spans_per_set: usize,
    projections: Vec<CompiledExpr>,
    columns: Vec<Column>,
    /// The column and the value of the spans that count as errors.
    error_value: (Column, AttrValue),
}

impl SummaryBuilder {
    /// Fails on an invalid regular expression.
    pub(super) fn new(query: &SummariesQuery) -> Result<Self, QueryError> {
        let mut columns = vec![
            Column::Field(SpanField::Name),
            Column::Field(SpanField::StatusCode),
            Column::service(),
        ];
        let exprs = query.columns.iter();
        exprs
            .clone()
            .for_each(|expr| expr.for_each_column(&mut |column| columns.push(column.clone())));
        let error_value = if query.columns.last() == Some(&failure_marker()) {
            (DerivedField::Outcome.column(), Outcome::Failed.name().into())
        } else {
            (
                Column::Field(SpanField::StatusCode),
                AttrValue::Int(StatusCode::ERROR.0.into()),
            )
        };
        Ok(Self {
            order: query.order,
            spans_per_set: query.spans_per_set,
            projections: exprs.map(SpanExpr::compile).collect::<Result<_, _>>()?,
            columns,
            error_value,
        })
    }

    /// Returns the columns that it reads, possibly with duplicates.
    pub(super) fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Builds a summary with all fields except the trace id and the rank.
    pub(super) fn build(&self, evaluator: &TraceEvaluator<'_>, sets: Vec<TraceSpanSet>) -> TraceSummary {
        let (start, end) = evaluator.time_bounds();
        let (error_column, error_value) = &self.error_value;
        let mut services: BTreeMap<Arc<str>, SpanCounts> = BTreeMap::new();
        for span in (0..evaluator.spans.len()).filter(|span| !evaluator.spans.is_excluded_from_groups(*span)) {
            let is_error = evaluator.first_value(error_column, span).as_ref() == Some(error_value);
            let counts = services
                .entry(column_text(evaluator, &Column::service(), span))
                .or_default();
            counts.spans += 1;
            counts.errors += u64::from(is_error);
        }
        let root = evaluator.root().map(|root| RootSpan {
            service: column_text(evaluator, &Column::service(), root),
            name: column_text(evaluator, &Column::Field(SpanField::Name), root),
        });
        TraceSummary {
            root,
            start: UnixNanos(start),
            end: UnixNanos(end),
            orphans: evaluator.spans.orphan_count(),
            services,
            sets: sets.into_iter().map(|set| self.build_set(evaluator, set)).collect(),
            ..TraceSummary::default()
        }
    }

    fn build_set(&self, evaluator: &TraceEvaluator<'_>, set: TraceSpanSet) -> MatchedSpanSet {
        let TraceSpanSet { mut spans, attributes } = set;
        let matched = spans.len() as u64;
        let sort_key = |span: &u32| {
            let longest_first = match self.order {
                TraceOrder::Newest => 0,
                TraceOrder::Slowest => evaluator.spans.node(*span).duration,
            };
            (Reverse(longest_first), *span)
        };
        if spans.len() > self.spans_per_set {
            if self.spans_per_set > 0 {
                spans.select_nth_unstable_by_key(self.spans_per_set - 1, sort_key);
            }
            spans.truncate(self.spans_per_set);
        }
        spans.sort_unstable_by_key(sort_key);
        MatchedSpanSet {
            matched,
            attributes,
            spans: spans.into_iter().map(|span| self.build_span(evaluator, span)).collect(),
        }
    }

    fn build_span(&self, evaluator: &TraceEvaluator<'_>, span: u32) -> MatchedSpan {
        let node = evaluator.spans.node(span);
        let projections = self.projections.iter();
        MatchedSpan {
            span_id: node.span_id,
            name: column_text(evaluator, &Column::Field(SpanField::Name), span),
            start: UnixNanos(node.start),
            duration: node.duration,
            values: projections
                .map(|expr| first_expr_value(expr, &evaluator.span_columns(span)))
                .collect(),
        }
    }
}

/// Returns the string form of a column, or the empty string if there is no value.
fn column_text(evaluator: &TraceEvaluator<'_>, column: &Column, span: u32) -> Arc<str> {
    match evaluator.first_value(column, span) {
        None => Arc::default(),
        Some(AttrValue::Str(text)) => text,
        Some(value) => value.to_text().into(),
    }
}
