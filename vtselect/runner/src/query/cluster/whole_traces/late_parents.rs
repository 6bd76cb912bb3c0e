//! Detects the writes that invalidate a service graph while it is computed.
//!
//! A part does not list a trace whose root it has, even if a client span is missing. If that span then arrives in
//! another part, it is evaluated without its server span, and counts as an unanswered call.

use super::Interruption;
use super::candidates::CandidateReader;
use super::crossing::{
    CrossingTraces, MAX_TRACES_PER_REQUEST, TraceList, list_in_parts, listed_starts, look_up_in_parts,
};
use super::parts::{ListingScope, SplitParts};
use crate::query::cluster::extent_reader::FanoutContext;
use common_cluster::Extent;
use common_model::ids::{SpanId, TenantId, TraceId};
use common_plan::contract::QueryError;
use common_plan::query::SpanFilter;
use common_plan::query::parts::TimeRanges;
use std::collections::{BTreeSet, HashSet};

/// True if a trace that the search for `crossing` did not see now has a span whose parent is in another part, and that
/// parent is new. A new child is harmless: the query need not include it.
pub(super) async fn have_arrived(
    fanout: &FanoutContext,
    tenant: TenantId,
    split: &SplitParts,
    scopes: &[ListingScope],
    crossing: &CrossingTraces,
) -> Result<bool, Interruption> {
    let scopes: Vec<ListingScope> = scopes.iter().map(only_rootless).collect();
    let mut lists = list_in_parts(fanout, split, &scopes, MAX_TRACES_PER_REQUEST).await?;
    remove_known_traces(&mut lists, crossing);
    let window = split.with_trace_margin(&listed_starts(&lists));
    let found = look_up_in_parts(fanout, split, &lists, TraceList::all, &window).await?;

    let all_parts = Extent::union(split.parts.iter().map(|part| &part.extent));
    for (part, traces) in split.parts.iter().zip(found) {
        let missing_in_part = missing_parents(fanout, tenant, BTreeSet::from_iter(traces), &part.extent).await?;
        let incomplete = missing_in_part.iter().map(|(trace, _)| *trace).collect();
        let missing_everywhere = missing_parents(fanout, tenant, incomplete, &all_parts).await?;
        if !missing_in_part.is_subset(&missing_everywhere) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn only_rootless(scope: &ListingScope) -> ListingScope {
    ListingScope {
        matching: TimeRanges::default(),
        filter: SpanFilter::All,
        rootless: scope.rootless.clone(),
    }
}

fn remove_known_traces(lists: &mut [TraceList], crossing: &CrossingTraces) {
    let listed = crossing.lists.iter().flat_map(TraceList::all);
    let known: HashSet<&TraceId> = listed.chain(&crossing.traces).collect();
    for list in lists {
        list.traces.retain(|trace| !known.contains(trace));
    }
}

/// Returns the parents that spans of `traces` in `extent` refer to, and that `extent` lacks.
async fn missing_parents(
    fanout: &FanoutContext,
    tenant: TenantId,
    traces: BTreeSet<TraceId>,
    extent: &Extent,
) -> Result<HashSet<(TraceId, SpanId)>, QueryError> {
    let mut missing = HashSet::new();
    let mut reader = CandidateReader::for_traces(fanout, tenant, &traces, extent.clone());
    while let Some(batch) = reader.next_batch().await? {
        for found in batch.traces() {
            let stored: HashSet<SpanId> = found.trace.spans.iter().map(|span| span.span_id).collect();
            for span in &found.trace.spans {
                if let Some(parent) = span.parent_span_id.filter(|parent| !stored.contains(parent)) {
                    missing.insert((span.trace_id, parent));
                }
            }
        }
    }
    Ok(missing)
}
