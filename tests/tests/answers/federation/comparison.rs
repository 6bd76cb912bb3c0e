//! Compares results without their scan statistics, and regardless of the order in which their parts were merged.

use common_model::span::Span;
use common_plan::query::states::State;
use common_plan::query::{AggregateGroups, QueryPlan, QueryResult, QueryShape, ResultRowBatch};
use std::cmp::Reverse;
use tests::contract_suite::assert_same_spans;

pub fn assert_same_result(got: &QueryResult, expected: &QueryResult, plan: &QueryPlan) {
    assert_eq!(describe(got, plan), describe(expected, plan), "{plan:?}");
    if let (QueryResult::Traces { found: got, .. }, QueryResult::Traces { found: expected, .. }) = (got, expected) {
        for (got, expected) in got.iter().zip(expected) {
            assert_same_spans(&got.trace.spans, &expected.trace.spans);
        }
    }
}

/// Returns the spans of a result that has rows.
pub fn row_spans(result: &QueryResult) -> Vec<&Span> {
    let QueryResult::Rows { parts, .. } = result else {
        panic!("expected rows: {result:?}");
    };
    let mut all = Vec::new();
    for part in parts {
        let ResultRowBatch::Spans(spans) = part else {
            panic!("expected spans: {part:?}");
        };
        all.extend(spans);
    }
    all
}

fn describe(result: &QueryResult, plan: &QueryPlan) -> Vec<String> {
    if let QueryShape::Rows(query) = &plan.shape {
        return describe_rows(row_spans(result), query.limit);
    }
    match result {
        QueryResult::Traces { found, .. } => found
            .iter()
            .map(|found| format!("{} {} {}", found.trace.trace_id, found.rank, found.trace.spans.len()))
            .collect(),
        QueryResult::Summaries { found, .. } => found.iter().map(|summary| format!("{summary:?}")).collect(),
        QueryResult::Groups { groups, .. } => describe_groups(groups),
        QueryResult::Columns { spans, .. } => vec![format!("{spans:?}")],
        other => vec![format!("{other:?}")],
    }
}

fn describe_rows(mut spans: Vec<&Span>, limit: Option<usize>) -> Vec<String> {
    spans.sort_by_key(|span| (Reverse(span.start), span.span_id.0));
    match limit {
        // The consumer applies the final limit, and stores may break ties in any way.
        Some(limit) => spans.iter().take(limit).map(|span| span.start.0.to_string()).collect(),
        None => spans.iter().map(|span| format!("{:?}", span.span_id)).collect(),
    }
}

fn describe_groups(groups: &AggregateGroups) -> Vec<String> {
    let mut lines = Vec::new();
    for group in 0..groups.len() {
        let key = Vec::from_iter(groups.key(group));
        let states = Vec::from_iter(groups.group_states(group).iter().map(describe_state));
        lines.push(format!("{key:?} {states:?}"));
    }
    lines.sort();
    lines
}

fn describe_state(state: &State) -> String {
    match state {
        State::Uniq(values) => values.count().to_string(),
        other => format!("{other:?}"),
    }
}
