//! Summaries of traces. A trace is judged whole: by the node that reads all of its slot. Where a slot's history lies on nodes of
//! which none has all of it, as it may while spans are moved, the traces that come into question are read and judged here.

use super::candidates::CandidateReader;
use super::reading::{Asker, ExtentReading};
use common::cluster::Extent;
use common::contract::QueryError;
use common::query::traces::{SummariesQuery, TraceProgram, TraceSummary};
use common::query::{Answer, Plan};
use std::sync::Arc;

/// How many traces are read at first, and how many times as many whenever too few of them met the conditions.
const FIRST_TRACES: usize = 64;
const MORE_TRACES: usize = 8;

/// Answers a plan for summaries.
pub(super) async fn answer(asker: Asker, plan: Plan, query: SummariesQuery, extent: Extent) -> Result<(), QueryError> {
    let Some(spread) = asker.spread(&extent)? else {
        return ExtentReading::run(asker, Arc::new(plan), extent).await;
    };
    judge(&asker, &plan, &query, spread.clone()).await?;
    ExtentReading::run(asker, Arc::new(plan), extent.without(&spread)).await
}

/// Reads traces, the best candidates first, until enough are found.
async fn judge(asker: &Asker, plan: &Plan, query: &SummariesQuery, extent: Extent) -> Result<(), QueryError> {
    let program = Arc::new(TraceProgram::summarizing(&plan.filter, query)?);
    let mut wanted = query.limit.max(FIRST_TRACES);
    loop {
        let mut candidates = CandidateReader::open(asker, plan, wanted, query.order, extent.clone()).await?;
        let is_all = candidates.unread() < wanted;
        let worst = candidates.lowest_rank().unwrap_or(0);
        let mut found: Vec<TraceSummary> = Vec::new();
        while let Some(batch) = candidates.next_batch().await? {
            let program = program.clone();
            let range = plan.range;
            let summarize = move || {
                let traces = batch.traces().iter();
                let summaries = traces.filter_map(|found| program.summary_of(&found.trace, range));
                summaries.collect::<Vec<TraceSummary>>()
            };
            let summaries = tokio::task::spawn_blocking(summarize)
                .await
                .map_err(|error| QueryError::Storage(error.to_string()))?;
            found.extend(summaries);
            found.sort_by(|a, b| (b.rank, a.trace_id).cmp(&(a.rank, b.trace_id)));
            found.truncate(query.limit);
        }
        // Traces that were not read rank no higher than the last that was.
        let sure = found.iter().filter(|summary| summary.rank > worst).count();
        if is_all || sure >= query.limit {
            let stats = candidates.stats;
            return asker.out.send(Ok(Answer::Summaries { found, stats }), None).await;
        }
        wanted = wanted.saturating_mul(MORE_TRACES);
    }
}
