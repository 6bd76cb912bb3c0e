//! The storage nodes as this process deals with them: who is up, how much is under way to each, how long one may take.

use super::coalesce::{Lane, Outcomes, Purpose};
use super::config::ReplicationConfig;
use super::health::{Advice, Health};
use super::message::Packer;
use super::metrics::{NodeMetrics, WriteMetrics};
use bytes::Bytes;
use common::cluster::{ClusterView, Member, NodeId, ReplicaWrite, RequestPart, StorageNode};
use common::contract::WriteError;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

/// Messages larger than this are compressed on a thread that may block.
const LARGE: usize = 512 << 10;

/// What is under way is counted in these steps.
const STEP: usize = 1 << 10;

/// A broken connection is made anew within this time; then a node that failed is asked once more.
const SECOND_TRY: Duration = Duration::from_millis(100);

/// When an overloaded client shall come again.
const RETRY_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Peers {
    view: Arc<dyn ClusterView>,
    packer: Arc<Packer>,
    /// Of one message to one node
    timeout: Duration,
    /// In steps, for each node
    room: u32,
    known: Mutex<HashMap<NodeId, Arc<Peer>>>,
    pub metrics: WriteMetrics,
}

struct Peer {
    /// For people
    addr: String,
    health: Mutex<Health>,
    room: Arc<Semaphore>,
    metrics: NodeMetrics,
}

/// What a write is also good for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Attempt {
    Usual,
    /// To see whether the node is back
    Probe,
    /// Others reach the node: to see whether this process does, too
    PastOthers,
}

/// A message under way; its room is given back on drop.
struct UnderWay {
    peer: Arc<Peer>,
    permit: OwnedSemaphorePermit,
}

impl Peers {
    pub(super) fn new(view: Arc<dyn ClusterView>, config: &ReplicationConfig) -> Arc<Self> {
        let steps = config.insert_max_inflight_bytes_per_node.as_usize() / STEP;
        Arc::new(Self {
            view,
            packer: Arc::default(),
            timeout: config.write_replica_timeout.as_duration(),
            room: u32::try_from(steps.clamp(1, Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX),
            known: Mutex::default(),
            metrics: WriteMetrics::new(),
        })
    }

    /// Whether the last that was heard of the node is good.
    pub(super) fn is_up(&self, node: NodeId) -> bool {
        self.peer(node).health.lock().is_up()
    }

    /// Whether the node has no mark that takes hints, and has not failed since it had one: it can be written to.
    pub(super) fn is_back(&self, node: NodeId) -> bool {
        let recovered = self.member(node, recovered);
        recovered.is_some() && self.peer(node).health.lock().is_back(recovered)
    }

    /// Names the members that did not answer when they were last written to, if there are any.
    pub(super) fn who_is_silent(&self) -> Option<String> {
        let known = self.known.lock();
        let silent = known.iter().filter(|(_, peer)| !peer.health.lock().is_up());
        let mut silent: Vec<String> = silent
            .filter_map(|(id, _)| self.member(*id, |member| Some(member.addr.clone())))
            .collect();
        silent.sort_unstable();
        (!silent.is_empty()).then(|| format!("no response from storage nodes {}", silent.join(", ")))
    }

    pub(super) fn marked(&self) {
        self.metrics.marks.increment(1);
    }

    /// Sends one message to all nodes of its lane and waits for each of them.
    pub(super) async fn send(self: &Arc<Self>, lane: &Lane, parts: Vec<RequestPart>, bytes: Vec<Bytes>) -> Outcomes {
        let size: usize = bytes.iter().map(Bytes::len).sum();
        let (packer, tenant, epoch) = (self.packer.clone(), lane.tenant, lane.epoch);
        let packed = if size <= LARGE {
            Ok(packer.pack(tenant, epoch, parts, &bytes))
        } else {
            tokio::task::spawn_blocking(move || packer.pack(tenant, epoch, parts, &bytes))
                .await
                .map_err(|error| WriteError::Unavailable(error.to_string()))
        };
        match packed {
            Ok(write) => {
                let to_each = lane
                    .nodes
                    .iter()
                    .map(|node| self.deliver(*node, lane.purpose, write.clone()));
                join_all(to_each).await.into()
            }
            Err(error) => lane.nodes.iter().map(|node| (*node, Err(error.clone()))).collect(),
        }
    }

    async fn deliver(
        self: &Arc<Self>,
        node: NodeId,
        purpose: Purpose,
        write: ReplicaWrite,
    ) -> (NodeId, Result<(), WriteError>) {
        let outcome = match purpose {
            Purpose::Replica => self.replica(node, write).await,
            Purpose::Hint { target, generation } => self.hint(node, target, generation, write).await,
        };
        (node, outcome)
    }

    async fn replica(self: &Arc<Self>, id: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        let peer = self.peer(id);
        if self.is_full(id) {
            return Err(named(full(), &peer.addr));
        }
        let recovered = self.member(id, recovered);
        let advice = peer.health.lock().advice(Instant::now(), recovered);
        match advice {
            // What has failed before is no reason to mark a node that has no mark now.
            Advice::Probe if recovered.is_some() => self.write(id, peer, write, Attempt::Probe).await,
            Advice::Send => self.write(id, peer, write, Attempt::Usual).await,
            Advice::Bypass => Err(bypassed(id)),
            Advice::Probe => {
                // It is marked already: the client need not wait for a node that has most likely not come back.
                self.try_in_background(id, peer, write, Attempt::Probe);
                Err(bypassed(id))
            }
            Advice::Relay { probe } => {
                if probe {
                    self.try_in_background(id, peer.clone(), write.clone(), Attempt::PastOthers);
                }
                match self.relay(id, &peer, write.clone()).await {
                    // Nor do others reach it, or they run a release that passes nothing on.
                    Err(WriteError::Unavailable(_)) => self.write(id, peer, write, Attempt::Probe).await,
                    passed_on => passed_on,
                }
            }
        }
    }

    /// Whether the node's disk is known to be full, and it is marked: then it need not be asked, and what it misses is kept by
    /// others.
    fn is_full(&self, id: NodeId) -> bool {
        let is_full = |member: &Member| (member.full && recovered(member).is_none()).then_some(());
        self.member(id, is_full).is_some()
    }

    fn try_in_background(self: &Arc<Self>, id: NodeId, peer: Arc<Peer>, write: ReplicaWrite, attempt: Attempt) {
        let peers = self.clone();
        tokio::spawn(async move { peers.write(id, peer, write, attempt).await });
    }

    /// Has another storage node pass a write on.
    async fn relay(&self, id: NodeId, peer: &Peer, write: ReplicaWrite) -> Result<(), WriteError> {
        let relay = self.relay_to(id, &write).ok_or_else(|| bypassed(id))?;
        let under_way = self.room(relay, &self.peer(relay), write.payload.len()).await?;
        let node = self.node(relay)?;
        let outcome = timeout(self.timeout / 2, node.relay(id, write)).await;
        drop(under_way);
        let outcome = outcome.unwrap_or_else(|_| Err(too_slow(id, self.timeout / 2)));
        if outcome.is_ok() {
            peer.metrics.relayed.increment(1);
        }
        outcome.map_err(|error| named(error, &peer.addr))
    }

    /// A node that this process reaches, and that is likely to reach `id`: another one for each request.
    fn relay_to(&self, id: NodeId, write: &ReplicaWrite) -> Option<NodeId> {
        let state = self.view.state()?;
        let fit = |member: &&Member| member.id != id && member.in_sync() && self.is_up(member.id);
        let fit: Vec<NodeId> = state.members.values().filter(fit).map(|member| member.id).collect();
        let request = write.parts.first().map_or(0, |part| part.id.0);
        let at = usize::try_from(request % fit.len().max(1) as u128).unwrap_or(0);
        fit.get(at).copied()
    }

    async fn write(
        &self,
        id: NodeId,
        peer: Arc<Peer>,
        write: ReplicaWrite,
        attempt: Attempt,
    ) -> Result<(), WriteError> {
        let size = write.payload.len();
        let under_way = self.room(id, &peer, size).await?;
        // Others may have found it dead while this one waited.
        if attempt == Attempt::Usual && !peer.health.lock().is_up() {
            return Err(bypassed(id));
        }
        let node = self.node(id)?;
        let outcome = timeout(self.timeout, twice(&*node, write)).await;
        drop(under_way);
        let outcome = outcome.unwrap_or_else(|_| Err(too_slow(id, self.timeout)));
        let outcome = outcome.map_err(|error| named(error, &peer.addr));
        match &outcome {
            Ok(()) => peer.stored(size),
            Err(WriteError::Unavailable(why)) if attempt == Attempt::PastOthers => peer.still_cut_off(id, why),
            Err(error) => peer.refused(id, error, self.lifted(id)),
        }
        outcome
    }

    async fn hint(&self, id: NodeId, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        let peer = self.peer(id);
        let size = write.payload.len();
        let under_way = self.room(id, &peer, size).await?;
        let node = self.node(id)?;
        let outcome = timeout(self.timeout, node.hint(target, generation, write)).await;
        drop(under_way);
        match &outcome {
            Ok(Ok(())) => peer.metrics.hints.increment(size as u64),
            // The mark may be the reason as well as the node.
            Ok(Err(error)) => tracing::debug!(node = %id, %target, generation, %error, "hint rejected"),
            Err(_) => {
                peer.refused(id, &too_slow(id, self.timeout), self.lifted(id));
            }
        }
        let outcome = outcome.unwrap_or_else(|_| Err(too_slow(id, self.timeout)));
        outcome.map_err(|error| named(error, &peer.addr))
    }

    /// Waits until the message may be sent.
    async fn room(&self, id: NodeId, peer: &Arc<Peer>, size: usize) -> Result<UnderWay, WriteError> {
        // At most all the room: a larger message would never get its permits.
        let steps = u32::try_from(size.div_ceil(STEP))
            .unwrap_or(u32::MAX)
            .clamp(1, self.room);
        let deadline = Instant::now() + self.timeout;
        match timeout_at(deadline, peer.room.clone().acquire_many_owned(steps)).await {
            Ok(Ok(permit)) => Ok(UnderWay::new(peer.clone(), permit)),
            // A node that answers is only slow, and clients shall slow down. One that does not is to be marked, and holds up nobody.
            _ if peer.health.lock().is_up() => Err(WriteError::Overloaded {
                reason: format!("too much data is in flight to node {id} (--insert.maxInflightBytesPerNode)"),
                retry_after: RETRY_AFTER,
            }),
            _ => Err(bypassed(id)),
        }
    }

    /// The generation of the member's last mark that is lifted or about to be, 0 for none.
    fn lifted(&self, id: NodeId) -> u64 {
        let lifted = |member: &Member| recovered(member).or(member.generation.checked_sub(1));
        self.member(id, lifted).unwrap_or(0)
    }

    fn member<T>(&self, id: NodeId, what: impl FnOnce(&Member) -> Option<T>) -> Option<T> {
        self.view.state()?.member(id).and_then(what)
    }

    fn node(&self, id: NodeId) -> Result<Arc<dyn StorageNode>, WriteError> {
        self.view
            .node(id)
            .ok_or_else(|| WriteError::Unavailable(format!("unknown node {id}")))
    }

    fn peer(&self, id: NodeId) -> Arc<Peer> {
        let make = || {
            let state = self.view.state();
            let member = state.as_ref().and_then(|state| state.member(id));
            let addr = member.map_or_else(|| id.to_string(), |member| member.addr.clone());
            Arc::new(Peer {
                health: Mutex::default(),
                room: Arc::new(Semaphore::new(usize::try_from(self.room).unwrap_or(1))),
                metrics: NodeMetrics::new(&addr),
                addr,
            })
        };
        self.known.lock().entry(id).or_insert_with(make).clone()
    }
}

/// The generation of the last mark of a member that is back: the mark is lifted, or about to be, and takes no hints then.
fn recovered(member: &Member) -> Option<u64> {
    let is_away = member.mark.is_some_and(|mark| !mark.closing);
    (!is_away).then_some(member.generation)
}

/// Writing is idempotent, so that a connection which broke just now is no reason to call the node dead.
async fn twice(node: &dyn StorageNode, write: ReplicaWrite) -> Result<(), WriteError> {
    match node.write(write.clone()).await {
        Err(WriteError::Unavailable(_)) => {
            tokio::time::sleep(SECOND_TRY).await;
            node.write(write).await
        }
        outcome => outcome,
    }
}

impl Peer {
    fn stored(&self, bytes: usize) {
        self.health.lock().answered();
        self.metrics.up.set(1.0);
        self.metrics.messages.increment(1);
        self.metrics.bytes.increment(bytes as u64);
    }

    fn still_cut_off(&self, id: NodeId, why: &str) {
        if self.health.lock().still_cut_off(Instant::now()) {
            tracing::warn!(
                node = %id,
                addr = self.addr,
                why,
                "cannot reach a storage node that other storage nodes can reach: they relay its spans until the network recovers"
            );
        }
    }

    fn refused(&self, id: NodeId, error: &WriteError, lifted: u64) {
        self.metrics.errors.increment(1);
        // A refusal shows that the node is there. Counted as a failure, it would be passed by, and marked for what it misses.
        let answered = matches!(
            error,
            WriteError::Overloaded { .. }
                | WriteError::ReadOnly { .. }
                | WriteError::StaleEpoch(_)
                | WriteError::Invalid(_)
        );
        let mut health = self.health.lock();
        if answered {
            health.answered();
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
            health.failed(Instant::now(), lifted);
            self.metrics.up.set(0.0);
        }
    }
}

impl UnderWay {
    fn new(peer: Arc<Peer>, permit: OwnedSemaphorePermit) -> Self {
        peer.metrics.in_flight.increment((permit.num_permits() * STEP) as f64);
        Self { peer, permit }
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let bytes = self.permit.num_permits() * STEP;
        self.peer.metrics.in_flight.decrement(bytes as f64);
    }
}

/// Clients are told of back-pressure, and one node's is that of the whole cluster: so it says which.
fn named(error: WriteError, addr: &str) -> WriteError {
    let name = |reason: String| format!("storage node {addr}: {reason}");
    match error {
        WriteError::Overloaded { reason, retry_after } => WriteError::Overloaded {
            reason: name(reason),
            retry_after,
        },
        WriteError::ReadOnly { reason, retry_after } => WriteError::ReadOnly {
            reason: name(reason),
            retry_after,
        },
        error => error,
    }
}

fn full() -> WriteError {
    WriteError::ReadOnly {
        reason: "its disk is full".to_owned(),
        retry_after: RETRY_AFTER,
    }
}

fn bypassed(node: NodeId) -> WriteError {
    WriteError::Unavailable(format!("node {node} is not responding"))
}

fn too_slow(node: NodeId, limit: Duration) -> WriteError {
    WriteError::Unavailable(format!(
        "node {node} did not store the spans within {limit:?} (--write.replicaTimeout)"
    ))
}
