//! Derives a prefilter from conditions on the root span. Traces without a span that could be a matching root need not
//! be evaluated.
//!
//! A condition on the root does not constrain the result spans, so [`super::candidate_filter`] cannot use it. But it
//! does constrain one span of the trace, so stores can prune blocks by their statistics and evaluate it column by
//! column.

use super::{RelationMode, SpanSelector, SpanSetStage, candidate_filter};
use crate::query::{Predicate, SpanExpr, SpanFilter};

/// Returns a filter that some span of every matching trace matches, regardless of when that span starts. Returns `None`
/// unless the query has a condition on the root.
pub fn required_span_filter(filter: &SpanFilter, stages: &[SpanSetStage]) -> Option<SpanFilter> {
    let required = filter_requirement(filter).and(stages_requirement(stages));
    required.involves_root.then(|| required.into_span_filter())
}

/// A necessary condition for a trace to match.
struct TraceRequirement {
    /// A condition on the root span.
    root: SpanFilter,
    /// A condition on any span, used if there is none on the root.
    span: SpanFilter,
    /// True if either filter includes a condition on the root.
    involves_root: bool,
}

impl TraceRequirement {
    fn for_any_span(span: SpanFilter) -> Self {
        Self {
            root: SpanFilter::All,
            span,
            involves_root: false,
        }
    }

    /// The root must match both root conditions. The two span conditions may match different spans, so only one of them
    /// is kept.
    fn and(self, other: Self) -> Self {
        let keep_own_span = self.involves_root || other.span == SpanFilter::All;
        Self {
            root: self.root.and(other.root),
            span: if keep_own_span { self.span } else { other.span },
            involves_root: self.involves_root || other.involves_root,
        }
    }

    fn any(parts: Vec<Self>) -> Self {
        if parts.iter().all(|part| part.root != SpanFilter::All) {
            let root = SpanFilter::any(parts.into_iter().map(|part| part.root).collect());
            return Self::for_root(root);
        }
        let involves_root = parts.iter().any(|part| part.involves_root);
        let spans: Vec<SpanFilter> = parts.into_iter().map(Self::into_span_filter).collect();
        if spans.contains(&SpanFilter::All) {
            Self::for_any_span(SpanFilter::All)
        } else {
            Self {
                involves_root,
                ..Self::for_any_span(SpanFilter::any(spans))
            }
        }
    }

    fn for_root(root: SpanFilter) -> Self {
        Self {
            root,
            span: SpanFilter::All,
            involves_root: true,
        }
    }

    fn into_span_filter(self) -> SpanFilter {
        match self.root {
            SpanFilter::All => self.span,
            root => root.and(SpanFilter::without_parent()),
        }
    }
}

fn filter_requirement(filter: &SpanFilter) -> TraceRequirement {
    match filter {
        SpanFilter::And(parts) if filter.needs_trace() => {
            let parts = parts.iter().map(filter_requirement);
            parts.fold(TraceRequirement::for_any_span(SpanFilter::All), TraceRequirement::and)
        }
        SpanFilter::Or(parts) if filter.needs_trace() => {
            TraceRequirement::any(parts.iter().map(filter_requirement).collect())
        }
        filter => as_root_filter(filter).map_or_else(
            || TraceRequirement::for_any_span(candidate_filter(filter, &[])),
            TraceRequirement::for_root,
        ),
    }
}

/// Rewrites a predicate on the root's name or service as a predicate on the root span itself.
fn as_root_filter(filter: &SpanFilter) -> Option<SpanFilter> {
    let SpanFilter::Value(test) = filter else { return None };
    match &**test {
        // This predicate may match even if the trace has no root.
        (_, Predicate::Field(_)) => None,
        (SpanExpr::Trace(field), predicate) => Some(SpanFilter::Test(field.root_column()?, predicate.clone())),
        _ => None,
    }
}

fn selector_requirement(selector: &SpanSelector) -> TraceRequirement {
    match selector {
        SpanSelector::Spans(filter) => filter_requirement(filter),
        SpanSelector::Stages(stages) => stages_requirement(stages),
        SpanSelector::Either(sides) => {
            TraceRequirement::any(vec![selector_requirement(&sides.0), selector_requirement(&sides.1)])
        }
        SpanSelector::Related {
            mode: RelationMode::Unrelated,
            sides,
            ..
        } => selector_requirement(&sides.1),
        SpanSelector::Both(sides) | SpanSelector::Related { sides, .. } => {
            selector_requirement(&sides.0).and(selector_requirement(&sides.1))
        }
    }
}

fn stages_requirement(stages: &[SpanSetStage]) -> TraceRequirement {
    let add_stage = |combined: TraceRequirement, stage: &SpanSetStage| match stage {
        SpanSetStage::Select(selector) => combined.and(selector_requirement(selector)),
        SpanSetStage::GroupBy { .. } | SpanSetStage::Merge | SpanSetStage::Where { .. } => combined,
    };
    stages
        .iter()
        .fold(TraceRequirement::for_any_span(SpanFilter::All), add_stage)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::traces::SpanRelation;
    use crate::query::{Column, SpanField, TraceField};

    fn is(expr: impl Into<SpanExpr>, text: &str) -> SpanFilter {
        SpanFilter::value(expr, Predicate::Is(text.into()))
    }

    #[test]
    fn conditions_on_the_root_are_conditions_on_a_span_without_a_parent() {
        let root = |text| is(SpanExpr::Trace(TraceField::RootName), text);
        let name = |text| is(Column::Field(SpanField::Name), text);
        let parentless = |filter: SpanFilter| filter.and(SpanFilter::without_parent());
        let root_service = is(SpanExpr::Trace(TraceField::RootService), "s");
        let either = |a, b| SpanFilter::Or(vec![a, b]);
        for (filter, expected) in [
            (name("a"), None),
            (!root("a"), None),
            (either(root("a"), !root("b")), None),
            (name("b").and(root("a")), Some(parentless(name("a")))),
            (
                root("a").and(root_service),
                Some(parentless(name("a").and(is(Column::service(), "s")))),
            ),
            (
                either(root("a"), root("b")),
                Some(parentless(either(name("a"), name("b")))),
            ),
            (
                either(root("a"), name("b")),
                Some(either(parentless(name("a")), name("b"))),
            ),
        ] {
            assert_eq!(required_span_filter(&filter, &[]), expected, "{filter:?}");
        }
        for (mode, expected) in [
            (RelationMode::Related, Some(parentless(name("a")))),
            (RelationMode::Unrelated, None),
        ] {
            let sides = Box::new((SpanSelector::Spans(root("a")), SpanSelector::Spans(name("b"))));
            let relation = SpanRelation::Descendant;
            let stages = [SpanSetStage::Select(SpanSelector::Related { relation, mode, sides })];
            assert_eq!(required_span_filter(&SpanFilter::All, &stages), expected, "{mode:?}");
        }
    }
}
