//! The targets of a request as the parts of a [search](split_traces::search). Each target ranks its candidates, so that
//! the budget is spent on the crossing traces that could rank highest.

use super::crossing::{self, TraceLists};
use super::fanout::Fanout;
use crate::query::split_traces::{
    self, Crossing, CrossingTrace, Matches, Precision, Ranking, RoundOutcome, RoundWork, SearchParts, TraceFetcher,
    candidates_from_rank,
};
use common_macros::boxed_async;
use common_plan::contract::QueryError;
use common_plan::query::traces::SummariesQuery;
use common_plan::query::{QueryPlan, QueryResult, QueryShape};
use futures::FutureExt as _;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::OnceLock;
use tokio::time::Instant;

/// Each target ranks this many candidates while it searches. That is usually enough, and saves a round trip.
const INITIAL_CANDIDATES: usize = 1 << 10;

/// Evaluates `plan`, whose shape is `query`.
pub(super) async fn evaluate(
    fanout: &Fanout,
    plan: &QueryPlan,
    query: &SummariesQuery,
) -> Result<QueryResult, QueryError> {
    if let Some(traces) = crossing::opened_traces(fanout, plan) {
        let horizon = crossing::horizon(fanout, plan).await;
        let (found, stats) = split_traces::summarize(fanout, plan, query, horizon, &traces).await?;
        return Ok(QueryResult::Summaries { found, stats });
    }
    let targets = Targets {
        fanout,
        plan,
        query,
        deadline: OnceLock::new(),
    };
    let (result, precision) = split_traces::search(&targets, plan, query).await?;
    if precision == Precision::OverBudget {
        crossing::report_exceeded_budget(fanout)?;
    }
    Ok(result)
}

struct Targets<'p> {
    fanout: &'p Fanout,
    plan: &'p QueryPlan,
    query: &'p SummariesQuery,
    /// Set when the work on crossing traces begins.
    deadline: OnceLock<Instant>,
}

struct Round {
    /// Holds the memory of the round's results.
    fanout: Fanout,
    candidates: Ranking,
}

#[boxed_async]
impl SearchParts for Targets<'_> {
    type Error = QueryError;
    type Round = Round;

    fn fetcher(&self) -> &dyn TraceFetcher {
        self.fanout
    }

    async fn run(&self, plan: QueryPlan) -> Result<(Vec<QueryResult>, Round), QueryError> {
        let fanout = self.fanout.scoped();
        let (results, candidates, _) = tokio::try_join!(
            fanout.collect_each(fanout.clipped(&plan)),
            self.rank_candidates(&fanout, 0, INITIAL_CANDIDATES),
            crossing::horizon(&fanout, &plan).map(Ok)
        )?;
        let or_empty = |result: Option<QueryResult>| result.unwrap_or_else(|| QueryResult::empty_for(&plan));
        let results = results.into_iter().map(or_empty).collect();
        Ok((results, Round { fanout, candidates }))
    }

    async fn find_crossing(&self, matches: &Matches, round: &mut Round) -> Result<Crossing, QueryError> {
        let Round { fanout, candidates } = round;
        let matches = &matches.ranking;
        if !candidates.covers(matches) {
            *candidates = self.rank_candidates(fanout, matches.min_rank(), usize::MAX).await?;
        }
        let mut lists: TraceLists = vec![BTreeSet::new(); fanout.targets.len()];
        let mut keys = Vec::new();
        for ranking in [matches, &*candidates] {
            for (list, ranked) in lists.iter_mut().zip(&ranking.lists) {
                let count = ranked.partition_point(|key| matches.cutoff.is_none_or(|cutoff| *key <= cutoff));
                for key in ranked.iter().take(count) {
                    list.insert(key.1);
                    keys.push(*key);
                }
            }
        }
        let mut crossing = crossing::find(fanout, &lists).await?;
        keys.sort_unstable();
        // Keeps only the best key of each trace. A trace never ranks higher than its best candidate span.
        keys.retain(|(_, id)| crossing.remove(id));
        let mut traces = Vec::new();
        for key in keys {
            let best_key = Some(key);
            traces.push(CrossingTrace { id: key.1, best_key });
        }
        Ok(Crossing {
            traces,
            incomplete_after: candidates.cutoff.filter(|_| !candidates.covers(matches)),
            horizon: crossing::horizon(fanout, self.plan).await,
        })
    }

    fn max_fetched_traces(&self) -> usize {
        crossing::max_fetched_traces(self.fanout)
    }

    fn within_budget<'w>(&self, work: RoundWork<'w, QueryError>) -> RoundWork<'w, QueryError> {
        let deadline = *self.deadline.get_or_init(|| crossing::deadline(self.fanout));
        Box::pin(async move {
            let outcome = crossing::within_budget(deadline, work).await?;
            Ok(outcome.unwrap_or(RoundOutcome::OverBudget))
        })
    }
}

impl Targets<'_> {
    /// Ranks the traces that could match as a whole, even if none of their fragments does.
    async fn rank_candidates(&self, fanout: &Fanout, min_rank: u64, limit: usize) -> Result<Ranking, QueryError> {
        let mut ranking = Ranking::default();
        if self.query.stages.is_empty() && !self.plan.filter.needs_trace() {
            return Ok(ranking);
        }
        let limit = limit.min(fanout.budget.listed_traces / fanout.targets.len()).max(1);
        let order = self.query.order;
        let (range, filter) = candidates_from_rank(self.plan, order, min_rank, &fanout.context);
        let plan = QueryPlan {
            tenant: self.plan.tenant,
            range: range.times,
            filter,
            shape: QueryShape::Ranking { limit, order },
        };
        for result in fanout.collect_each(fanout.clipped(&plan)).await? {
            let QueryResult::Traces { found, .. } = result.unwrap_or_else(|| QueryResult::empty_for(&plan)) else {
                return Err(QueryError::unexpected());
            };
            let keys = found.iter().map(|found| (Reverse(found.rank), found.trace.trace_id));
            ranking.push(keys.collect(), limit);
        }
        Ok(ranking)
    }
}
