//! Gives a model, and thereby a price, to calls whose model only an enclosing span names. Like duplicates, these calls
//! are found in whole traces and then listed in the query's plan.

use super::lookup::{CallSpan, enclosing_model};
use super::{CallReporter, MAX_EXCLUDED_REPORTERS, MAX_LISTED_SPANS, list_spans};
use crate::expr::{constant, has_attribute, reads_column};
use crate::role;
use common_model::ids::{SpanId, TraceId};
use common_plan::contract::QueryError;
use common_plan::query::{AggregateGroups, Column, ComputedColumn, QueryPlan, SpanExpr, SpanFilter};
use common_plan::schedule::maybe_yield;
use std::collections::{BTreeMap, BTreeSet};

/// The cost column repeats the list for each of its four prices.
const MAX_LISTED_CALLS: usize = MAX_LISTED_SPANS / 4;

/// Matches the calls that report nothing but their usage, and leave their description to an enclosing span.
pub(super) fn inherits_model() -> SpanFilter {
    let descriptions = role::model_keys().chain(["gen_ai.operation.name"]).map(has_attribute);
    role::has_standard_usage().and(!SpanFilter::any(descriptions.collect()))
}

/// The column that formulas read. It has no values until [`DuplicateFilter`](super::DuplicateFilter) replaces it.
pub(crate) fn inherited_model() -> ComputedColumn {
    ComputedColumn::new("GenAI inherited model", SpanExpr::First(Vec::new()))
}

/// Makes a trace search find inherited models by itself, for a plan that is stored and later runs without lookups. Prices
/// must be applied before, and usage keys afterwards.
pub fn inherit_models_in_traces(plan: &mut QueryPlan) {
    plan.substitute_columns(&with_enclosing_model);
}

/// Returns an expression for a column that depends on the inherited model, and `None` for any other.
fn with_enclosing_model(column: &Column) -> Option<SpanExpr> {
    let Column::Computed(computed) = column else {
        return None;
    };
    let mut expr = if *computed == inherited_model() {
        SpanExpr::when(inherits_model(), enclosing_model())
    } else if reads_column(column, &[inherited_model()]) {
        computed.expr().clone()
    } else {
        return None;
    };
    expr.substitute_columns(&with_enclosing_model);
    // Attributes outside computed columns are taken for the user's own, and cause a warning if no span has them.
    expr.for_each_column_mut(&mut |input| {
        if let Column::Attr { key, .. } = input {
            let name = format!("GenAI attribute {key}");
            *input = Column::Computed(ComputedColumn::new(name, input.clone().into()));
        }
    });
    Some(expr)
}

type CallsByModel = BTreeMap<String, BTreeSet<(TraceId, SpanId)>>;

/// The calls that inherit their model. The model is empty if no ancestor names one.
#[derive(Default, Debug)]
pub struct InheritedModels(BTreeMap<CallReporter, CallsByModel>);

impl InheritedModels {
    /// Reads the result of [`candidates_plan`](super::candidates_plan).
    ///
    /// # Errors
    /// Fails if the query is canceled.
    pub fn find(candidates: &AggregateGroups) -> Result<Self, QueryError> {
        let mut found = Self::default();
        for group in 0..candidates.len() {
            maybe_yield()?;
            let span = CallSpan::from_key(candidates.key(group));
            if let Some(span) = span.filter(CallSpan::has_only_usage) {
                let by_model = found.0.entry(span.reporter()).or_default();
                let calls = by_model.entry(span.enclosing_model.to_string()).or_default();
                calls.insert((span.trace, span.id));
            }
        }
        Ok(found)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the replacement for [`inherited_model`], and whether it covers all calls. The most frequent model of a
    /// reporter needs no list, because it applies to all calls that are not listed.
    pub(super) fn column(&self) -> (ComputedColumn, bool) {
        let mut cases = Vec::new();
        let mut capacity = MAX_LISTED_CALLS;
        let mut is_complete = self.0.len() <= MAX_EXCLUDED_REPORTERS;
        for (reporter, by_model) in self.0.iter().take(MAX_EXCLUDED_REPORTERS) {
            let mut by_model = Vec::from_iter(by_model);
            by_model.sort_by_key(|(_, calls)| calls.len());
            let Some((most_frequent, _)) = by_model.pop() else {
                continue;
            };
            let Some(remaining) = capacity.checked_sub(by_model.iter().map(|(_, calls)| calls.len()).sum()) else {
                is_complete = false;
                continue;
            };
            capacity = remaining;
            let mut unlisted = reporter.origin_filter();
            for (model, calls) in by_model {
                let listed = list_spans(calls.iter().copied());
                if model.is_empty() {
                    unlisted = unlisted.and(!listed);
                } else {
                    cases.push(SpanExpr::when(listed, constant(model.as_str())));
                }
            }
            if !most_frequent.is_empty() {
                cases.push(SpanExpr::when(unlisted, constant(most_frequent.as_str())));
            }
        }
        let model = SpanExpr::when(inherits_model(), SpanExpr::First(cases));
        (inherited_model().map_expr(|_| model), is_complete)
    }
}
