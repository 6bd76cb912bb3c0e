//! Trace summaries. A trace must be evaluated as a whole, normally by a node that holds all epochs of its slot. If
//! there is no such node, as can happen during rebalancing, the candidate traces are fetched and evaluated in this
//! process.

use super::candidates::CandidateReader;
use super::extent_reader::{ExtentReader, FanoutContext};
use common_cluster::Extent;
use common_plan::contract::QueryError;
use common_plan::query::traces::{CompiledTraceQuery, SummariesQuery, TraceSummary};
use common_plan::query::{QueryPlan, QueryResult};
use std::sync::Arc;

/// Minimum number of candidates that are read in the first round.
const INITIAL_CANDIDATES: usize = 64;
/// Factor by which the number of candidates grows after a round with too few matches.
const CANDIDATE_GROWTH_FACTOR: usize = 8;

/// Executes a summaries plan.
pub(super) async fn execute(
    fanout: FanoutContext,
    plan: QueryPlan,
    query: SummariesQuery,
    extent: Extent,
) -> Result<(), QueryError> {
    let Some(split_slots) = fanout.split_slots(&extent)? else {
        return ExtentReader::run(fanout, Arc::new(plan), extent).await;
    };
    evaluate_locally(&fanout, &plan, &query, split_slots.clone()).await?;
    ExtentReader::run(fanout, Arc::new(plan), extent.without(&split_slots)).await
}

/// Fetches and evaluates traces, best candidates first, until enough of them match.
async fn evaluate_locally(
    fanout: &FanoutContext,
    plan: &QueryPlan,
    query: &SummariesQuery,
    extent: Extent,
) -> Result<(), QueryError> {
    let program = Arc::new(CompiledTraceQuery::with_summaries(&plan.filter, query)?);
    let mut candidate_limit = query.limit.max(INITIAL_CANDIDATES);
    loop {
        let mut candidates = CandidateReader::open(fanout, plan, candidate_limit, query.order, extent.clone()).await?;
        let is_exhausted = candidates.unread_count() < candidate_limit;
        let lowest_rank = candidates.lowest_rank().unwrap_or(0);
        let mut found: Vec<TraceSummary> = Vec::new();
        while let Some(batch) = candidates.next_batch().await? {
            let program = program.clone();
            let range = plan.range;
            let summarize = move || {
                let traces = batch.traces().iter();
                let summaries = traces.filter_map(|found| program.summarize_trace(&found.trace, range));
                summaries.collect::<Vec<TraceSummary>>()
            };
            let summaries = tokio::task::spawn_blocking(summarize)
                .await
                .map_err(|error| QueryError::Storage(error.to_string()))?;
            found.extend(summaries);
            found.sort_by(|a, b| (b.rank, a.trace_id).cmp(&(a.rank, b.trace_id)));
            found.truncate(query.limit);
        }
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
