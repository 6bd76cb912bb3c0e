//! Reference implementation of the search for traces that cross from one store into another.

use common_model::ids::TraceId;
use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::query::QueryResult;
use common_plan::query::parts::{PartInventory, PartQuery};
use std::collections::{BTreeSet, HashSet};

/// `matching` has those of `spans` that match the plan's filter and its time range, which is `range`.
pub(super) fn evaluate(query: &PartQuery, range: TimeRange, spans: &[Span], matching: &[&Span]) -> QueryResult {
    match query {
        PartQuery::Inventory { .. } => {
            let mut inventory = PartInventory::default();
            for span in spans {
                inventory.add(TimeRange::new(span.start, span.start), 1);
            }
            QueryResult::Inventory(inventory)
        }
        PartQuery::Matching { limit } => trace_ids(matching.iter().copied(), *limit),
        PartQuery::Rootless { starts, limit } => {
            let roots = spans.iter().filter(|span| span.parent_span_id.is_none());
            let with_root: HashSet<TraceId> = roots.map(|span| span.trace_id).collect();
            let is_listed = |span: &&Span| starts.contains(span.start) && !with_root.contains(&span.trace_id);
            trace_ids(spans.iter().filter(is_listed), *limit)
        }
        PartQuery::Stored(traces) => {
            let traces: HashSet<TraceId> = traces.iter().copied().collect();
            let is_requested = |span: &&Span| range.contains(span.start) && traces.contains(&span.trace_id);
            trace_ids(spans.iter().filter(is_requested), usize::MAX)
        }
    }
}

fn trace_ids<'s>(spans: impl Iterator<Item = &'s Span>, limit: usize) -> QueryResult {
    let traces: BTreeSet<TraceId> = spans.map(|span| span.trace_id).collect();
    QueryResult::TraceIds(traces.into_iter().take(limit.saturating_add(1)).collect())
}
