//! Finds the best matching traces. The targets evaluate their fragments first. The crossing traces that could rank as
//! high are then evaluated here, best first, until the rest cannot change the result.

use super::crossing::{self, TraceLists};
use super::fanout::Fanout;
use crate::query::fetched_traces::{LIMIT_GROWTH_FACTOR, SortKey, TRACES_PER_BATCH, candidates_from_rank, sort_key};
use common_model::ids::TraceId;
use common_plan::contract::QueryError;
use common_plan::query::traces::{CompiledTraceQuery, SearchRange, SummariesQuery, TraceSummary};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, RankedTrace, ScanStats};
use futures::FutureExt as _;
use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// Each target ranks this many candidates while it searches. That is usually enough, and saves a round trip.
const INITIAL_CANDIDATES: usize = 1 << 10;

/// Evaluates `plan`, whose shape is `query`.
pub(super) async fn evaluate(
    fanout: &Fanout,
    plan: &QueryPlan,
    query: &SummariesQuery,
) -> Result<QueryResult, QueryError> {
    if query.limit == 0 {
        return Ok(QueryResult::empty_for(plan));
    }
    if let Some(traces) = crossing::opened_traces(fanout, plan) {
        let search = Search {
            fanout: fanout.clone(),
            plan,
            query,
        };
        let mut matches = Matches::default();
        search.replace_summaries(&mut matches, traces).await?;
        return Ok(matches.into_result(plan));
    }
    // A few spare matches are cheaper than a second round.
    let mut limit = query.limit.saturating_add(query.limit / 4);
    let mut deadline = None;
    let mut fetch_budget = fanout.budget.fetched_traces;
    loop {
        let search = Search {
            fanout: fanout.scoped(),
            plan,
            query,
        };
        let (mut matches, candidates, _) = tokio::try_join!(
            search.find_matches(limit),
            search.rank_candidates(0, INITIAL_CANDIDATES),
            crossing::horizon(fanout, plan).map(Ok)
        )?;
        let deadline = *deadline.get_or_insert_with(|| crossing::deadline(fanout));
        let work = search.complete(&mut matches, candidates, &mut fetch_budget);
        match crossing::within_budget(deadline, work).await? {
            Some(Outcome::Exact) => return Ok(matches.into_result(plan)),
            Some(Outcome::TooFewMatches) => limit = limit.saturating_mul(LIMIT_GROWTH_FACTOR),
            Some(Outcome::OverBudget) | None => {
                crossing::report_exceeded_budget(fanout)?;
                return Ok(matches.into_result(plan));
            }
        }
    }
}

enum Outcome {
    Exact,
    /// Too many matches were fragments of traces that do not match as a whole.
    TooFewMatches,
    OverBudget,
}

/// The best traces of each target.
#[derive(Default)]
struct Ranking {
    lists: Vec<Vec<SortKey>>,
    /// Set if a target may have further traces. They all sort after this one.
    cutoff: Option<SortKey>,
}

impl Ranking {
    /// Adds the sorted list of the next target, which was asked for `limit` traces.
    fn push(&mut self, list: Vec<SortKey>, limit: usize) {
        let last = list.last().copied().filter(|_| list.len() >= limit);
        self.cutoff = self.cutoff.into_iter().chain(last).min();
        self.lists.push(list);
    }

    /// True if no trace up to the cutoff of `other` is missing.
    fn covers(&self, other: &Self) -> bool {
        self.cutoff
            .is_none_or(|own| other.cutoff.is_some_and(|other| other <= own))
    }
}

#[derive(Default)]
struct Matches {
    summaries: BTreeMap<TraceId, TraceSummary>,
    /// The matches as the targets returned them.
    ranking: Ranking,
    stats: ScanStats,
}

impl Matches {
    /// True if traces that sort after `cutoff` cannot be among the best `limit`.
    fn suffice(&self, cutoff: Option<SortKey>, limit: usize) -> bool {
        let keys = self.summaries.values().map(sort_key);
        cutoff.is_none_or(|cutoff| keys.filter(|key| *key <= cutoff).count() >= limit)
    }

    fn into_result(self, plan: &QueryPlan) -> QueryResult {
        let mut result = QueryResult::Summaries {
            found: self.summaries.into_values().collect(),
            stats: self.stats,
        };
        result.finish(plan);
        result
    }
}

/// One attempt, with a fixed limit for the targets.
struct Search<'p> {
    fanout: Fanout,
    plan: &'p QueryPlan,
    query: &'p SummariesQuery,
}

impl Search<'_> {
    async fn find_matches(&self, limit: usize) -> Result<Matches, QueryError> {
        let shape = QueryShape::Summaries(SummariesQuery {
            limit,
            ..self.query.clone()
        });
        let plan = QueryPlan {
            shape,
            ..self.plan.clone()
        };
        let mut matches = Matches::default();
        for result in self.fanout.collect_each(self.fanout.clipped(&plan)).await? {
            let QueryResult::Summaries { found, stats } = result.unwrap_or_else(|| QueryResult::empty_for(&plan))
            else {
                return Err(QueryError::unexpected());
            };
            matches.stats.add(&stats);
            matches.ranking.push(found.iter().map(sort_key).collect(), limit);
            for summary in found {
                match matches.summaries.entry(summary.trace_id) {
                    Entry::Vacant(entry) => _ = entry.insert(summary),
                    // This approximation remains only if the budget is exceeded.
                    Entry::Occupied(mut entry) => entry.get_mut().join(summary, self.query.spans_per_set),
                }
            }
        }
        Ok(matches)
    }

    /// Ranks the traces that could match as a whole, even if none of their fragments does.
    async fn rank_candidates(&self, min_rank: u64, limit: usize) -> Result<Ranking, QueryError> {
        let mut ranking = Ranking::default();
        if self.query.stages.is_empty() && !self.plan.filter.needs_trace() {
            return Ok(ranking);
        }
        let limit = limit
            .min(self.fanout.budget.listed_traces / self.fanout.targets.len())
            .max(1);
        let order = self.query.order;
        let (range, filter) = candidates_from_rank(self.plan, order, min_rank, &self.fanout.context);
        let plan = QueryPlan {
            tenant: self.plan.tenant,
            range: range.times,
            filter,
            shape: QueryShape::Ranking { limit, order },
        };
        for result in self.fanout.collect_each(self.fanout.clipped(&plan)).await? {
            let QueryResult::Traces { found, .. } = result.unwrap_or_else(|| QueryResult::empty_for(&plan)) else {
                return Err(QueryError::unexpected());
            };
            let keys = found.iter().map(|found| (Reverse(found.rank), found.trace.trace_id));
            ranking.push(keys.collect(), limit);
        }
        Ok(ranking)
    }

    /// Corrects `matches` for the crossing traces. They stay usable if this is interrupted.
    async fn complete(
        &self,
        matches: &mut Matches,
        mut candidates: Ranking,
        fetch_budget: &mut usize,
    ) -> Result<Outcome, QueryError> {
        if !candidates.covers(&matches.ranking) {
            let min_rank = matches.ranking.cutoff.map_or(0, |(Reverse(rank), _)| rank);
            candidates = self.rank_candidates(min_rank, usize::MAX).await?;
        }
        let cutoff = matches.ranking.cutoff.into_iter().chain(candidates.cutoff).min();
        let crossing = self.find_crossing(&matches.ranking, &candidates).await?;
        let mut rest = crossing.as_slice();
        // A small batch usually has enough matches.
        let mut batch_size = TRACES_PER_BATCH;
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(rest.len().min(batch_size).min(*fetch_budget));
            let Some(last) = batch.last().copied() else {
                return Ok(Outcome::OverBudget);
            };
            *fetch_budget -= batch.len();
            let ids = batch.iter().map(|(_, id)| *id).collect();
            self.replace_summaries(matches, ids).await?;
            // A trace never ranks higher than its best candidate span.
            if matches.suffice(Some(last), self.query.limit) {
                break;
            }
            rest = later;
            batch_size = crossing::batch_size(&self.fanout);
        }
        Ok(if matches.suffice(cutoff, self.query.limit) {
            Outcome::Exact
        } else if candidates.covers(&matches.ranking) {
            Outcome::TooFewMatches
        } else {
            Outcome::OverBudget
        })
    }

    /// Returns the crossing traces up to the cutoff of the matches, best first.
    async fn find_crossing(&self, matches: &Ranking, candidates: &Ranking) -> Result<Vec<SortKey>, QueryError> {
        let mut lists: TraceLists = vec![BTreeSet::new(); self.fanout.targets.len()];
        let mut keys = Vec::new();
        for ranking in [matches, candidates] {
            for (list, ranked) in lists.iter_mut().zip(&ranking.lists) {
                for key in ranked
                    .iter()
                    .take_while(|key| matches.cutoff.is_none_or(|cutoff| **key <= cutoff))
                {
                    list.insert(key.1);
                    keys.push(*key);
                }
            }
        }
        let mut crossing = crossing::find(&self.fanout, self.plan, &lists).await?;
        keys.sort_unstable();
        // Keeps only the best key of each trace.
        keys.retain(|(_, id)| crossing.remove(id));
        Ok(keys)
    }

    async fn replace_summaries(&self, matches: &mut Matches, ids: Vec<TraceId>) -> Result<(), QueryError> {
        let program = CompiledTraceQuery::with_summaries(&self.plan.filter, self.query)?;
        let range = SearchRange::for_plan(self.plan, &self.fanout.context);
        let horizon = crossing::horizon(&self.fanout, self.plan).await;
        let summarize = move |traces: &[RankedTrace]| -> Vec<TraceSummary> {
            let traces = traces.iter();
            traces
                .filter_map(|found| program.summarize_trace(&horizon.apply(&found.trace), range))
                .collect()
        };

        let summaries = crossing::evaluate_batch(&self.fanout, ids.clone(), summarize).await?;
        for id in &ids {
            matches.summaries.remove(id);
        }
        for summary in summaries {
            matches.summaries.insert(summary.trace_id, summary);
        }
        Ok(())
    }
}
