//! Hedged reads: if one node is much later than the others, its extent is also requested from other replicas. The side
//! that starts to respond first is read, and the other is canceled. Nothing has been forwarded by then, so each span is
//! still read once.

use super::attempt::{NodeReadAttempt, StartedResponse};
use super::extent_reader::FanoutContext;
use common_cluster::{ClusterState, Extent, NodeId, ReadPlan, plan_reads, plan_trace_reads};
use common_plan::contract::QueryError;
use common_plan::query::parts::{PartQuery, TraceGrouping};
use common_plan::query::{QueryPlan, QueryShape};
use futures::future::try_join_all;
use metrics::counter;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// At most one in this many attempts gets a hedge that turns out to be useless.
const ATTEMPTS_PER_HEDGE: u32 = 20;
/// The number of hedges that the budget can save up.
const MAX_HEDGE_BURST: u32 = 10;
/// A straggler has taken this many times as long as the slowest node that has responded.
const STRAGGLER_FACTOR: u32 = 3;
/// If more than one in this many nodes have yet to respond, the query is heavy, and none of them is a straggler.
const NODES_PER_STRAGGLER: usize = 8;
/// Plans that may use rollups wait this many times as long, because other replicas have to scan the spans instead.
const ROLLUP_DELAY_FACTOR: u32 = 4;

/// A token bucket that limits the extra load of all hedges of this process. It counts the attempts that are needed to
/// pay for past hedges.
#[derive(Default)]
pub(super) struct HedgeBudget(Mutex<u32>);

impl HedgeBudget {
    fn credit(&self, attempts: u32) {
        let mut debt = self.0.lock();
        *debt = debt.saturating_sub(attempts);
    }

    fn try_spend(&self) -> bool {
        let mut debt = self.0.lock();
        let is_allowed = *debt + ATTEMPTS_PER_HEDGE <= MAX_HEDGE_BURST * ATTEMPTS_PER_HEDGE;
        if is_allowed {
            *debt += ATTEMPTS_PER_HEDGE;
        }
        is_allowed
    }
}

/// The response times of the attempts for one query or subquery.
#[derive(Default)]
pub(super) struct FanoutProgress {
    attempts: usize,
    responses: usize,
    slowest_response: Duration,
}

impl FanoutProgress {
    fn is_straggler(&self, waited: Duration) -> bool {
        let max_stragglers = self.attempts.div_ceil(NODES_PER_STRAGGLER);
        self.responses + max_stragglers >= self.attempts && waited >= self.slowest_response * STRAGGLER_FACTOR
    }
}

/// Attempts on other replicas that together cover the extent of the original attempt.
pub(super) type HedgeResponses = Vec<(NodeReadAttempt, StartedResponse)>;

/// The side of a hedged read that responded first.
pub(super) enum FirstResponder {
    Original(Result<StartedResponse, QueryError>),
    Hedge(HedgeResponses),
}

/// An attempt that is hedged if its response is late.
pub(super) struct HedgedRead<'a> {
    pub fanout: &'a FanoutContext,
    pub plan: &'a QueryPlan,
    pub attempt: &'a NodeReadAttempt,
    /// True if the node is known to be slow. The hedge then starts immediately.
    pub is_slow: bool,
}

impl HedgedRead<'_> {
    pub(super) async fn start(&self) -> FirstResponder {
        let started = Instant::now();
        self.fanout.progress.lock().attempts += 1;
        self.fanout.hedge_budget.credit(1);
        let first = tokio::select! {
            biased;
            response = self.attempt.start(self.plan, &self.fanout.output, &self.fanout.health) => {
                FirstResponder::Original(response)
            }
            Some(responses) = self.hedge(started) => FirstResponder::Hedge(responses),
        };
        let mut progress = self.fanout.progress.lock();
        progress.responses += 1;
        progress.slowest_response = progress.slowest_response.max(started.elapsed());
        first
    }

    /// Returns `None` if no hedge is possible, or if it fails. The original attempt then continues alone.
    async fn hedge(&self, started: Instant) -> Option<HedgeResponses> {
        let fanout = self.fanout;
        if !self.is_slow {
            self.wait_until_straggling(started).await;
        }
        let state = fanout.view.state()?;
        let reads = plan_without(fanout, &state, self.plan, &self.attempt.extent, self.attempt.id)?;
        if !fanout.hedge_budget.try_spend() {
            return None;
        }
        counter!("vt_select_hedged_reads_total", "node" => self.attempt.id.to_string()).increment(1);
        let starts: Vec<_> = reads
            .nodes
            .into_iter()
            .map(|(id, extent)| self.start_on(id, extent, state.version))
            .collect();
        let hedge_started = Instant::now();
        let responses = try_join_all(starts).await.ok()?;
        // Several nodes can also beat a healthy one, simply by sharing its work.
        let total_seconds = hedge_started.elapsed().as_secs_f64() * responses.len() as f64;
        if !self.is_slow && started.elapsed().as_secs_f64() < total_seconds * f64::from(STRAGGLER_FACTOR) {
            return Some(responses);
        }
        // The hedge has replaced an attempt on a slow node, so its work is not wasted.
        fanout.hedge_budget.credit(ATTEMPTS_PER_HEDGE);
        // Without a head start, losing is no evidence against the node.
        if !self.is_slow {
            fanout
                .latency
                .record_overtaken(self.attempt.id, started.elapsed(), fanout.health.clone());
        }
        Some(responses)
    }

    async fn wait_until_straggling(&self, started: Instant) {
        let threshold = self.fanout.latency.threshold;
        let factor = if may_use_rollups(self.plan) {
            ROLLUP_DELAY_FACTOR
        } else {
            1
        };
        loop {
            sleep(threshold).await;
            self.fanout.latency.start_probing();
            let waited = started.elapsed();
            if waited >= threshold.saturating_mul(factor) && self.fanout.progress.lock().is_straggler(waited) {
                return;
            }
        }
    }

    async fn start_on(
        &self,
        id: NodeId,
        extent: Extent,
        version: u64,
    ) -> Result<(NodeReadAttempt, StartedResponse), QueryError> {
        let attempt = NodeReadAttempt {
            id,
            node: self.fanout.view.node(id),
            extent,
            // Sending the hashes of trace ids is correct for any extent, and hedged reads are rare.
            has_whole_traces: false,
            version,
            last_resort: false,
            delivered: self.attempt.delivered.clone(),
        };
        let response = attempt
            .start(self.plan, &self.fanout.output, &self.fanout.health)
            .await?;
        if response.is_out_of_sync() {
            return Err(QueryError::Unavailable(format!("node {id} is not in sync")));
        }
        Ok((attempt, response))
    }
}

/// True if the usual reader of an extent may have rollups or cached results for the plan. Other replicas have none.
pub(super) fn may_use_rollups(plan: &QueryPlan) -> bool {
    match &plan.shape {
        QueryShape::Aggregate(_) | QueryShape::ServiceGraph(_) => true,
        QueryShape::Restricted(query) => matches!(query.grouping, TraceGrouping::Calls(_)),
        QueryShape::Part(PartQuery::Rootless { .. }) => true,
        _ => false,
    }
}

/// Assigns `extent` to fast nodes other than `avoided`. Returns `None` unless they can read all of it, because the
/// query would have to wait for that node anyway.
pub(super) fn plan_without(
    fanout: &FanoutContext,
    state: &ClusterState,
    plan: &QueryPlan,
    extent: &Extent,
    avoided: NodeId,
) -> Option<ReadPlan> {
    let usable = |id: NodeId| {
        id != avoided
            && fanout.is_usable(state, id)
            && fanout.health.out_of_sync_for(id).is_zero()
            && !fanout.latency.is_slow(state, id)
    };
    let needs_whole_traces = plan.shape.needs_whole_traces();
    let reads = if needs_whole_traces {
        plan_trace_reads(state, extent, usable)
    } else {
        plan_reads(state, extent, usable)
    };
    let splits_traces = needs_whole_traces && !reads.split_slots().is_empty();
    (reads.missing.is_empty() && !reads.nodes.is_empty() && !splits_traces).then_some(reads)
}
