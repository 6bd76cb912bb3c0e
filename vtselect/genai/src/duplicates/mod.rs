//! Finds calls that several spans report, such as a framework's span and that of the client inside it, so that each
//! call counts once.
//!
//! A span alone does not show that it is a duplicate, and most plans evaluate spans one by one. So a query first runs
//! the plans in `lookup`, which return the few spans that may be duplicates. `matching` decides which of them are, and
//! [`DuplicateFilter`] then removes their values from the columns of the query's own plan.

mod across_traces;
mod inherited_models;
mod lookup;
mod matching;

pub use across_traces::{recent_calls_plan, repeated_call_warning};
pub(crate) use inherited_models::inherited_model;
pub use inherited_models::{InheritedModels, inherit_models_in_traces};
pub(crate) use lookup::without_computed_columns;
pub use lookup::{
    CallReporter, call_counts_by_reporter, candidates_plan, range_of_calls, range_plan, reporters_plan, suspect_traces,
    suspects_plan, trace_range_plan, with_margin,
};
pub use matching::{DuplicateSpan, find_duplicates};

use super::expr::{constant, replace_columns};
use super::{GenAiField, GenAiRole};
use common_model::ids::{SpanId, TraceId};
use common_plan::query::{Column, ComputedColumn, Predicate, QueryPlan, SpanExpr, SpanField, SpanFilter, TextMatch};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of spans that a filter lists by id. Each column of a plan repeats the list, and a plan must fit into
/// one message between nodes.
pub const MAX_LISTED_SPANS: usize = 5_000;

/// Up to this many distinct span ids are each paired with their own traces, because some senders number the spans of
/// every trace from 1. More ids than that are random, so one list of spans and one of traces identify them.
const MAX_PAIRED_SPAN_IDS: usize = 64;

/// Maximum number of reporters that a filter excludes as a whole.
const MAX_EXCLUDED_REPORTERS: usize = 200;

/// A reporter is excluded as a whole only if at least this percentage of its spans are duplicates.
const MIN_DUPLICATE_PERCENT: u64 = 90;

/// Matches the spans that are duplicates.
#[derive(Clone, Debug)]
pub struct DuplicateFilter {
    filter: SpanFilter,
    inherited_model: Option<ComputedColumn>,
    is_exact: bool,
}

/// No duplicates.
impl Default for DuplicateFilter {
    fn default() -> Self {
        Self::listing(&[])
    }
}

impl DuplicateFilter {
    /// Lists the spans by their ids, up to [`MAX_LISTED_SPANS`].
    pub fn listing(duplicates: &[DuplicateSpan]) -> Self {
        Self::listing_refs(&duplicates.iter().collect::<Vec<_>>())
    }

    /// For more spans than can be listed. An instrumentation that repeats another's calls normally repeats all of them,
    /// so it is excluded as a whole. `call_counts` has the number of spans of each reporter.
    pub fn by_reporter(duplicates: &[DuplicateSpan], call_counts: &BTreeMap<CallReporter, u64>) -> Self {
        let mut by_reporter = BTreeMap::<&CallReporter, Vec<&DuplicateSpan>>::new();
        for duplicate in duplicates {
            by_reporter.entry(&duplicate.reporter).or_default().push(duplicate);
        }
        let mut by_reporter: Vec<_> = by_reporter.into_iter().collect();
        by_reporter.sort_by_key(|(_, spans)| std::cmp::Reverse(spans.len()));

        let mut filters = Vec::new();
        let mut listed = Vec::new();
        let mut is_exact = true;
        for (reporter, spans) in by_reporter {
            let duplicate_count = spans.len() as u64;
            let call_count = call_counts.get(reporter).copied().unwrap_or(duplicate_count);
            let is_complete = duplicate_count >= call_count;
            let must_approximate = listed.len() + spans.len() > MAX_LISTED_SPANS
                && duplicate_count * 100 >= call_count.saturating_mul(MIN_DUPLICATE_PERCENT);
            if (is_complete || must_approximate) && filters.len() < MAX_EXCLUDED_REPORTERS {
                is_exact &= is_complete;
                filters.push(reporter.filter());
            } else {
                listed.extend(spans);
            }
        }
        let listed = Self::listing_refs(&listed);
        let excluded = lookup::is_call().and(SpanFilter::any(filters));
        Self {
            filter: SpanFilter::any(vec![excluded, listed.filter]),
            inherited_model: None,
            is_exact: is_exact && listed.is_exact,
        }
    }

    fn listing_refs(duplicates: &[&DuplicateSpan]) -> Self {
        let listed = duplicates.iter().take(MAX_LISTED_SPANS);
        Self {
            filter: list_spans(listed.map(|duplicate| (duplicate.trace, duplicate.span))),
            inherited_model: None,
            is_exact: duplicates.len() <= MAX_LISTED_SPANS,
        }
    }

    /// Makes the columns use these models. Returns false if some calls get none, because there are too many to list.
    pub fn inherit_models(&mut self, models: &InheritedModels) -> bool {
        let (column, is_complete) = models.column();
        self.inherited_model = (!models.is_empty()).then_some(column);
        is_complete
    }

    /// False if the filter misses duplicates or matches other spans, because there were too many to list.
    pub fn is_exact(&self) -> bool {
        self.is_exact
    }

    /// True if the results of the plan depend on which spans are duplicates.
    pub fn affects(plan: &mut QueryPlan) -> bool {
        let mut is_affected = false;
        plan.for_each_column_mut(&mut |column| {
            is_affected |= matches!(column, Column::Computed(column) if affected_field(column).is_some());
        });
        is_affected
    }

    /// Replaces the columns of a plan with those of [`Self::column`].
    pub fn apply(&self, plan: &mut QueryPlan) {
        plan.for_each_column_mut(&mut |column| {
            if let Column::Computed(computed) = column {
                *computed = self.column(computed);
            }
        });
    }

    /// Returns a column in which duplicates have the kind `duplicate`, and no model, tool, tokens or cost.
    pub fn column(&self, column: &ComputedColumn) -> ComputedColumn {
        let column = replace_columns(column, self.inherited_model.as_slice());
        match affected_field(&column) {
            Some(_) if self.filter == SpanFilter::None => column,
            Some(GenAiField::Kind) => column.map_expr(|kind| {
                let duplicate = SpanExpr::when(self.filter.clone(), constant(GenAiRole::Duplicate.name()));
                SpanExpr::First(vec![duplicate, kind])
            }),
            Some(_) => column.map_expr(|value| SpanExpr::when(!self.filter.clone(), value)),
            None => column,
        }
    }
}

fn list_spans(spans: impl Iterator<Item = (TraceId, SpanId)>) -> SpanFilter {
    let mut traces_by_span = BTreeMap::<SpanId, Vec<TraceId>>::new();
    for (trace, span) in spans {
        traces_by_span.entry(span).or_default().push(trace);
    }
    let has_span_id = has_id(SpanField::SpanId, traces_by_span.keys());
    if traces_by_span.is_empty() {
        SpanFilter::None
    } else if traces_by_span.len() <= MAX_PAIRED_SPAN_IDS {
        let pair = |(span, traces)| has_id(SpanField::SpanId, [span]).and(has_id(SpanField::TraceId, traces));
        has_span_id.and(SpanFilter::any(traces_by_span.into_iter().map(pair).collect()))
    } else {
        has_span_id.and(has_id(SpanField::TraceId, traces_by_span.values().flatten()))
    }
}

fn has_id(field: SpanField, ids: impl IntoIterator<Item = impl ToString>) -> SpanFilter {
    let ids: BTreeSet<Arc<str>> = ids.into_iter().map(|id| id.to_string().into()).collect();
    SpanFilter::Test(
        Column::Field(field),
        Predicate::Text(TextMatch::In(ids.into_iter().collect())),
    )
}

fn affected_field(column: &ComputedColumn) -> Option<GenAiField> {
    GenAiField::from_name(column.name()).filter(|field| field.is_counted_once())
}
