//! Derives a span-level prefilter for a trace-level query. Traces without a span that could end up in the result need
//! not be evaluated.

use super::{RelationMode, SpanSelector, SpanSetScalar, SpanSetStage};
use crate::query::SpanFilter;

/// Returns a span-level filter that every span of a result set matches, given that the initial set holds the spans that
/// match `filter`. Stores use it to find candidate traces.
pub fn candidate_filter(filter: &SpanFilter, stages: &[SpanSetStage]) -> SpanFilter {
    stages.iter().fold(relax(filter, true), |combined, stage| match stage {
        SpanSetStage::Select(selector) => combined.and(selector_filter(selector)),
        SpanSetStage::Where { left, right, .. } => {
            match disjunction(subquery_filters(left).chain(subquery_filters(right)).collect()) {
                Some(selected) => combined.and(selected),
                None => combined,
            }
        }
        SpanSetStage::GroupBy { .. } | SpanSetStage::Merge => combined,
    })
}

/// Returns the candidate filters of the subqueries in a scalar.
fn subquery_filters(scalar: &SpanSetScalar) -> Box<dyn Iterator<Item = SpanFilter> + '_> {
    match scalar {
        SpanSetScalar::Value(_) | SpanSetScalar::Aggregate(..) => Box::new(std::iter::empty()),
        SpanSetScalar::Arithmetic(_, sides) => Box::new(subquery_filters(&sides.0).chain(subquery_filters(&sides.1))),
        SpanSetScalar::Subquery(subquery) => Box::new(std::iter::once(candidate_filter(&SpanFilter::All, &subquery.0))),
    }
}

/// Returns the disjunction of the conditions, or `None` if there are none.
fn disjunction(mut conditions: Vec<SpanFilter>) -> Option<SpanFilter> {
    if conditions.contains(&SpanFilter::All) {
        return Some(SpanFilter::All);
    }
    conditions.dedup();
    (!conditions.is_empty()).then(|| SpanFilter::any(conditions))
}

fn selector_filter(selector: &SpanSelector) -> SpanFilter {
    let either = |a: &SpanSelector, b: &SpanSelector| {
        disjunction(vec![selector_filter(a), selector_filter(b)]).unwrap_or(SpanFilter::All)
    };
    match selector {
        SpanSelector::Spans(filter) => relax(filter, true),
        SpanSelector::Stages(stages) => candidate_filter(&SpanFilter::All, stages),
        SpanSelector::Both(sides) | SpanSelector::Either(sides) => either(&sides.0, &sides.1),
        SpanSelector::Related { mode, sides, .. } => match mode {
            RelationMode::Related | RelationMode::Unrelated => selector_filter(&sides.1),
            RelationMode::Both => either(&sides.0, &sides.1),
        },
    }
}

/// Replaces the parts of a filter that need the whole trace with the constant `unknown`. If that is true, the result is
/// a weaker condition.
fn relax(filter: &SpanFilter, unknown: bool) -> SpanFilter {
    if !filter.needs_trace() {
        return filter.clone();
    }
    match filter {
        SpanFilter::And(filters) => {
            let parts = filters.iter().map(|filter| relax(filter, unknown));
            parts.fold(SpanFilter::All, SpanFilter::and)
        }
        SpanFilter::Or(filters) => SpanFilter::Or(filters.iter().map(|filter| relax(filter, unknown)).collect()),
        SpanFilter::Not(filter) => !relax(filter, !unknown),
        SpanFilter::All
        | SpanFilter::None
        | SpanFilter::Test(..)
        | SpanFilter::Value(_)
        | SpanFilter::Compare(_)
        | SpanFilter::AnyField(_) => {
            if unknown {
                SpanFilter::All
            } else {
                SpanFilter::None
            }
        }
    }
}
