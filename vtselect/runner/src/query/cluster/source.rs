//! The entry point of cluster queries: a [`SpanSource`] backed by the storage nodes.

use super::every_replica;
use super::extent_reader::FanoutContext;
use super::health::NodeHealthTracker;
use super::hedge::HedgeBudget;
use super::latency::ReadLatencyTracker;
use super::plans::ReadPlanCache;
use super::response_buffer::{MAX_BUFFERED_ROW_BYTES, RESULT_CHANNEL_CAPACITY, ResultChunk, ResultSender};
use super::search::{search, slots_of_traces};
use super::turns::ResponseTurns;
use super::usage;
use super::whole_traces;
use crate::query::AllCopiesSource;
use common_cluster::{ClusterView, DEFAULT_SLOW_NODE_THRESHOLD_MILLIS, Extent};
use common_macros::boxed_async;
use common_plan::contract::{CaveatReason, QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::{QueryPlan, QueryResult, QueryShape};
use futures::stream;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Runs queries by fanning out to the storage nodes of a cluster. Each span is read from exactly one node. If some data
/// cannot be read, the result is [partial](QueryContext::is_partial) if that is allowed, and otherwise the query fails
/// as [unavailable](QueryError::Unavailable). Only the search of an erasure reads every replica.
#[derive(Clone)]
pub struct ClusterSource {
    view: Arc<dyn ClusterView>,
    health: Arc<NodeHealthTracker>,
    latency: Arc<ReadLatencyTracker>,
    hedge_budget: Arc<HedgeBudget>,
    plans: Arc<ReadPlanCache>,
    zone: Option<Arc<str>>,
    pub(super) max_buffered_row_bytes: usize,
}

impl ClusterSource {
    pub fn new(view: Arc<dyn ClusterView>) -> Self {
        Self::with_slow_node_threshold(view, Duration::from_millis(DEFAULT_SLOW_NODE_THRESHOLD_MILLIS))
    }

    /// Reads are hedged after `threshold`, and nodes that are persistently this late are avoided. Zero turns both off.
    pub fn with_slow_node_threshold(view: Arc<dyn ClusterView>, threshold: Duration) -> Self {
        metrics::describe_counter!(
            "vt_select_hedged_reads_total",
            "reads that were also sent to other replicas because a storage node was late"
        );
        metrics::describe_counter!(
            "vt_select_failovers_total",
            "query failures on storage nodes whose part of the query was retried on other replicas"
        );
        let health = NodeHealthTracker::new(view.clone());
        Self {
            latency: ReadLatencyTracker::new(view.clone(), threshold),
            hedge_budget: Arc::default(),
            view,
            health,
            plans: Arc::default(),
            zone: None,
            max_buffered_row_bytes: MAX_BUFFERED_ROW_BYTES,
        }
    }

    /// Makes reads of spans and rows prefer the storage nodes in `zone`, unless it is empty.
    #[must_use]
    pub fn with_zone(mut self, zone: &str) -> Self {
        self.zone = (!zone.is_empty()).then(|| Arc::from(zone));
        self
    }
}

#[boxed_async]
impl SpanSource for ClusterSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        if !context.is_for_erasure() {
            return self.start(plan, context, ReplicaChoice::One).await;
        }
        let source = AllCopiesSource {
            primary: Arc::new(ReplicaSource(self.clone(), ReplicaChoice::One)),
            copies: vec![Arc::new(ReplicaSource(self.clone(), ReplicaChoice::Every))],
        };
        source.query(plan, context).await
    }
}

/// How many replicas of each span a plan reads.
#[derive(Clone, Copy)]
enum ReplicaChoice {
    One,
    Every,
}

/// A cluster with a fixed choice of replicas.
struct ReplicaSource(ClusterSource, ReplicaChoice);

#[boxed_async]
impl SpanSource for ReplicaSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        self.0.start(plan, context, self.1).await
    }
}

impl ClusterSource {
    async fn start(
        &self,
        plan: QueryPlan,
        context: QueryContext,
        replicas: ReplicaChoice,
    ) -> Result<QueryResultStream, QueryError> {
        context.check()?;
        plan.check()?;
        if self.view.omits_other_clusters() {
            context.caveats().add(
                CaveatReason::OmittedData,
                "the addresses in --storageNode belong to several clusters, and this result is from only one",
            );
        }
        let (sender, receiver) = mpsc::channel(RESULT_CHANNEL_CAPACITY);
        let fanout = FanoutContext {
            view: self.view.clone(),
            health: self.health.clone(),
            latency: self.latency.clone(),
            hedge_budget: self.hedge_budget.clone(),
            progress: Arc::default(),
            plans: self.plans.clone(),
            zone: self.zone.clone(),
            replica_reads: None,
            output: ResultSender {
                sender,
                context,
                max_buffered_row_bytes: self.max_buffered_row_bytes,
                turns: ResponseTurns::default(),
            },
        };
        let state = fanout.wait_for_state().await?;
        fanout.output.context.init_first_version(state.version);
        if let Some(zone) = &self.zone {
            super::zone::warn_if_unknown(&state, zone);
        }
        // An erasure also reads every replica, so it misses no span that only one of them has.
        if !fanout.output.context.is_for_erasure() {
            super::verification::add_caveats(&state.verification, &plan, fanout.output.context.caveats());
        }
        let extent = extent_for_plan(&plan, state.settings.slots);
        let extent = super::tiered::skip_lost_epochs(&state, &plan, &fanout.output.context, extent);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let output = fanout.output.clone();
            let outcome = match replicas {
                ReplicaChoice::One => execute(fanout, plan, extent).await,
                ReplicaChoice::Every => every_replica::execute(fanout, plan, extent).await,
            };
            if let Err(error) = outcome {
                // The receiver may already be gone.
                let _ = output.send(Err(error), None).await;
            }
        });
        Ok(Box::pin(stream::unfold((receiver, task), next_part)))
    }
}

/// Returns the next result part. The stream owns the task, so dropping the stream cancels the query.
async fn next_part<T>(
    (mut receiver, task): ResultStreamState<T>,
) -> Option<(Result<QueryResult, QueryError>, ResultStreamState<T>)> {
    let ResultChunk {
        result,
        reservation: reserved,
        ..
    } = receiver.recv().await?;
    drop(reserved);
    Some((result, (receiver, task)))
}

type ResultStreamState<T> = (mpsc::Receiver<ResultChunk>, T);

/// Returns the extent that can contain results for the plan.
fn extent_for_plan(plan: &QueryPlan, slots: u16) -> Extent {
    match &plan.shape {
        QueryShape::TracesById(ids) => Extent::for_slots(slots, slots_of_traces(ids, slots)),
        _ => Extent::all(slots),
    }
}

async fn execute(fanout: FanoutContext, plan: QueryPlan, extent: Extent) -> Result<(), QueryError> {
    match &plan.shape {
        QueryShape::Search { limit, order } => {
            let limit = *limit;
            let order = *order;
            search(fanout, plan, limit, order, extent).await
        }
        QueryShape::Usage(_) => usage::execute(fanout, plan).await,
        _ => whole_traces::repeated::execute(fanout, plan, extent).await,
    }
}
