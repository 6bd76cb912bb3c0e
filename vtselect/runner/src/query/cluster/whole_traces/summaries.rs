//! Finds the best matching traces in split slots. The nodes evaluate their parts first, and the summaries of crossing
//! traces are replaced afterward. In this order, the search for crossing traces sees every write that the nodes saw,
//! and can skip all traces that rank too low.

use super::candidates::CandidateReader;
use super::crossing::CrossingTraces;
use super::parts::SplitParts;
use super::reads::NodeReads;
use super::{Interruption, fetched};
use crate::query::cluster::extent_reader::FanoutContext;
use crate::query::fetched_traces::{LIMIT_GROWTH_FACTOR, candidates_from_rank, sort_key};
use common_cluster::Slot;
use common_model::ids::TraceId;
use common_plan::contract::QueryError;
use common_plan::query::parts::TimeRanges;
use common_plan::query::traces::{SummariesQuery, TraceHorizon, TraceSummary};
use common_plan::query::{QueryPlan, QueryResult, QueryShape};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Evaluates `plan`, whose shape is `query`, and sends its result.
pub(super) async fn evaluate(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    query: &SummariesQuery,
    reads: &NodeReads,
) -> Result<(), Interruption> {
    if query.limit == 0 {
        return Ok(());
    }
    // A few spare matches are cheaper than a second round.
    let mut limit = query.limit.saturating_add(query.limit / 4);
    loop {
        let node_plan = Arc::new(QueryPlan {
            shape: QueryShape::Summaries(SummariesQuery { limit, ..query.clone() }),
            ..plan.clone()
        });
        let node_plans = vec![node_plan.clone(); reads.as_slice().len()];
        let (result, memory) = reads.run(fanout, &node_plan, node_plans).await?;
        let QueryResult::Summaries { mut found, mut stats } = result else {
            return Err(QueryError::Storage("a storage node returned no summaries".into()).into());
        };
        // The nodes may have more matches, which all sort after this one.
        let cutoff = found.get(limit - 1).map(sort_key);
        let min_rank = cutoff.map_or(0, |(Reverse(rank), _)| rank);

        let (crossing, horizon) = find_crossing(fanout, plan, query, min_rank, reads, &found).await?;
        let mut traces = CandidateReader::for_traces(fanout, plan.tenant, &crossing, reads.extent());
        found.retain(|summary| !crossing.contains(&summary.trace_id));
        found.extend(fetched::summarize(fanout, plan, query, horizon, &mut traces).await?);
        found.retain(|summary| cutoff.is_none_or(|cutoff| sort_key(summary) <= cutoff));
        if cutoff.is_none() || found.len() >= query.limit {
            found.sort_by_key(sort_key);
            found.truncate(query.limit);
            stats.add(&traces.stats);
            drop(memory);
            fanout
                .output
                .send(Ok(QueryResult::Summaries { found, stats }), None)
                .await?;
            return Ok(());
        }
        limit = limit.saturating_mul(LIMIT_GROWTH_FACTOR);
    }
}

/// Returns the traces that must be fetched because they cross and could reach `min_rank`, and the nodes' horizon.
async fn find_crossing(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    query: &SummariesQuery,
    min_rank: u64,
    reads: &NodeReads,
    found: &[TraceSummary],
) -> Result<(BTreeSet<TraceId>, TraceHorizon), Interruption> {
    let (range, filter) = candidates_from_rank(plan, query.order, min_rank, &fanout.output.context);
    let split = SplitParts::load(fanout, reads, plan, range.times).await?;
    let mut scopes = split.candidate_scopes(&filter, range);
    if query.stages.is_empty() && !plan.filter.needs_trace() {
        // A missing root cannot prevent a match, so it is enough to complete the matches.
        for scope in &mut scopes {
            scope.rootless = TimeRanges::default();
        }
    }
    let mut crossing = CrossingTraces::find(fanout, &split, &scopes).await?.traces;
    if split.max_trace_duration != Duration::MAX {
        crossing.extend(visibly_incomplete(found, reads, split.max_trace_duration));
    }
    Ok((crossing, split.horizon))
}

/// Returns the matches in split slots that may continue beyond the maximum trace duration. A node that has a whole slot
/// also searches all days for such traces.
fn visibly_incomplete(found: &[TraceSummary], reads: &NodeReads, max_trace_duration: Duration) -> Vec<TraceId> {
    let split_slots = reads.split_slots();
    let slot_count = reads.extent().slots;
    let mut seen = BTreeSet::new();
    let mut incomplete = Vec::new();
    for summary in found {
        let is_repeated = !seen.insert(summary.trace_id);
        let continues = summary.orphans > 0 || summary.end > summary.start.saturating_add(max_trace_duration);
        if (is_repeated || continues) && split_slots.contains(Slot::for_trace(summary.trace_id, slot_count)) {
            incomplete.push(summary.trace_id);
        }
    }
    incomplete
}
