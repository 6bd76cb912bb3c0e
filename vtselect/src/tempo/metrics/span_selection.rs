//! Determines which spans a metrics function aggregates. Often a span-level filter is enough, and whole traces need not
//! be read.

use common_plan::query::SpanFilter;
use common_plan::query::traces::{SpanSelector, SpanSetStage};
use vtselect_traceql::ast::{self, FieldExpr, SpansetExpr, TraceQlBody, TraceQlQuery};
use vtselect_traceql::plan::{TraceQlPlanError, TraceQlSearch};

/// The spans that remain after the stages of a query.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum MetricsSpanSelection {
    /// The spans that match a span-level filter.
    SpanLevel(SpanFilter),
    /// The spans that remain after the stages have run on whole traces. The filter selects the initial spanset.
    TraceLevel(SpanFilter, Vec<SpanSetStage>),
}

impl MetricsSpanSelection {
    pub(super) fn from_stages(stages: &[ast::TraceQlStage]) -> Result<Self, TraceQlPlanError> {
        let query = TraceQlQuery {
            body: TraceQlBody::Traces(stages.to_vec()),
            hints: Vec::new(),
        };
        let TraceQlSearch { filter, stages, .. } = TraceQlSearch::new(&query)?;
        Ok(match stages_to_filter(&stages) {
            Some(rest) if !filter.needs_trace() && !rest.needs_trace() => Self::SpanLevel(filter.and(rest)),
            _ => Self::TraceLevel(filter, stages),
        })
    }

    /// Compiles the condition of a single `{ ... }` filter. The result may need the whole trace.
    pub(super) fn compile_condition(field: &FieldExpr) -> Result<SpanFilter, TraceQlPlanError> {
        let spans = ast::TraceQlStage::Spans(SpansetExpr::Filter(field.clone()));
        let (Self::SpanLevel(filter) | Self::TraceLevel(filter, _)) = Self::from_stages(std::slice::from_ref(&spans))?;
        Ok(filter)
    }

    /// Returns the filter for the initial spanset of each trace, and the stages that follow it.
    pub(super) fn filter_and_stages(&self) -> (SpanFilter, Vec<SpanSetStage>) {
        match self {
            Self::SpanLevel(filter) => (filter.clone(), Vec::new()),
            Self::TraceLevel(filter, stages) => (filter.clone(), stages.clone()),
        }
    }
}

/// Reduces `stages` to an equivalent span-level filter. Returns `None` if a span's selection depends on other spans of
/// its trace.
fn stages_to_filter(stages: &[SpanSetStage]) -> Option<SpanFilter> {
    stages.iter().try_fold(SpanFilter::All, |filter, stage| match stage {
        SpanSetStage::Select(selector) => Some(filter.and(selector_to_filter(selector)?)),
        // These stages do not add or remove spans.
        SpanSetStage::GroupBy { .. } | SpanSetStage::Merge => Some(filter),
        SpanSetStage::Where { .. } => None,
    })
}

fn selector_to_filter(selector: &SpanSelector) -> Option<SpanFilter> {
    match selector {
        SpanSelector::Spans(filter) => Some(filter.clone()),
        SpanSelector::Stages(stages) => stages_to_filter(stages),
        SpanSelector::Either(sides) => Some(SpanFilter::Or(vec![
            selector_to_filter(&sides.0)?,
            selector_to_filter(&sides.1)?,
        ])),
        SpanSelector::Both(_) | SpanSelector::Related { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vtselect_traceql::parse;

    fn parse_selection(query: &str) -> MetricsSpanSelection {
        let TraceQlBody::Traces(stages) = parse(query).unwrap().body else {
            panic!("{query}")
        };
        MetricsSpanSelection::from_stages(&stages).unwrap()
    }

    #[test]
    fn whole_traces_are_read_only_when_needed() {
        for query in [
            "{ }",
            "{ nestedSetParent < 0 && status = error }",
            "{ 0 > nestedSetParent || nestedSetParent <= -1 }",
            "{ nestedSetParent >= 0 }",
            "{ kind = server } | { duration > 1s }",
            "{ .a = 1 } || { .b = 2 }",
            "({ .a = 1 } | { .b = 2 }) || { .c = 1 }",
            "{ .a = 1 } | by(name) | coalesce() | select(.b)",
        ] {
            assert!(
                matches!(parse_selection(query), MetricsSpanSelection::SpanLevel(_)),
                "{query}"
            );
        }
        for query in [
            "{ .a = 1 } && { .b = 2 }",
            "{ .a = 1 } >> { .b = 2 }",
            "{ .a = 1 } | count() > 2",
            "{ nestedSetParent > 0 }",
            "{ parent.name = \"a\" }",
            "{ rootName = \"a\" }",
        ] {
            assert!(
                matches!(parse_selection(query), MetricsSpanSelection::TraceLevel(..)),
                "{query}"
            );
        }
        assert_eq!(
            parse_selection("{ nestedSetParent = -1 }"),
            parse_selection("{ span:parentID = nil }")
        );
    }
}
