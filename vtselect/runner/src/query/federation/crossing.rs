//! Finds and fetches crossing traces. Each target lists some of its traces, and the others look them up.

use super::fanout::{Fanout, TargetPlans};
use super::lookup::required_traces;
use super::windows;
use crate::query::split_traces::{FetchedTraces, TRACES_PER_BATCH, TraceFetcher};
use common_macros::boxed_async;
use common_model::ids::TraceId;
use common_model::time::TimeRange;
use common_plan::contract::{CaveatReason, QueryContext, QueryError};
use common_plan::query::parts::PartQuery;
use common_plan::query::traces::TraceHorizon;
use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter};
use common_server::reverse_proxy::MAX_SPLIT_BODY_BYTES;
use std::collections::BTreeSet;
use tokio::time::Instant;

const EXCEEDED_BUDGET: &str = "not all traces could be joined across tenants or members within the limits of one \
    query, so calls and matches that cross them may be missing or wrong; narrow the time range or the filter";

/// A batch has one trace for this many bytes of the memory limit, which suffices for a hundred ordinary spans.
const BYTES_PER_FETCHED_TRACE: usize = 64 << 10;

/// The plan of a lookup must fit the body limit of a proxy in front of a member.
const TRACES_PER_LOOKUP: usize = MAX_SPLIT_BODY_BYTES / size_of::<TraceId>();

/// Limits the work of one plan on crossing traces, which may also take a third of the remaining time. Beyond it,
/// groups are estimated, and searches use the matches of the fragments.
#[derive(Clone, Copy, Debug)]
pub struct CrossingBudget {
    /// The trace ids that all targets together may list.
    pub listed_traces: usize,
    pub fetched_traces: usize,
}

impl Default for CrossingBudget {
    fn default() -> Self {
        Self {
            // They take 2 MiB of the 3 MiB that an encoded plan may have.
            listed_traces: 1 << 17,
            fetched_traces: 1 << 12,
        }
    }
}

/// Trace ids from each target.
pub(super) type TraceLists = Vec<BTreeSet<TraceId>>;

/// The first call of a request can take a round trip, so make it concurrently with other work.
pub(super) async fn horizon(fanout: &Fanout, plan: &QueryPlan) -> TraceHorizon {
    if plan.range.start == TimeRange::ALL.start {
        return TraceHorizon::UNLIMITED;
    }
    TraceHorizon::new(plan.range, windows::max_trace_duration(fanout, plan.range).await)
}

pub(super) fn deadline(fanout: &Fanout) -> Instant {
    Instant::now() + fanout.context.remaining() / 3
}

/// Returns the traces of a lookup. They are always fetched, because the search for crossing traces skips archives.
pub(super) fn opened_traces(fanout: &Fanout, plan: &QueryPlan) -> Option<Vec<TraceId>> {
    required_traces(plan).filter(|_| fanout.call.is_lookup)
}

/// Returns `None` if `work` runs out of time, memory or bucket requests.
pub(super) async fn within_budget<T>(
    deadline: Instant,
    work: impl Future<Output = Result<T, QueryError>>,
) -> Result<Option<T>, QueryError> {
    match tokio::time::timeout_at(deadline, work).await {
        Err(_) | Ok(Err(QueryError::OverBudget { .. } | QueryError::OverBucketLimit(_))) => Ok(None),
        Ok(outcome) => outcome.map(Some),
    }
}

pub(super) fn exceeded_budget() -> QueryError {
    QueryError::Unavailable(EXCEEDED_BUDGET.to_owned())
}

/// Returns the number of crossing traces that a plan may fetch. Without an estimate to fall back on, it continues for as
/// long as it has time.
pub(super) fn max_fetched_traces(fanout: &Fanout) -> usize {
    let budget = fanout.budget;
    if fanout.must_be_exact {
        budget.fetched_traces.max(budget.listed_traces)
    } else {
        budget.fetched_traces
    }
}

/// Adds the caveat of an exceeded budget, or fails if the request needs an exact result.
pub(super) fn report_exceeded_budget(fanout: &Fanout) -> Result<(), QueryError> {
    if fanout.must_be_exact {
        return Err(exceeded_budget());
    }
    let caveats = fanout.context.caveats();
    caveats.add(CaveatReason::IncompleteTrace, EXCEEDED_BUDGET);
    Ok(())
}

/// Runs plans that list traces. Returns `None` if the targets list more than `limit` together.
pub(super) async fn list(fanout: &Fanout, plans: TargetPlans, limit: usize) -> Result<Option<TraceLists>, QueryError> {
    let lists = list_some(fanout, plans).await?;
    Ok(fits(&lists, limit).then_some(lists))
}

/// Runs plans that list traces. A list is incomplete if it exceeds the limit of its plan.
pub(super) async fn list_some(fanout: &Fanout, plans: TargetPlans) -> Result<TraceLists, QueryError> {
    to_lists(fanout.collect_each(plans).await?)
}

/// True if the lists have at most `limit` distinct traces.
pub(super) fn fits(lists: &TraceLists, limit: usize) -> bool {
    lists.iter().all(|list| list.len() <= limit) && BTreeSet::from_iter(lists.iter().flatten()).len() <= limit
}

fn to_lists(results: Vec<Option<QueryResult>>) -> Result<TraceLists, QueryError> {
    let to_list = |result| match result {
        None => Ok(BTreeSet::new()),
        Some(QueryResult::TraceIds(ids)) => Ok(BTreeSet::from_iter(ids)),
        Some(_) => Err(QueryError::unexpected()),
    };
    results.into_iter().map(to_list).collect()
}

/// Returns the listed traces that cross. The lookups ignore windows, because a trace can continue across their ends.
pub(super) async fn find(fanout: &Fanout, lists: &TraceLists) -> Result<BTreeSet<TraceId>, QueryError> {
    let fanout = fanout.scoped();
    let mut lookups = Vec::new();
    for (index, target) in fanout.targets.iter().enumerate() {
        let ids = listed_by_others(lists, index);
        fanout
            .context
            .reserve(size_of_val(ids.as_slice()), "looking for crossing traces")?;
        let plans = ids.chunks(TRACES_PER_LOOKUP).map(|ids| QueryPlan {
            tenant: target.tenant,
            range: TimeRange::ALL,
            filter: SpanFilter::All,
            shape: QueryShape::Part(PartQuery::Stored(ids.to_vec())),
        });
        lookups.push(Vec::from_iter(plans));
    }
    let mut found = BTreeSet::new();
    while lookups.iter().any(|plans| !plans.is_empty()) {
        let plans = lookups.iter_mut().map(Vec::pop).collect();
        found.extend(list_some(&fanout, plans).await?.into_iter().flatten());
    }
    Ok(found)
}

fn listed_by_others(lists: &TraceLists, target: usize) -> Vec<TraceId> {
    let others = lists.iter().enumerate().filter(|(index, _)| *index != target);
    let mut ids: Vec<TraceId> = others.flat_map(|(_, list)| list).copied().collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

#[boxed_async]
impl TraceFetcher for Fanout {
    fn context(&self) -> &QueryContext {
        &self.context
    }

    fn batch_size(&self) -> usize {
        (self.context.memory_limit() / BYTES_PER_FETCHED_TRACE).max(TRACES_PER_BATCH)
    }

    async fn fetch_batch(&self, ids: Vec<TraceId>) -> Result<FetchedTraces, QueryError> {
        let batch = for_batch(self);
        let (traces, stats) = batch.fetch(ids).await?;
        Ok(FetchedTraces::new(traces, stats, batch))
    }
}

/// Returns the fan-out that fetches one batch of traces. It holds their memory until it is dropped.
pub(super) fn for_batch(fanout: &Fanout) -> Fanout {
    let mut batch = fanout.scoped();
    batch.context = batch.context.for_many_traces();
    batch
}
