//! The entry point of federated queries: a [`SpanSource`] over the targets of one request.

use super::buffer::read_ahead;
use super::fanout::Fanout;
use super::lookup::required_traces;
use super::members::{Federation, MemberCall};
use super::targets::{self, Target, reads_all_copies};
use super::windows::{self, RequestTimes};
use super::{groups, summaries};
use crate::query::QueryRequest;
use common_macros::boxed_async;
use common_model::ids::{TenantId, TraceId};
use common_model::time::TimeRange;
use common_plan::contract::{CaveatReason, QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::parts::TraceGrouping;
use common_plan::query::{QueryPlan, QueryResult, QueryShape, TraceOrder};
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

/// Runs the plans of one request on all its tenants and members, and merges their results.
pub struct UnionSource {
    federation: Arc<Federation>,
    tenant: TenantId,
    /// An invalid selection of members fails each plan.
    targets: Result<Vec<Arc<Target>>, QueryError>,
    user: Option<Arc<str>>,
    must_be_exact: bool,
    times: Arc<RequestTimes>,
    opened_traces: Mutex<HashSet<TraceId>>,
}

impl UnionSource {
    /// `tenant` is the first tenant of the request, which all its plans must name.
    pub fn new(federation: Arc<Federation>, tenant: TenantId, request: &QueryRequest) -> Self {
        Self {
            targets: targets::select(&federation, tenant, &request.caller.scope),
            federation,
            tenant,
            user: request.caller.user.clone(),
            must_be_exact: request.allow_partial == Some(false),
            times: Arc::default(),
            opened_traces: Mutex::default(),
        }
    }

    /// See [`QuerySession::open_traces`](crate::query::QuerySession::open_traces).
    pub fn open_traces(&self, ids: &[TraceId]) {
        self.opened_traces.lock().extend(ids);
    }

    /// Declares that the request covers `range`. A check may start before the plan that shows this.
    pub fn record_range(&self, range: TimeRange) {
        self.times.record(range);
    }

    /// Returns a source for each tenant of the request. Plans still name the first tenant.
    pub(crate) fn split_by_tenant(&self) -> BTreeMap<TenantId, Arc<dyn SpanSource>> {
        let mut by_tenant: BTreeMap<TenantId, Vec<Arc<Target>>> = BTreeMap::new();
        for target in self.targets.iter().flatten() {
            by_tenant
                .entry(target.requested_tenant)
                .or_default()
                .push(target.clone());
        }
        let to_source = |(tenant, targets): (TenantId, Vec<Arc<Target>>)| {
            let source: Arc<dyn SpanSource> = Arc::new(Self {
                federation: self.federation.clone(),
                targets: Ok(targets),
                user: self.user.clone(),
                times: self.times.clone(),
                opened_traces: Mutex::default(),
                ..*self
            });
            (tenant, source)
        };
        by_tenant.into_iter().map(to_source).collect()
    }

    /// True if plans travel to another deployment.
    pub fn has_remote_members(&self) -> bool {
        self.targets.iter().flatten().any(|target| !target.member.is_local())
    }

    fn is_lookup(&self, plan: &QueryPlan) -> bool {
        let opened = self.opened_traces.lock();
        !opened.is_empty() && required_traces(plan).is_some_and(|ids| ids.iter().all(|id| opened.contains(id)))
    }
}

#[boxed_async]
impl SpanSource for UnionSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        context.check()?;
        plan.check()?;
        if plan.tenant != self.tenant || context.is_for_erasure() || matches!(plan.shape, QueryShape::Usage(_)) {
            return Err(not_federated());
        }
        let mut fanout = Fanout {
            targets: self.targets.clone()?,
            context: context.clone(),
            call: MemberCall {
                user: self.user.clone(),
                is_lookup: self.is_lookup(&plan),
            },
            times: self.times.clone(),
            budget: self.federation.budget,
            must_be_exact: self.must_be_exact,
        };
        if fanout.targets.is_empty() {
            context.caveats().add(
                CaveatReason::NoEffect,
                "none of the queried members is configured for this tenant",
            );
        }
        if fanout.targets.len() > 1 {
            // A crossing trace would count once for each target.
            let mut hints = context.options().hints;
            hints.has_exclusive_traces = false;
            fanout.context = context.with_hints(hints);
            if !plan.shape.is_interactive() && !fanout.call.is_lookup {
                self.federation.overlaps.add_caveat(&fanout);
            }
        }
        tokio::select! {
            biased;
            parts = execute(fanout, &plan) => parts,
            error = context.ended() => Err(error),
        }
    }
}

fn not_federated() -> QueryError {
    QueryError::Invalid("this query can read only one tenant of one deployment".to_owned())
}

async fn execute(mut fanout: Fanout, plan: &QueryPlan) -> Result<QueryResultStream, QueryError> {
    windows::select_targets(&mut fanout, plan).await;
    let result = match &plan.shape {
        QueryShape::TracesById(ids) => {
            let (found, stats) = fanout.scoped().fetch(ids.clone()).await?;
            QueryResult::Traces { found, stats }
        }
        QueryShape::Rows(_) => return rows(&fanout, plan).await,
        _ if fanout.targets.len() <= 1 => return Ok(fanout.stream(fanout.clipped(plan))),
        QueryShape::Ranking { .. } => {
            let (found, stats) = fanout.scoped().collect_traces(plan, fanout.clipped(plan)).await?;
            QueryResult::Traces { found, stats }
        }
        QueryShape::Search { limit, order } => search(fanout.scoped(), plan, *limit, *order).await?,
        QueryShape::Summaries(query) => summaries::evaluate(&fanout, plan, query).await?,
        QueryShape::SpanGroups(query) => {
            return groups::evaluate(&fanout, plan, TraceGrouping::Spans(query.clone())).await;
        }
        QueryShape::ServiceGraph(query) => {
            return groups::evaluate(&fanout, plan, TraceGrouping::Calls(query.clone())).await;
        }
        QueryShape::Catalog(_)
        | QueryShape::Aggregate(_)
        | QueryShape::Columns
        | QueryShape::Differences(_)
        | QueryShape::DifferencesOf(..)
        | QueryShape::DifferencesOverTime(..) => return Ok(fanout.stream(fanout.clipped(plan))),
        QueryShape::Reserved(_) | QueryShape::Usage(_) | QueryShape::Part(_) | QueryShape::Restricted(_) => {
            return Err(not_federated());
        }
    };
    Ok(stream::iter([Ok(result)]).boxed())
}

async fn rows(fanout: &Fanout, plan: &QueryPlan) -> Result<QueryResultStream, QueryError> {
    let plans = if reads_all_copies(plan, &fanout.call) {
        fanout.unclipped(plan)
    } else {
        fanout.clipped(plan)
    };
    // The consumer may send its headers or stop after the first rows, and should know of failed members by then.
    let mut responses = Vec::new();
    for parts in fanout.member_streams(plans) {
        responses.push(read_ahead(parts, &fanout.context));
    }
    Ok(stream::select_all(try_join_all(responses).await?).boxed())
}

/// Ranks the matching traces, and then fetches the best ones from all targets.
async fn search(
    mut fanout: Fanout,
    plan: &QueryPlan,
    limit: usize,
    order: TraceOrder,
) -> Result<QueryResult, QueryError> {
    let ranking = QueryPlan {
        shape: QueryShape::Ranking { limit, order },
        ..plan.clone()
    };
    let (ranked, mut stats) = fanout.collect_traces(&ranking, fanout.clipped(&ranking)).await?;
    let ranks: BTreeMap<TraceId, u64> = ranked.iter().map(|found| (found.trace.trace_id, found.rank)).collect();
    if ranks.is_empty() {
        return Ok(QueryResult::Traces { found: ranked, stats });
    }
    fanout.context = fanout.context.for_trace_search();
    let (mut found, fetch_stats) = fanout.fetch(ranks.keys().copied().collect()).await?;
    stats.add(&fetch_stats);
    for found in &mut found {
        found.rank = ranks.get(&found.trace.trace_id).copied().unwrap_or_default();
    }
    Ok(QueryResult::Traces { found, stats })
}
