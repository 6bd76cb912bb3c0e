//! Reduces a trace to the spans that match a query, plus the requested levels of ancestors and descendants.

use super::tree::SpanHierarchy;
use common_model::ids::SpanId;
use common_model::span::Trace;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::TraceOrder;
use common_plan::query::traces::{CompiledTraceQuery, SummariesQuery};
use std::collections::HashSet;
use vtselect_traceql::plan::TraceQlSearch;

/// Selects a subset of the spans of a trace.
pub(in crate::tempo) struct TraceSubsetFilter {
    compiled_query: CompiledTraceQuery,
    /// Number of ancestor levels to keep for each matching span.
    ancestor_depth: usize,
    /// Number of descendant levels to keep for each matching span.
    descendant_depth: usize,
}

impl TraceSubsetFilter {
    /// # Errors
    /// Fails if a regular expression is invalid or there are too many conditions.
    pub(in crate::tempo) fn new(
        search: &TraceQlSearch,
        ancestor_depth: usize,
        descendant_depth: usize,
    ) -> Result<Self, QueryError> {
        let query = SummariesQuery {
            stages: search.stages.clone(),
            ..SummariesQuery::new(1, TraceOrder::Newest, usize::MAX, Vec::new())
        };
        let compiled_query = CompiledTraceQuery::with_summaries(&search.filter, &query)?;
        Ok(Self {
            compiled_query,
            ancestor_depth,
            descendant_depth,
        })
    }

    /// Removes all other spans from `trace`.
    pub(in crate::tempo) fn apply(&self, trace: &mut Trace) {
        let summary = self.compiled_query.summarize_trace(trace, TimeRange::ALL);
        let sets = summary.into_iter().flat_map(|summary| summary.sets);
        let found: HashSet<SpanId> = sets.flat_map(|set| set.spans).map(|span| span.span_id).collect();
        let indexed_spans = trace.spans.iter().enumerate();
        let found: Vec<usize> = indexed_spans
            .filter(|(_, span)| found.contains(&span.span_id))
            .map(|(index, _)| index)
            .collect();
        let mut kept: Vec<bool> = vec![false; trace.spans.len()];
        if self.ancestor_depth > 0 || self.descendant_depth > 0 {
            let tree = SpanHierarchy::new(&trace.spans);
            mark_reachable(
                &found,
                self.ancestor_depth,
                trace.spans.len(),
                |span| tree.parent(span),
                &mut kept,
            );
            mark_reachable(
                &found,
                self.descendant_depth,
                trace.spans.len(),
                |span| tree.children(span).iter().copied(),
                &mut kept,
            );
        }
        for span in found {
            mark(&mut kept, span);
        }
        let mut kept = kept.into_iter();
        trace.spans.retain(|_| kept.next().unwrap_or_default());
    }
}

/// Marks the spans that are reachable from `from` in at most `steps` steps.
fn mark_reachable<I: IntoIterator<Item = usize>>(
    from: &[usize],
    steps: usize,
    span_count: usize,
    next: impl Fn(usize) -> I,
    reached: &mut [bool],
) {
    let mut seen = vec![false; span_count];
    let mut frontier = from.to_vec();
    for _ in 0..steps {
        let neighbors = frontier.iter().flat_map(|span| next(*span));
        frontier = neighbors
            .filter(|span| {
                let seen = seen.get_mut(*span);
                seen.is_some_and(|seen| !std::mem::replace(seen, true))
            })
            .collect();
        if frontier.is_empty() {
            break;
        }
        for span in &frontier {
            mark(reached, *span);
        }
    }
}

fn mark(spans: &mut [bool], span: usize) {
    if let Some(is_marked) = spans.get_mut(span) {
        *is_marked = true;
    }
}
