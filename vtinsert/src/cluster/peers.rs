//! Sends messages to storage nodes, tracking each node's health and in-flight bytes and applying timeouts.

use super::coalesce::{CoalesceKey, NodeWriteResults, WritePurpose};
use super::config::ReplicationConfig;
use super::health::{PeerHealth, SendDecision};
use super::message::{MessagePacker, join_parts};
use super::metrics::{PeerWriteMetrics, ReplicatedWriteMetrics};
use bytes::Bytes;
use common_base::memory::MemoryConsumer;
use common_cluster::{
    ClusterMember, ClusterState, ClusterView, NodeId, NodeOperation, ReplicaWrite, RequestPart, StorageNode,
    WriteStreamOptions,
};
use common_plan::contract::WriteError;
use common_server::node_latency::NodeLatencyMonitor;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

/// Messages larger than this are compressed on a blocking thread, and never streamed.
const MAX_INLINE_COMPRESSION_BYTES: usize = 512 << 10;

/// A larger message for several nodes is not streamed. Compressing it once for all of them saves more CPU time than
/// their streams would.
const MAX_SHARED_STREAMED_BYTES: usize = 64 << 10;

/// The compressed size of a streamed message is known only afterward. The in-flight limit assumes this ratio.
const ASSUMED_COMPRESSION_RATIO: usize = 4;

/// Number of in-flight bytes per semaphore permit.
const BYTES_PER_PERMIT: usize = 1 << 10;

/// Delay before the single retry of a failed write. A broken connection is re-established within this time.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// Minimum interval between the writes that measure the latency of a bypassed node.
const LATENCY_PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// Retry delay sent to a client that is rejected because of overload.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How long a node counts as full after it has rejected a write. By then, the cluster state usually says so.
const DISK_FULL_TTL: Duration = Duration::from_secs(1);

/// The storage nodes that this process writes to.
pub(super) struct StoragePeers {
    view: Arc<dyn ClusterView>,
    packer: Arc<MessagePacker>,
    /// Timeout for one message to one node.
    timeout: Duration,
    /// In-flight limit per node, in permits.
    max_permits: u32,
    /// Memory for the write streams to all nodes, in bytes.
    streams_memory: usize,
    separates_tenants: bool,
    peers: Mutex<HashMap<NodeId, Arc<StoragePeer>>>,
    /// The time and error of the last write that each node rejected because of a full disk.
    disk_full_errors: Mutex<HashMap<NodeId, (Instant, WriteError)>>,
    latency: Arc<NodeLatencyMonitor>,
    pub metrics: ReplicatedWriteMetrics,
}

/// Health, in-flight limit and metrics of one storage node.
struct StoragePeer {
    /// Address of the node, for logs and error messages.
    addr: String,
    health: Mutex<PeerHealth>,
    last_latency_probe: Mutex<Option<Instant>>,
    in_flight: Arc<Semaphore>,
    metrics: PeerWriteMetrics,
}

/// Distinguishes normal writes from writes that also serve as health probes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WriteAttemptKind {
    Normal,
    /// Tests whether the node has recovered.
    Probe,
    /// Tests whether this process can directly reach a node that other nodes can reach.
    DirectProbe,
}

/// Accounts for one in-flight message. Releases its permits on drop.
struct InFlightMessage {
    peer: Arc<StoragePeer>,
    permit: OwnedSemaphorePermit,
}

impl StoragePeers {
    pub(super) fn new(view: Arc<dyn ClusterView>, config: &ReplicationConfig) -> Arc<Self> {
        let permits = config.insert_max_inflight_bytes_per_node.as_usize() / BYTES_PER_PERMIT;
        let streams_memory = config.memory_budget.share(MemoryConsumer::WriteStreams);
        MemoryConsumer::WriteStreams.report_limit(streams_memory.bytes());
        Arc::new(Self {
            latency: NodeLatencyMonitor::new(
                view.clone(),
                NodeOperation::Write,
                config.write_slow_node_threshold.as_duration(),
            ),
            view,
            packer: Arc::default(),
            timeout: config.write_replica_timeout.as_duration(),
            max_permits: u32::try_from(permits.clamp(1, Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX),
            streams_memory: streams_memory.as_usize(),
            separates_tenants: config.separates_tenants,
            peers: Mutex::default(),
            disk_full_errors: Mutex::default(),
            metrics: ReplicatedWriteMetrics::new(),
        })
    }

    /// True if the node has not failed since it last responded.
    pub(super) fn is_up(&self, node: NodeId) -> bool {
        self.peer(node).health.lock().is_up()
    }

    /// True if the node can be written to again: it has no stale marker that accepts hints, and has not failed since
    /// its last marker.
    pub(super) fn has_recovered(&self, node: NodeId) -> bool {
        let recovered = self.with_member(node, recovered_generation);
        recovered.is_some() && self.peer(node).health.lock().has_recovered(recovered)
    }

    /// Returns the members whose disks are known to be full, each with the error for a write to it.
    pub(super) fn full_nodes(&self, state: &ClusterState) -> HashMap<NodeId, WriteError> {
        let mut full = HashMap::new();
        for member in state.members.values().filter(|member| member.full) {
            full.insert(member.id, with_node_addr(disk_full_error(), &member.addr));
        }
        let mut errors = self.disk_full_errors.lock();
        errors.retain(|_, (rejected_at, _)| rejected_at.elapsed() < DISK_FULL_TTL);
        full.extend(errors.iter().map(|(node, (_, error))| (*node, error.clone())));
        full
    }

    /// Returns a message listing the members that did not respond to the last write, if there are any.
    pub(super) fn describe_unresponsive(&self) -> Option<String> {
        let peers = self.peers.lock();
        let unresponsive = peers.iter().filter(|(_, peer)| !peer.health.lock().is_up());
        let mut unresponsive: Vec<String> = unresponsive
            .filter_map(|(id, _)| self.with_member(*id, |member| Some(member.addr.clone())))
            .collect();
        unresponsive.sort_unstable();
        (!unresponsive.is_empty()).then(|| format!("no response from storage nodes {}", unresponsive.join(", ")))
    }

    /// True if the caller should send a write to a bypassed node to measure its latency.
    pub(super) fn claim_latency_probe(&self, node: NodeId) -> bool {
        let peer = self.peer(node);
        let mut last_probe = peer.last_latency_probe.lock();
        let is_due = last_probe.is_none_or(|time| time.elapsed() >= LATENCY_PROBE_INTERVAL);
        if is_due {
            *last_probe = Some(Instant::now());
        }
        is_due
    }

    pub(super) fn count_stale_marker(&self) {
        self.metrics.stale_markers.increment(1);
    }

    /// Sends one message to all nodes in `key` and waits for all results.
    pub(super) async fn send(
        self: &Arc<Self>,
        key: &CoalesceKey,
        parts: Vec<RequestPart>,
        bytes: Vec<Bytes>,
    ) -> NodeWriteResults {
        let size: usize = bytes.iter().map(Bytes::len).sum();
        let packer = self.packer.clone();
        let tenant = key.tenant;
        let epoch = key.epoch;
        let is_streamed =
            key.purpose == WritePurpose::Replica && (key.nodes.len() == 1 || size <= MAX_SHARED_STREAMED_BYTES);
        let packed = if size <= MAX_INLINE_COMPRESSION_BYTES {
            let write = join_parts(tenant, epoch, parts, bytes);
            Ok(if is_streamed { write } else { packer.pack(write) })
        } else {
            tokio::task::spawn_blocking(move || packer.pack(join_parts(tenant, epoch, parts, bytes)))
                .await
                .map_err(|error| WriteError::Unavailable(error.to_string()))
        };
        match packed {
            Ok(write) => {
                let sends = key
                    .nodes
                    .iter()
                    .map(|node| self.send_to_node(*node, key.purpose, write.clone()));
                join_all(sends).await.into()
            }
            Err(error) => key.nodes.iter().map(|node| (*node, Err(error.clone()))).collect(),
        }
    }

    async fn send_to_node(
        self: &Arc<Self>,
        node: NodeId,
        purpose: WritePurpose,
        write: ReplicaWrite,
    ) -> (NodeId, Result<(), WriteError>) {
        let outcome = match purpose {
            WritePurpose::Replica => self.write_replica(node, write).await,
            WritePurpose::Hint { target, generation } | WritePurpose::MirroredHint { target, generation } => {
                self.write_hint(node, purpose, target, generation, write).await
            }
        };
        (node, outcome)
    }

    async fn write_replica(self: &Arc<Self>, id: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        let peer = self.peer(id);
        if self.is_full(id) {
            return Err(with_node_addr(disk_full_error(), &peer.addr));
        }
        let recovered = self.with_member(id, recovered_generation);
        let decision = peer.health.lock().decide(Instant::now(), recovered);
        match decision {
            // An earlier failure must not cause a node without a current marker to be marked again, so wait for the
            // result.
            SendDecision::Probe if recovered.is_some() => self.write(id, peer, write, WriteAttemptKind::Probe).await,
            SendDecision::Send => self.write(id, peer, write, WriteAttemptKind::Normal).await,
            SendDecision::Skip => Err(skipped_error(id)),
            SendDecision::Probe => {
                // The node is already stale, so the client need not wait for a node that is most likely still down.
                self.probe_in_background(id, peer, write, WriteAttemptKind::Probe);
                Err(skipped_error(id))
            }
            SendDecision::Relay { probe } => {
                if probe {
                    self.probe_in_background(id, peer.clone(), write.clone(), WriteAttemptKind::DirectProbe);
                }
                match self.relay(id, &peer, write.clone()).await {
                    // The other nodes cannot reach it either.
                    Err(WriteError::Unavailable(_)) => self.write(id, peer, write, WriteAttemptKind::Probe).await,
                    result => result,
                }
            }
        }
    }

    /// True if the node is stale and its disk is known to be full. It is then skipped, and other nodes store hints for
    /// it.
    fn is_full(&self, id: NodeId) -> bool {
        let is_full = |member: &ClusterMember| (member.full && recovered_generation(member).is_none()).then_some(());
        self.with_member(id, is_full).is_some()
    }

    fn probe_in_background(
        self: &Arc<Self>,
        id: NodeId,
        peer: Arc<StoragePeer>,
        write: ReplicaWrite,
        attempt: WriteAttemptKind,
    ) {
        let peers = self.clone();
        tokio::spawn(async move { peers.write(id, peer, write, attempt).await });
    }

    /// Relays a write through another storage node.
    async fn relay(&self, id: NodeId, peer: &StoragePeer, write: ReplicaWrite) -> Result<(), WriteError> {
        let relay = self.choose_relay(id, &write).ok_or_else(|| skipped_error(id))?;
        let write = self.pack_for_call(write);
        let in_flight = self
            .reserve_in_flight(relay, &self.peer(relay), write.payload.len())
            .await?;
        let node = self.node(relay)?;
        let outcome = timeout(self.timeout / 2, node.relay(id, write)).await;
        drop(in_flight);
        let outcome = outcome.unwrap_or_else(|_| Err(timeout_error(id, self.timeout / 2)));
        if outcome.is_ok() {
            peer.metrics.relayed.increment(1);
        }
        outcome.map_err(|error| with_node_addr(error, &peer.addr))
    }

    /// Chooses a relay that this process can reach and that is likely to reach `id`. The choice varies by request.
    fn choose_relay(&self, id: NodeId, write: &ReplicaWrite) -> Option<NodeId> {
        let state = self.view.state()?;
        let is_eligible = |member: &&ClusterMember| member.id != id && member.in_sync() && self.is_up(member.id);
        let eligible: Vec<NodeId> = state
            .members
            .values()
            .filter(is_eligible)
            .map(|member| member.id)
            .collect();
        let request_id = write.parts.first().map_or(0, |part| part.id.0);
        let index = usize::try_from(request_id % eligible.len().max(1) as u128).unwrap_or(0);
        eligible.get(index).copied()
    }

    async fn write(
        &self,
        id: NodeId,
        peer: Arc<StoragePeer>,
        write: ReplicaWrite,
        attempt: WriteAttemptKind,
    ) -> Result<(), WriteError> {
        let size = if is_streamable(&write) {
            write.payload.len() / ASSUMED_COMPRESSION_RATIO
        } else {
            write.payload.len()
        };
        let in_flight = self.reserve_in_flight(id, &peer, size).await?;
        // Other writes may have found the node down while this one waited for permits.
        if attempt == WriteAttemptKind::Normal && !peer.health.lock().is_up() {
            return Err(skipped_error(id));
        }
        let node = self.node(id)?;
        let started = Instant::now();
        let uncompressed_bytes = write.length;
        let outcome = timeout(self.timeout, self.transmit(&*node, write)).await;
        drop(in_flight);
        match &outcome {
            Ok(Ok(_)) => self.latency.record(id, started.elapsed()),
            Ok(Err(WriteError::Overloaded { .. })) => self.latency.record_overload(id),
            _ => {}
        }
        let outcome = outcome.unwrap_or_else(|_| Err(timeout_error(id, self.timeout)));
        let outcome = outcome.map_err(|error| with_node_addr(error, &peer.addr));
        if let Err(error @ WriteError::ReadOnly { .. }) = &outcome {
            self.disk_full_errors.lock().insert(id, (Instant::now(), error.clone()));
        }
        match &outcome {
            Ok(()) => peer.record_success(uncompressed_bytes),
            Err(WriteError::Unavailable(reason)) if attempt == WriteAttemptKind::DirectProbe => {
                peer.record_partitioned(id, reason)
            }
            Err(error) => peer.record_error(id, error, self.cleared_generation(id)),
        }
        outcome
    }

    /// Sends a write through the node's stream, or else in a call of its own.
    async fn transmit(&self, node: &dyn StorageNode, write: ReplicaWrite) -> Result<(), WriteError> {
        if is_streamable(&write) {
            let members = self.view.state().map_or(1, |state| state.members.len().max(1));
            let options = WriteStreamOptions {
                memory: self.streams_memory / members,
                separates_tenants: self.separates_tenants,
            };
            match node.write_streamed(&write, options).await {
                None | Some(Err(WriteError::Unavailable(_))) => {}
                Some(outcome) => return outcome,
            }
        }
        write_with_retry(node, self.pack_for_call(write)).await
    }

    /// Compresses a message that was left uncompressed for a stream.
    fn pack_for_call(&self, write: ReplicaWrite) -> ReplicaWrite {
        if is_streamable(&write) {
            self.packer.pack(write)
        } else {
            write
        }
    }

    async fn write_hint(
        &self,
        id: NodeId,
        purpose: WritePurpose,
        target: NodeId,
        generation: u64,
        write: ReplicaWrite,
    ) -> Result<(), WriteError> {
        let peer = self.peer(id);
        let size = write.payload.len();
        let in_flight = self.reserve_in_flight(id, &peer, size).await?;
        let node = self.node(id)?;
        let call = match purpose {
            WritePurpose::MirroredHint { .. } => node.mirrored_hint(target, generation, write),
            _ => node.hint(target, generation, write),
        };
        let outcome = timeout(self.timeout, call).await;
        drop(in_flight);
        match &outcome {
            Ok(Ok(())) => peer.metrics.hints.increment(size as u64),
            // The cause may be the stale marker rather than the node, so the node's health is unchanged.
            Ok(Err(error)) => tracing::debug!(node = %id, %target, generation, %error, "hint rejected"),
            Err(_) => {
                peer.record_error(id, &timeout_error(id, self.timeout), self.cleared_generation(id));
            }
        }
        let outcome = outcome.unwrap_or_else(|_| Err(timeout_error(id, self.timeout)));
        outcome.map_err(|error| with_node_addr(error, &peer.addr))
    }

    /// Waits until the node's in-flight limit allows a message of `size` bytes.
    async fn reserve_in_flight(
        &self,
        id: NodeId,
        peer: &Arc<StoragePeer>,
        size: usize,
    ) -> Result<InFlightMessage, WriteError> {
        // Cap at the total number of permits. Otherwise a larger message could never be sent.
        let permits = u32::try_from(size.div_ceil(BYTES_PER_PERMIT))
            .unwrap_or(u32::MAX)
            .clamp(1, self.max_permits);
        let deadline = Instant::now() + self.timeout;
        match timeout_at(deadline, peer.in_flight.clone().acquire_many_owned(permits)).await {
            Ok(Ok(permit)) => Ok(InFlightMessage::new(peer.clone(), permit)),
            // A node that responds is merely slow, so clients should back off. An unresponsive node should be marked as
            // stale instead of blocking writes.
            _ if peer.health.lock().is_up() => Err(WriteError::Overloaded {
                reason: format!("too much data is in flight to node {id} (--insert.maxInflightBytesPerNode)"),
                retry_after: RETRY_AFTER,
            }),
            _ => Err(skipped_error(id)),
        }
    }

    /// Returns the generation of the member's last stale marker that is cleared or about to be, or 0 if there is none.
    fn cleared_generation(&self, id: NodeId) -> u64 {
        let generation = |member: &ClusterMember| recovered_generation(member).or(member.generation.checked_sub(1));
        self.with_member(id, generation).unwrap_or(0)
    }

    fn with_member<T>(&self, id: NodeId, f: impl FnOnce(&ClusterMember) -> Option<T>) -> Option<T> {
        self.view.state()?.member(id).and_then(f)
    }

    fn node(&self, id: NodeId) -> Result<Arc<dyn StorageNode>, WriteError> {
        self.view
            .node(id)
            .ok_or_else(|| WriteError::Unavailable(format!("unknown node {id}")))
    }

    fn peer(&self, id: NodeId) -> Arc<StoragePeer> {
        let new_peer = || {
            let state = self.view.state();
            let member = state.as_ref().and_then(|state| state.member(id));
            let addr = member.map_or_else(|| id.to_string(), |member| member.addr.clone());
            Arc::new(StoragePeer {
                health: Mutex::default(),
                last_latency_probe: Mutex::default(),
                in_flight: Arc::new(Semaphore::new(usize::try_from(self.max_permits).unwrap_or(1))),
                metrics: PeerWriteMetrics::new(&addr),
                addr,
            })
        };
        self.peers.lock().entry(id).or_insert_with(new_peer).clone()
    }
}

/// Returns the generation of the member's last stale marker if the member has recovered: the marker is cleared or about
/// to be, and no longer accepts hints.
fn recovered_generation(member: &ClusterMember) -> Option<u64> {
    let is_down = member.stale_marker.is_some_and(|mark| !mark.closing);
    (!is_down).then_some(member.generation)
}

fn is_streamable(write: &ReplicaWrite) -> bool {
    !write.compressed && write.payload.len() <= MAX_INLINE_COMPRESSION_BYTES
}

/// Writes with one retry, so that a connection that has just broken does not make the node count as down. This is safe
/// because writes are idempotent.
async fn write_with_retry(node: &dyn StorageNode, write: ReplicaWrite) -> Result<(), WriteError> {
    match node.write(write.clone()).await {
        Err(WriteError::Unavailable(_)) => {
            tokio::time::sleep(RECONNECT_DELAY).await;
            node.write(write).await
        }
        outcome => outcome,
    }
}

impl StoragePeer {
    /// The compressed size would let a sender that reads the metric confirm a guess of what others send.
    fn record_success(&self, uncompressed_bytes: u32) {
        self.health.lock().record_response();
        self.metrics.up.set(1.0);
        self.metrics.messages.increment(1);
        self.metrics.bytes.increment(uncompressed_bytes.into());
    }

    fn record_partitioned(&self, id: NodeId, why: &str) {
        if self.health.lock().record_partitioned(Instant::now()) {
            tracing::warn!(
                node = %id,
                addr = self.addr,
                why,
                "cannot reach a storage node that other storage nodes can reach: they relay its spans until the network recovers"
            );
        }
    }

    fn record_error(&self, id: NodeId, error: &WriteError, cleared_generation: u64) {
        self.metrics.errors.increment(1);
        // A rejection proves that the node is up. If it counted as a failure, the node would be skipped and then marked
        // as stale for the writes it missed.
        let responded = matches!(
            error,
            WriteError::Overloaded { .. }
                | WriteError::ReadOnly { .. }
                | WriteError::StaleEpoch(_)
                | WriteError::Invalid(_)
        );
        let mut health = self.health.lock();
        if responded {
            health.record_response();
            self.metrics.up.set(1.0);
        } else {
            if health.is_up() {
                tracing::warn!(
                    node = %id,
                    addr = self.addr,
                    %error,
                    "writes to a storage node are failing: it is skipped until it responds again"
                );
            }
            health.record_failure(Instant::now(), cleared_generation);
            self.metrics.up.set(0.0);
        }
    }
}

impl InFlightMessage {
    fn new(peer: Arc<StoragePeer>, permit: OwnedSemaphorePermit) -> Self {
        peer.metrics
            .in_flight
            .increment((permit.num_permits() * BYTES_PER_PERMIT) as f64);
        Self { peer, permit }
    }
}

impl Drop for InFlightMessage {
    fn drop(&mut self) {
        let bytes = self.permit.num_permits() * BYTES_PER_PERMIT;
        self.peer.metrics.in_flight.decrement(bytes as f64);
    }
}

/// Adds the node's address to back-pressure errors. They are returned to clients, and a single node can slow down the
/// whole cluster.
fn with_node_addr(error: WriteError, addr: &str) -> WriteError {
    let add_addr = |reason: String| format!("storage node {addr}: {reason}");
    match error {
        WriteError::Overloaded { reason, retry_after } => WriteError::Overloaded {
            reason: add_addr(reason),
            retry_after,
        },
        WriteError::ReadOnly { reason, retry_after } => WriteError::ReadOnly {
            reason: add_addr(reason),
            retry_after,
        },
        error => error,
    }
}

fn disk_full_error() -> WriteError {
    WriteError::ReadOnly {
        reason: "its disk is full".to_owned(),
        retry_after: RETRY_AFTER,
    }
}

fn skipped_error(node: NodeId) -> WriteError {
    WriteError::Unavailable(format!("node {node} is not responding"))
}

fn timeout_error(node: NodeId, limit: Duration) -> WriteError {
    WriteError::Unavailable(format!(
        "node {node} did not store the spans within {limit:?} (--write.replicaTimeout)"
    ))
}
