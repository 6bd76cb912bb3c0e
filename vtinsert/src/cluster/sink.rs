//! A span sink that writes each span to all replicas of its slot.

use super::coalesce::{CoalesceKey, MAX_PART_BYTES, NodeWriteResults, QueuedPart, WriteCoalescer, WritePurpose};
use super::config::ReplicationConfig;
use super::contents::{find_day_before, has_detached_events};
use super::epoch_switch::{EpochSwitch, WritePlacement};
use super::outcomes::{ReplicaOutcome, ReplicationVerdict, evaluate_outcomes, fully_stored_slots};
use super::peers::StoragePeers;
use super::routing::{NodeGroup, RoutingTable};
use super::split::{RequestPiece, split_with_size_limit};
use super::stale_markers::{StaleMarkerTracker, no_state_error};
use super::unfinished_requests::{UnfinishedRequests, WriteAttemptGuard};
use arc_swap::ArcSwapOption;
use common_cluster::{ClusterId, ClusterState, ClusterView, SlotSet};
use common_macros::boxed_async;
use common_model::ids::Epoch;
use common_plan::contract::{BatchWrite, SpanSink, WriteError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Requests up to this size are split on the async task instead of a blocking thread.
const MAX_INLINE_SPLIT_BYTES: usize = 1 << 20;

/// Time to wait for a newer cluster state after a storage node has rejected the epoch of a write.
const NEW_EPOCH_TIMEOUT: Duration = Duration::from_secs(1);
const EPOCH_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Writes spans to the nodes of a cluster. `Ok` means that, for every owner of a span's slot, the span is either
/// durable on that owner or stored as a hint for it. In the latter case the owner is marked as stale and no longer
/// holds a read lease.
pub struct ReplicatedSink {
    pub(super) view: Arc<dyn ClusterView>,
    pub(super) peers: Arc<StoragePeers>,
    pub(super) stale_markers: Arc<StaleMarkerTracker>,
    pub(super) min_replicas: u8,
    pub(super) bypasses_slow_nodes: bool,
    pub(super) max_added_bytes: usize,
    coalescer: Arc<WriteCoalescer>,
    timeout: Duration,
    epoch_switch: EpochSwitch,
    unfinished: UnfinishedRequests,
    /// Routing table of the most recently used epoch.
    cached_route: ArcSwapOption<CachedRoutingTable>,
}

/// The nodes and slots of a queued piece of a request, and the channel for its results.
type QueuedPiece = (NodeGroup, SlotSet, oneshot::Receiver<NodeWriteResults>);

struct CachedRoutingTable {
    cluster: ClusterId,
    epoch: Epoch,
    route: Arc<RoutingTable>,
}

impl ReplicatedSink {
    /// Registers its metrics with the currently installed recorder. Must be called within a Tokio runtime.
    pub fn new(view: Arc<dyn ClusterView>, config: &ReplicationConfig) -> Self {
        let peers = StoragePeers::new(view.clone(), config);
        Self {
            stale_markers: StaleMarkerTracker::start(view.clone(), peers.clone()),
            min_replicas: config.write_min_copies,
            bypasses_slow_nodes: !config.write_slow_node_threshold.is_zero(),
            max_added_bytes: usize::MAX,
            coalescer: WriteCoalescer::new(peers.clone(), config),
            timeout: config.write_timeout.as_duration(),
            epoch_switch: EpochSwitch::default(),
            unfinished: UnfinishedRequests::default(),
            cached_route: ArcSwapOption::empty(),
            view,
            peers,
        }
    }

    /// Rejects requests whose resources and scopes may take more than `bytes` when they are copied for each node group.
    #[must_use]
    pub(crate) fn with_max_added_bytes(mut self, bytes: usize) -> Self {
        self.max_added_bytes = bytes;
        self
    }

    /// Writes a batch under an epoch that all nodes know. Slots that are rejected because the epoch has closed are
    /// retried under the next one.
    async fn replicate(&self, batch: &BatchWrite, attempt: &mut WriteAttemptGuard<'_>) -> Result<(), WriteError> {
        // An earlier attempt of this request may have stored spans under its placement. Using another placement would
        // store them twice.
        let newest = self.state()?;
        let (first_attempt, stored, mut ack_after) = match attempt.resume(&newest) {
            Some(progress) => (Some(progress.placement), progress.stored, progress.ack_after),
            None => (None, SlotSet::new(), Instant::now()),
        };
        let mut unplaced: Option<SlotSet> = None;
        loop {
            let WritePlacement {
                state,
                ack_after: placement_ack_after,
            } = self
                .epoch_switch
                .choose(self.state()?, first_attempt.clone(), unplaced.is_some(), Instant::now());
            // The request was validated under an earlier state. Its retry is validated again, and gets a partial success.
            if let Some(day) = find_day_before(&batch.otlp, state.downsampling.closed_before()) {
                return Err(WriteError::Unavailable(format!(
                    "partition {day} has just become read-only and accepts no more spans"
                )));
            }
            ack_after = ack_after.max(placement_ack_after);
            let mut route = self.routing_table(&state)?;
            if let Some(unplaced) = &unplaced {
                route = Arc::new(route.limited_to(unplaced));
            } else {
                if !stored.is_empty() {
                    route = Arc::new(route.limited_to(&SlotSet::all(route.slots()).without(&stored)));
                }
                self.check_known_full_disks(batch, state.clone(), route.clone()).await?;
            }
            // Record the placement before sending: the timeout may drop this future at any await point, and the next
            // attempt needs to know it.
            attempt.record_placement(&state, ack_after);
            attempt.track_disks(&self.state()?);
            let outcomes = self.send_to_owners(batch, state.epoch, route).await?;
            attempt.record_stored(&fully_stored_slots(&outcomes));
            let incomplete = match evaluate_outcomes(&outcomes) {
                ReplicationVerdict::Stored => {
                    // A node that has not seen this placement yet may hold a read lease and would serve reads without
                    // these spans. Delay the acknowledgment until such leases have expired.
                    tokio::time::sleep_until(ack_after).await;
                    return Ok(());
                }
                ReplicationVerdict::Rejected(error) => return Err(error),
                ReplicationVerdict::Incomplete(incomplete) => incomplete,
            };
            if !incomplete.missing.is_empty() {
                self.check_full_replicas(&outcomes, &incomplete)?;
                let hinted: SlotSet = incomplete.missing.values().flat_map(SlotSet::iter).collect();
                // Before the write is acknowledged, an owner that missed its part must have lost its lease, and another
                // node must hold the hint. Otherwise reads could miss an acknowledged span.
                self.hand_off_missed_writes(batch, state.epoch, incomplete.tracker, incomplete.missing)
                    .await?;
                attempt.record_stored(&hinted);
                attempt.track_disks(&self.state()?);
            }
            if incomplete.unplaced.is_empty() {
                tokio::time::sleep_until(ack_after).await;
                return Ok(());
            }
            // Some slots have new owners. Spans that were stored stay in place, and only the rejected slots are sent
            // again.
            self.peers.metrics.rerouted.increment(1);
            match incomplete.disk_full_error {
                // Retry even without a newer epoch: the node that rejected the write may be the one with outdated
                // state.
                None => drop(self.wait_for_newer_epoch(&state, NEW_EPOCH_TIMEOUT).await),
                Some(error) => self.wait_for_reassignment(&state, error).await?,
            }
            unplaced = Some(incomplete.unplaced);
        }
    }

    /// Splits a batch and queues the pieces. They are sent even if their results are dropped.
    pub(super) async fn enqueue(
        &self,
        batch: &BatchWrite,
        epoch: Epoch,
        purpose: WritePurpose,
        route: Arc<RoutingTable>,
    ) -> Result<Vec<QueuedPiece>, WriteError> {
        let sole_request = has_detached_events(&batch.otlp).then_some(batch.request_id);
        let pieces = split_batch(batch, route, self.max_added_bytes).await?;
        let mut parts = Vec::with_capacity(pieces.len());
        let mut queued = Vec::with_capacity(pieces.len());
        for piece in pieces {
            let (waiter, results) = oneshot::channel();
            let key = CoalesceKey {
                nodes: piece.group.clone(),
                purpose,
                tenant: batch.tenant,
                epoch,
                sole_request,
            };
            let part = QueuedPart {
                id: batch.request_id,
                slots: piece.slots.clone(),
                bytes: piece.bytes,
                waiter,
            };
            parts.push((key, part));
            queued.push((piece.group, piece.slots, results));
        }
        self.coalescer.push(parts);
        Ok(queued)
    }

    /// Splits a batch, sends the pieces coalesced with those of other requests, and waits for all results.
    pub(super) async fn send(
        &self,
        batch: &BatchWrite,
        epoch: Epoch,
        purpose: WritePurpose,
        route: Arc<RoutingTable>,
    ) -> Result<Vec<ReplicaOutcome>, WriteError> {
        // Queue all pieces before awaiting the first, so that the nodes work in parallel.
        let pushed = self.enqueue(batch, epoch, purpose, route).await?;
        let mut outcomes = Vec::with_capacity(pushed.len());
        for (group, slots, results) in pushed {
            let results = match results.await {
                Ok(results) => results,
                // It is unknown whether the message was stored, so each of these nodes counts as having missed it.
                Err(_) => group.iter().map(|node| (*node, Err(message_lost_error()))).collect(),
            };
            outcomes.extend(results.iter().map(|(node, result)| ReplicaOutcome {
                node: *node,
                slots: slots.clone(),
                result: result.clone(),
            }));
        }
        Ok(outcomes)
    }

    /// Explains why a request timed out. The cause is usually a storage node rather than a timeout that is too short.
    fn timeout_message(&self) -> String {
        let limit = self.timeout;
        match self
            .stale_markers
            .recent_rejection(limit)
            .or_else(|| self.peers.describe_unresponsive())
        {
            Some(reason) => format!("not stored within {limit:?}: {reason}"),
            None => format!("not stored by the cluster within {limit:?} (--write.timeout)"),
        }
    }

    pub(super) fn state(&self) -> Result<Arc<ClusterState>, WriteError> {
        self.view.state().ok_or_else(no_state_error)
    }

    pub(super) fn routing_table(&self, state: &ClusterState) -> Result<Arc<RoutingTable>, WriteError> {
        // Owners change only with the epoch. Epochs of another cluster, such as one restored from a backup, are
        // unrelated.
        if let Some(cached) = &*self.cached_route.load()
            && (cached.cluster, cached.epoch) == (state.cluster, state.epoch)
        {
            return Ok(cached.route.clone());
        }
        let route = RoutingTable::from_placement(state)
            .map_err(|slot| WriteError::Unavailable(format!("slot {} has no owner", slot.0)))?;
        let route = Arc::new(route);
        self.cached_route.store(Some(Arc::new(CachedRoutingTable {
            cluster: state.cluster,
            epoch: state.epoch,
            route: route.clone(),
        })));
        Ok(route)
    }

    /// Waits for an epoch newer than that of `old`, and returns true if one appeared. The wait is bounded because the
    /// node that rejected the epoch may itself have outdated state.
    pub(super) async fn wait_for_newer_epoch(&self, old: &ClusterState, timeout: Duration) -> bool {
        self.wait_for_state(old, timeout, |state| state.epoch > old.epoch).await
    }

    /// Waits briefly until this node knows that `epoch` is sealed. From then on, it no longer writes under that epoch.
    pub(super) async fn wait_until_sealed(&self, epoch: Epoch, old: &ClusterState) {
        self.wait_for_state(old, NEW_EPOCH_TIMEOUT, |state| state.sealed >= epoch)
            .await;
    }

    /// Fetches states newer than `old` until one satisfies the condition. Returns false on timeout.
    async fn wait_for_state(
        &self,
        old: &ClusterState,
        timeout: Duration,
        is_met: impl Fn(&ClusterState) -> bool,
    ) -> bool {
        let deadline = Instant::now() + timeout;
        loop {
            if self.view.state().is_some_and(|state| is_met(&state)) {
                return true;
            }
            if Instant::now() >= deadline {
                return false;
            }
            self.view.refresh(old.version);
            tokio::time::sleep(EPOCH_POLL_INTERVAL).await;
        }
    }
}

#[boxed_async]
impl SpanSink for ReplicatedSink {
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError> {
        let _in_progress = self.coalescer.begin_request();
        let mut attempt = self.unfinished.begin_attempt(batch.request_id);
        let outcome = tokio::time::timeout(self.timeout, self.replicate(&batch, &mut attempt)).await;
        match outcome {
            Ok(Ok(())) => {
                attempt.mark_stored();
                Ok(())
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Err(WriteError::Unavailable(self.timeout_message())),
        }
    }
}

pub(super) async fn split_batch(
    batch: &BatchWrite,
    route: Arc<RoutingTable>,
    max_added_bytes: usize,
) -> Result<Vec<RequestPiece>, WriteError> {
    let otlp = batch.otlp.clone();
    let split = move || split_with_size_limit(&otlp, &route, MAX_PART_BYTES, max_added_bytes);
    let result = if batch.otlp.len() <= MAX_INLINE_SPLIT_BYTES {
        split()
    } else {
        let joined = tokio::task::spawn_blocking(split).await;
        joined.map_err(|error| WriteError::Unavailable(error.to_string()))?
    };
    result.map_err(|error| WriteError::Invalid(error.to_string()))
}

fn message_lost_error() -> WriteError {
    WriteError::Unavailable("the message was lost".into())
}
