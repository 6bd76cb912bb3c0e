//! Evaluates a plan in this process, on traces that are fetched from the storage nodes in batches.

use super::candidates::CandidateReader;
use crate::query::cluster::extent_reader::FanoutContext;
use crate::query::fetched_traces::{compile_grouping, run_blocking, sort_key};
use common_cluster::Extent;
use common_plan::contract::QueryError;
use common_plan::query::traces::{CompiledTraceQuery, SearchRange, SummariesQuery, TraceHorizon, TraceSummary};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, TraceOrder};
use std::sync::Arc;

/// Minimum number of candidates that are read in the first round.
const INITIAL_CANDIDATES: usize = 64;
/// Factor by which the number of candidates grows after a round with too few matches.
const CANDIDATE_GROWTH_FACTOR: usize = 8;

/// Evaluates every trace of `extent` that could contribute to the result, and sends that result.
pub(super) async fn evaluate_candidates(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    extent: Extent,
) -> Result<(), QueryError> {
    let QueryShape::Summaries(query) = &plan.shape else {
        let candidates = CandidateReader::open(fanout, plan, usize::MAX, TraceOrder::Newest, extent).await?;
        return send_groups(fanout, plan, TraceHorizon::UNLIMITED, candidates).await;
    };
    let mut candidate_limit = query.limit.max(INITIAL_CANDIDATES);
    loop {
        let mut candidates = CandidateReader::open(fanout, plan, candidate_limit, query.order, extent.clone()).await?;
        let is_exhausted = candidates.unread_count() < candidate_limit;
        let lowest_rank = candidates.lowest_rank().unwrap_or(0);
        let found = summarize(fanout, plan, query, TraceHorizon::UNLIMITED, &mut candidates).await?;
        // Unread traces rank no higher than the last one that was read.
        let confirmed = found.iter().filter(|summary| summary.rank > lowest_rank).count();
        if is_exhausted || confirmed >= query.limit {
            let stats = candidates.stats;
            return fanout
                .output
                .send(Ok(QueryResult::Summaries { found, stats }), None)
                .await;
        }
        candidate_limit = candidate_limit.saturating_mul(CANDIDATE_GROWTH_FACTOR);
    }
}

/// Returns the summaries of the best matches among `candidates`, up to the query's limit.
pub(super) async fn summarize(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    query: &SummariesQuery,
    horizon: TraceHorizon,
    candidates: &mut CandidateReader,
) -> Result<Vec<TraceSummary>, QueryError> {
    let program = Arc::new(CompiledTraceQuery::with_summaries(&plan.filter, query)?);
    let mut found: Vec<TraceSummary> = Vec::new();
    while let Some(batch) = candidates.next_batch().await? {
        let program = program.clone();
        let range = SearchRange::for_plan(plan, &fanout.output.context);
        let summarize = move || {
            let traces = batch.traces().iter();
            let summaries = traces.filter_map(|found| program.summarize_trace(&horizon.apply(&found.trace), range));
            summaries.collect::<Vec<TraceSummary>>()
        };
        found.extend(run_blocking(summarize).await?);
        found.sort_by_key(sort_key);
        found.truncate(query.limit);
    }
    Ok(found)
}

/// Groups the spans or calls of `candidates`, and sends the groups of each batch as a result part.
pub(super) async fn send_groups(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    horizon: TraceHorizon,
    mut candidates: CandidateReader,
) -> Result<(), QueryError> {
    let (empty_groups, add_trace) = compile_grouping(plan, horizon, fanout.output.context.clone())?;
    while let Some(batch) = candidates.next_batch().await? {
        let add_trace = add_trace.clone();
        let mut groups = empty_groups.clone();
        let group = move || {
            for found in batch.traces() {
                add_trace(&found.trace, &mut groups)?;
            }
            Ok::<_, QueryError>(groups)
        };
        let groups = run_blocking(group).await??;
        let stats = std::mem::take(&mut candidates.stats);
        fanout
            .output
            .send(Ok(QueryResult::Groups { groups, stats }), None)
            .await?;
    }
    Ok(())
}
