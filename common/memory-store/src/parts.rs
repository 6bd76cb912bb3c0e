//! Reference implementation of the search for traces that cross from one store into another.

use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::query::QueryResult;
use common_plan::query::parts::{PartInventory, PartQuery};
use std::collections::{BTreeSet, HashSet};

/// `matching` has those of `spans` that match the plan's filter and its time range, which is `range`.
pub(super) fn evaluate(query: &PartQuery, range: TimeRange, spans: &[Span], matching: &[&Span]) -> QueryResult {
    match query {
        PartQuery::Inventory => {
            let mut inventory = PartInventory::default();
            for span in spans {
                inventory.add(TimeRange::new(span.start, span.start), 1);
            }
            QueryResult::Inventory(inventory)
        }
        PartQuery::Matching { limit } => trace_ids(matching.iter().copied(), *limit),
        PartQuery::Rootless { starts, limit } => {
            let stored: HashSet<(TraceId, SpanId)> = spans.iter().map(|span| (span.trace_id, span.span_id)).collect();
            let is_orphan = |span: &Span| {
                span.parent_span_id
                    .is_some_and(|parent| !stored.contains(&(span.trace_id, parent)))
            };
            trace_ids(
                spans
                    .iter()
                    .filter(|span| starts.contains(span.start) && is_orphan(span)),
                *limit,
            )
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
