//! Runs one plan to completion, with failover. Every slot and epoch of its extent is read from exactly one node, even
//! if nodes fail in the meantime. If that is not possible, the result is flagged as partial or the query fails.

use super::attempt::{NodeReadAttempt, NodeReadOutcome};
use super::health::{NodeHealthTracker, NodeLiveness};
use super::hedge::{
    FanoutProgress, FirstResponder, HedgeBudget, HedgeResponses, HedgedRead, may_use_rollups, plan_without,
};
use super::latency::ReadLatencyTracker;
use super::plans::ReadPlanCache;
use super::response_buffer::ResultSender;
use super::sent_rows::DeliveredRows;
use super::unavailable::{NodeProblem, partial_cause, unavailable_error};
use super::verification::ReplicaReads;
use super::zone::{plan_in_zone, prefers_own_zone};
use common_base::backoff::Backoff;
use common_cluster::{
    ClusterState, ClusterView, Extent, NodeId, ReadPlan, plan_call_reads, plan_reads, plan_trace_reads,
};
use common_model::ids::Epoch;
use common_plan::contract::QueryError;
use common_plan::query::QueryPlan;
use metrics::counter;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How long a query waits for a node that is out of sync or has just failed before it returns a partial result. This is
/// long enough to elect a new leader.
const WAIT_BEFORE_PARTIAL: Duration = Duration::from_millis(2_500);
/// How long a query that does not allow partial results waits before it fails.
const WAIT_BEFORE_FAILURE: Duration = Duration::from_secs(10);
/// How long a query waits if other queries have already timed out waiting for the same nodes. It is not zero because
/// this process may have an outdated cluster state: in a rolling restart, the next node stops as soon as the previous
/// node's stale marker is cleared.
const WAIT_AFTER_EARLIER_TIMEOUT: Duration = Duration::from_secs(1);
/// Backoff before a node is retried, because its work is wasted while it is out of sync. Only the deadline limits it.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::MAX);
/// Interval between two checks for the first cluster state.
const STATE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// State shared by all extent readers of one query.
#[derive(Clone)]
pub(super) struct FanoutContext {
    pub view: Arc<dyn ClusterView>,
    pub health: Arc<NodeHealthTracker>,
    pub latency: Arc<ReadLatencyTracker>,
    pub hedge_budget: Arc<HedgeBudget>,
    /// Shared by the readers of one query or subquery, whose attempts are compared with each other.
    pub progress: Arc<Mutex<FanoutProgress>>,
    pub plans: Arc<ReadPlanCache>,
    /// The zone of this select node, if it has one.
    pub zone: Option<Arc<str>>,
    /// Set only while verification may merge the records of spans.
    pub replica_reads: Option<Arc<ReplicaReads>>,
    pub output: ResultSender,
}

/// A part of the extent that is still to be read, with the history of failed attempts.
struct PendingExtent {
    extent: Extent,
    /// Nodes that did not respond.
    unreachable: BTreeSet<NodeId>,
    /// Nodes that cannot read their data or are overloaded.
    failed: BTreeSet<NodeId>,
    /// Nodes that could not confirm that they have all data.
    out_of_sync: BTreeSet<NodeId>,
    delivered: DeliveredRows,
    /// The deadline for waiting for a node, and the backoff between retries.
    backoff: Option<(Instant, Backoff)>,
    /// The last error of an unreachable node.
    error: Option<(NodeId, QueryError)>,
    /// The most recent read error of a node in `failed`, such as a missing object in object storage.
    read_error: Option<String>,
    /// The error of an overloaded node.
    overload: Option<QueryError>,
}

impl PendingExtent {
    fn new(extent: Extent) -> Self {
        Self {
            extent,
            unreachable: BTreeSet::new(),
            failed: BTreeSet::new(),
            out_of_sync: BTreeSet::new(),
            delivered: DeliveredRows::default(),
            backoff: None,
            error: None,
            read_error: None,
            overload: None,
        }
    }

    fn is_first_attempt(&self) -> bool {
        self.backoff.is_none() && self.unreachable.is_empty() && self.failed.is_empty() && self.out_of_sync.is_empty()
    }

    fn failed_on(&self, id: NodeId) -> bool {
        [&self.unreachable, &self.failed, &self.out_of_sync]
            .iter()
            .any(|nodes| nodes.contains(&id))
    }

    /// Returns a copy of this state for a smaller extent.
    fn with_extent(&self, extent: Extent) -> Self {
        Self {
            extent,
            unreachable: self.unreachable.clone(),
            failed: self.failed.clone(),
            out_of_sync: self.out_of_sync.clone(),
            delivered: self.delivered.clone(),
            backoff: self.backoff,
            error: self.error.clone(),
            read_error: self.read_error.clone(),
            overload: self.overload.clone(),
        }
    }
}

/// True if a node's response is accepted even though it may be incomplete, because no node that is known to be in sync
/// is left.
#[derive(Clone, Copy)]
struct LastResort(bool);

/// The result of one of the reader's tasks.
enum ExtentReadEvent {
    AttemptFinished(NodeReadAttempt, PendingExtent, NodeReadOutcome),
    HedgeWon(PendingExtent, HedgeResponses),
    Retry(PendingExtent),
}

/// Executes one plan over an extent, failing over between replicas.
pub(super) struct ExtentReader {
    fanout: FanoutContext,
    plan: Arc<QueryPlan>,
    tasks: JoinSet<ExtentReadEvent>,
    /// The reads that are left to the caller, because they would split traces.
    deferred: Vec<ReadPlan>,
    /// The epoch for which the caller has ruled out repeated spans, if it relies on that.
    checked_epoch: Option<Epoch>,
    /// The extents that are left to the caller, because that epoch has ended.
    unchecked: Vec<Extent>,
}

impl ExtentReader {
    fn new(fanout: FanoutContext, plan: Arc<QueryPlan>, checked_epoch: Option<Epoch>) -> Self {
        Self {
            fanout,
            plan,
            tasks: JoinSet::new(),
            deferred: Vec::new(),
            checked_epoch,
            unchecked: Vec::new(),
        }
    }

    /// Reads `extent` and forwards the accepted results.
    ///
    /// # Errors
    /// Any error of the plan, or [`QueryError::Unavailable`] if some data is unreachable and the query does not allow a
    /// partial result.
    pub(super) async fn run(fanout: FanoutContext, plan: Arc<QueryPlan>, extent: Extent) -> Result<(), QueryError> {
        debug_assert!(!plan.shape.needs_whole_traces(), "deferred reads would be lost");
        Self::run_from(fanout, plan, None, extent).await.map(drop)
    }

    /// Like [`Self::run`], but first tries `preferred`, if it still holds the whole extent. If the plan needs whole
    /// traces, reads that would split a slot between nodes are returned instead of being started.
    pub(super) async fn run_from(
        fanout: FanoutContext,
        plan: Arc<QueryPlan>,
        preferred: Option<NodeId>,
        extent: Extent,
    ) -> Result<Vec<ReadPlan>, QueryError> {
        let mut reader = Self::new(fanout, plan, None);
        reader.read(preferred, extent).await?;
        Ok(reader.deferred)
    }

    /// Like [`Self::run_from`], but also returns the slots that are still unread when it finds that `epoch` has ended.
    pub(super) async fn run_in_epoch(
        fanout: FanoutContext,
        plan: Arc<QueryPlan>,
        epoch: Epoch,
        extent: Extent,
    ) -> Result<(Vec<ReadPlan>, Vec<Extent>), QueryError> {
        let mut reader = Self::new(fanout, plan, Some(epoch));
        reader.read(None, extent).await?;
        Ok((reader.deferred, reader.unchecked))
    }

    async fn read(&mut self, preferred: Option<NodeId>, extent: Extent) -> Result<(), QueryError> {
        self.start(preferred, PendingExtent::new(extent))?;
        while let Some(event) = self.tasks.join_next().await {
            match event {
                Ok(ExtentReadEvent::AttemptFinished(attempt, pending, outcome)) => {
                    self.handle_outcome(attempt, pending, outcome)?
                }
                Ok(ExtentReadEvent::HedgeWon(pending, responses)) => self.finish_hedge(&pending, responses),
                Ok(ExtentReadEvent::Retry(pending)) => self.dispatch(pending)?,
                Err(error) => return Err(QueryError::Storage(error.to_string())),
            }
        }
        Ok(())
    }

    /// Starts the first attempts.
    fn start(&mut self, preferred: Option<NodeId>, pending: PendingExtent) -> Result<(), QueryError> {
        let state = self.fanout.state()?;
        // The node was chosen in an earlier state. It may no longer be usable, or hold the extent.
        let can_read = |id: &NodeId| self.fanout.is_usable(&state, *id) && state.holds(*id, &pending.extent);
        if let Some(id) = preferred.filter(can_read) {
            self.spawn_attempt(&state, id, pending, LastResort(false));
            return Ok(());
        }
        if !may_use_rollups(&self.plan) || preferred.is_some() {
            return self.dispatch(pending);
        }
        // A node has rollups for exactly the extent that it is asked for while all nodes are up. So it is always asked
        // for that extent, and separately for its share of the nodes that are not usable.
        let usual = if self.plan.shape.needs_whole_traces() {
            plan_call_reads(&state, &pending.extent)
        } else {
            self.plan_reads(&state, &pending.extent, |_| true)
        };
        if self.defer_if_split(&usual) {
            return Ok(());
        }
        let mut reassigned = usual.missing;
        for (id, extent) in usual.nodes {
            if self.fanout.is_usable(&state, id) {
                self.spawn_attempt(&state, id, pending.with_extent(extent), LastResort(false));
            } else {
                reassigned.ranges.extend(extent.ranges);
            }
        }
        if reassigned.is_empty() {
            return Ok(());
        }
        self.dispatch(pending.with_extent(reassigned))
    }

    fn plan_reads(&self, state: &Arc<ClusterState>, extent: &Extent, usable: impl Fn(NodeId) -> bool) -> ReadPlan {
        let plan_in_any_zone = |extent: &Extent| {
            if self.plan.shape.needs_whole_traces() {
                plan_trace_reads(state, extent, &usable)
            } else {
                self.fanout.plans.plan_for_extent(state, extent, &usable)
            }
        };
        match &self.fanout.zone {
            Some(zone) if prefers_own_zone(&self.plan.shape) => {
                plan_in_zone(state, extent, zone, &usable, plan_in_any_zone)
            }
            _ => plan_in_any_zone(extent),
        }
    }

    /// Assigns the pending extent to nodes and starts an attempt on each.
    fn dispatch(&mut self, pending: PendingExtent) -> Result<(), QueryError> {
        let state = self.fanout.state()?;
        // The caller can start again only with slots of which nothing was forwarded.
        if self.checked_epoch.is_some_and(|epoch| epoch != state.epoch)
            && pending.delivered.is_empty()
            && pending.extent.has_whole_traces(&state.placement)
        {
            self.unchecked.push(pending.extent);
            return Ok(());
        }
        let usable = |id| !pending.failed_on(id) && self.fanout.is_usable(&state, id);
        let plan = self.plan_reads(&state, &pending.extent, usable);
        if self.defer_if_split(&plan) {
            return Ok(());
        }
        for (id, extent) in plan.nodes {
            self.spawn_attempt(&state, id, pending.with_extent(extent), LastResort(false));
        }
        if plan.missing.is_empty() {
            Ok(())
        } else {
            self.handle_missing(&state, pending.with_extent(plan.missing))
        }
    }

    /// Starts to read the pending extent from node `id`, or from other replicas if that node is slow.
    fn spawn_attempt(
        &mut self,
        state: &ClusterState,
        id: NodeId,
        pending: PendingExtent,
        LastResort(last_resort): LastResort,
    ) {
        // After a failure, a slow node may be the only one that can respond.
        let may_hedge = !last_resort && pending.is_first_attempt() && !self.fanout.latency.threshold.is_zero();
        let is_slow = may_hedge && self.fanout.latency.is_slow(state, id);
        // With rollups, even a slow node may be faster than a replica that has to scan, so a hedge decides.
        if is_slow
            && !may_use_rollups(&self.plan)
            && let Some(reads) = plan_without(&self.fanout, state, &self.plan, &pending.extent, id)
        {
            for (other, extent) in reads.nodes {
                self.spawn_attempt(state, other, pending.with_extent(extent), LastResort(false));
            }
            return;
        }
        let attempt = NodeReadAttempt {
            id,
            node: self.fanout.view.node(id),
            extent: pending.extent.clone(),
            // A retry may see another placement than the attempts that read the other epochs of its slots.
            has_whole_traces: pending.is_first_attempt() && pending.extent.has_whole_traces(&state.placement),
            version: state.version,
            last_resort,
            delivered: pending.delivered.clone(),
        };
        let fanout = self.fanout.clone();
        let plan = self.plan.clone();
        self.tasks.spawn(async move {
            let response = if may_hedge {
                let read = HedgedRead {
                    fanout: &fanout,
                    plan: &plan,
                    attempt: &attempt,
                    is_slow,
                };
                match read.start().await {
                    FirstResponder::Original(response) => response,
                    FirstResponder::Hedge(responses) => return ExtentReadEvent::HedgeWon(pending, responses),
                }
            } else {
                attempt.start(&plan, &fanout.output, &fanout.health).await
            };
            let outcome = attempt.finish(response, fanout.output, &fanout.health).await;
            ExtentReadEvent::AttemptFinished(attempt, pending, outcome)
        });
    }

    /// Reads the responses of a hedge. From here on they are ordinary attempts, each with its own failover.
    fn finish_hedge(&mut self, pending: &PendingExtent, responses: HedgeResponses) {
        for (attempt, response) in responses {
            let pending = pending.with_extent(attempt.extent.clone());
            let fanout = self.fanout.clone();
            self.tasks.spawn(async move {
                let outcome = attempt.finish(Ok(response), fanout.output, &fanout.health).await;
                ExtentReadEvent::AttemptFinished(attempt, pending, outcome)
            });
        }
    }

    fn handle_outcome(
        &mut self,
        attempt: NodeReadAttempt,
        mut pending: PendingExtent,
        outcome: NodeReadOutcome,
    ) -> Result<(), QueryError> {
        if let Some(reads) = &self.fanout.replica_reads
            && (matches!(outcome, NodeReadOutcome::Complete) || !pending.delivered.is_empty())
        {
            reads.record(attempt.id, &attempt.extent);
        }
        match outcome {
            NodeReadOutcome::Complete => Ok(()),
            NodeReadOutcome::QueryFailed(error) => Err(error),
            NodeReadOutcome::NodeFailed(error) => {
                counter!("vt_select_failovers_total", "node" => attempt.id.to_string()).increment(1);
                tracing::warn!(node = %attempt.id, %error, "a query failed on a storage node");
                if let QueryError::Storage(cause) = error {
                    // The node responded, so other queries may still use it. This query does not wait for it, because
                    // it would fail the same way.
                    pending.failed.insert(attempt.id);
                    pending.read_error = Some(cause);
                } else {
                    // The requested data may have moved to another node.
                    self.fanout.view.refresh(attempt.version);
                    self.fanout.health.report_failure(attempt.id);
                    pending.unreachable.insert(attempt.id);
                    pending.error = Some((attempt.id, error));
                }
                self.dispatch(pending)
            }
            NodeReadOutcome::Overloaded(error) => {
                self.fanout.latency.start_probing();
                // Another replica may be less busy. Keep the error in case none is left.
                pending.failed.insert(attempt.id);
                pending.overload = Some(error);
                self.dispatch(pending)
            }
            NodeReadOutcome::NotInSync => {
                // The extent may have been computed from an outdated cluster state.
                self.fanout.view.refresh(attempt.version);
                self.fanout.health.report_out_of_sync(attempt.id);
                pending.out_of_sync.insert(attempt.id);
                self.dispatch(pending)
            }
        }
    }

    /// Handles an extent that no live, in-sync node holds. Waits for a node that may recover soon. Otherwise reads what
    /// the other nodes have, if the query allows a partial result.
    fn handle_missing(&mut self, state: &ClusterState, mut pending: PendingExtent) -> Result<(), QueryError> {
        if let Some(overload) = pending.overload {
            // The client backs off and retries.
            return Err(overload);
        }
        let context = &self.fanout.output.context;
        let stale_nodes = state
            .holders(&pending.extent)
            .into_iter()
            .filter(|id| !state.in_sync(*id));
        stale_nodes.for_each(|id| self.fanout.health.report_out_of_sync(id));
        if let Some(max_wait) = self.max_recovery_wait(state, &pending) {
            self.fanout.view.refresh(state.version);
            // Leave half of the remaining time for reading from whichever nodes are available then.
            let wait = max_wait.min(context.remaining() / 2);
            let now = Instant::now();
            let (deadline, mut backoff) = pending.backoff.unwrap_or((now + wait, RETRY_BACKOFF));
            if now < deadline {
                // These nodes may be back after the delay. Nodes with read errors stay excluded, because waiting does
                // not fix them.
                pending.out_of_sync.clear();
                pending.unreachable.clear();
                let delay = backoff.next_delay();
                pending.backoff = Some((deadline, backoff));
                self.tasks.spawn(async move {
                    tokio::time::sleep_until(deadline.min(now + delay)).await;
                    ExtentReadEvent::Retry(pending)
                });
                return Ok(());
            }
        }
        let problem = |id| self.diagnose(state, &pending, id);
        let read_error = pending.read_error.as_deref();
        if !context.is_partial_allowed() {
            return Err(unavailable_error(
                state,
                &pending.extent,
                problem,
                read_error,
                pending.error.as_ref(),
            ));
        }
        let is_explained = !context.caveats().recorded_causes().is_empty();
        let cause = partial_cause(state, &pending.extent, problem, read_error, is_explained);
        // Set the flag before any data from these nodes is forwarded, because streaming APIs report it in the response
        // headers.
        context.caveats().mark_partial_with_cause(&cause);
        let non_stale_reads = self.plan_non_stale_reads(state, &pending);
        let stale_reads = self.plan_node_reads(state, &non_stale_reads.missing, |id| {
            self.can_query(state, &pending, id)
        });
        for (id, extent) in non_stale_reads.nodes.into_iter().chain(stale_reads.nodes) {
            self.spawn_attempt(state, id, pending.with_extent(extent), LastResort(true));
        }
        Ok(())
    }

    /// Returns how long it is worth waiting for an in-sync node, or `None` if waiting cannot help.
    fn max_recovery_wait(&self, state: &ClusterState, pending: &PendingExtent) -> Option<Duration> {
        let context = &self.fanout.output.context;
        if context.is_partial() && self.plan_non_stale_reads(state, pending).missing.is_empty() {
            // The result is already partial, and a read lease would not add to the data that these nodes have.
            return None;
        }
        let max_wait = if context.is_partial_allowed() {
            WAIT_BEFORE_PARTIAL
        } else {
            WAIT_BEFORE_FAILURE
        };
        if self.may_recover_soon(state, pending, max_wait) {
            Some(max_wait)
        } else {
            self.may_recover_soon(state, pending, Duration::MAX)
                .then_some(WAIT_AFTER_EARLIER_TIMEOUT)
        }
    }

    /// Plans last-resort reads on nodes that are not marked as stale. They are preferred because they may have all data
    /// and only lack a leader to confirm it.
    fn plan_non_stale_reads(&self, state: &ClusterState, pending: &PendingExtent) -> ReadPlan {
        self.plan_node_reads(state, &pending.extent, |id| {
            self.can_query(state, pending, id) && state.in_sync(id)
        })
    }

    /// True if the node can be queried at all, whether or not it is in sync. A partial result may lack spans, but must
    /// not have erased ones.
    fn can_query(&self, state: &ClusterState, pending: &PendingExtent, id: NodeId) -> bool {
        let has_failed = pending.unreachable.contains(&id) || pending.failed.contains(&id);
        !has_failed && !state.is_behind_on_erasures(id) && self.fanout.health.liveness(id) != NodeLiveness::Dead
    }

    /// True if a node that holds part of the extent may be usable soon: it is only suspected, or it failed this read
    /// but responds to others again, or it is catching up and has been out of sync for less than `max_wait`.
    fn may_recover_soon(&self, state: &ClusterState, pending: &PendingExtent, max_wait: Duration) -> bool {
        let health = &self.fanout.health;
        let may_recover = |id| {
            health.liveness(id) != NodeLiveness::Dead
                && !pending.failed.contains(&id)
                && health.out_of_sync_for(id) < max_wait
        };
        !self
            .plan_node_reads(state, &pending.extent, may_recover)
            .nodes
            .is_empty()
    }

    fn plan_node_reads(&self, state: &ClusterState, extent: &Extent, usable: impl Fn(NodeId) -> bool) -> ReadPlan {
        if self.plan.shape.needs_whole_traces() {
            plan_trace_reads(state, extent, usable)
        } else {
            plan_reads(state, extent, usable)
        }
    }

    /// Leaves `reads` to the caller and returns true if a node would see only a part of a trace that it needs whole.
    fn defer_if_split(&mut self, reads: &ReadPlan) -> bool {
        let is_split = self.plan.shape.needs_whole_traces() && !reads.split_slots().is_empty();
        if is_split {
            self.deferred.push(reads.clone());
        }
        is_split
    }

    /// Returns the reason why a node that holds part of the extent is not being read.
    fn diagnose(&self, state: &ClusterState, pending: &PendingExtent, id: NodeId) -> NodeProblem {
        if pending.failed.contains(&id) {
            NodeProblem::ReadFailed
        } else if pending.unreachable.contains(&id) || !self.fanout.health.is_alive(id) {
            NodeProblem::Unreachable
        } else if !state.in_sync(id) {
            NodeProblem::Stale
        } else {
            NodeProblem::NoLease
        }
    }
}

impl FanoutContext {
    /// Like [`Self::state`], but waits briefly in case this process has just started and has not received the cluster
    /// state yet.
    pub(super) async fn wait_for_state(&self) -> Result<Arc<ClusterState>, QueryError> {
        let deadline = Instant::now() + self.output.context.remaining().min(WAIT_BEFORE_PARTIAL);
        while self.view.state().is_none() && Instant::now() < deadline {
            self.output.context.check()?;
            tokio::time::sleep(STATE_POLL_INTERVAL).await;
        }
        self.state()
    }

    pub(super) fn is_usable(&self, state: &ClusterState, id: NodeId) -> bool {
        state.in_sync(id) && self.health.is_alive(id)
    }

    pub(super) fn state(&self) -> Result<Arc<ClusterState>, QueryError> {
        let unknown = || {
            QueryError::Unavailable(
                "this process has not received the cluster state from any storage node yet: see its log for the cause"
                    .into(),
            )
        };
        self.view.state().ok_or_else(unknown)
    }
}
