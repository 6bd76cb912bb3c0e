//! Coalesces request parts with the same destination into one message. A message is sent when it is large enough, or
//! at the end of the current round. A round ends for all tenants and nodes at once, so that the write stream to each
//! node carries its messages in one batch. It lasts as long as requests keep arriving, up to a limit. After a busy round,
//! the next one ends once it has as many requests as were in progress, because each client then waits for its response.

use super::config::ReplicationConfig;
use super::peers::StoragePeers;
use super::routing::NodeGroup;
use bytes::Bytes;
use common_cluster::{NodeId, RequestPart, SlotSet};
use common_model::ids::{Epoch, RequestId, TenantId};
use common_plan::contract::WriteError;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// Maximum size of a part in bytes, unless it cannot be split. A message is at most this size plus the flush
/// threshold, which is below the 3 MiB that nodes accept in one message.
pub(super) const MAX_PART_BYTES: usize = 5 << 19;

/// A round with this many requests also waits for the other requests in progress, whose clients are about to send again.
const BUSY_ROUND_REQUESTS: usize = 8;

/// Parts with the same key can be sent in one message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct CoalesceKey {
    pub nodes: NodeGroup,
    pub purpose: WritePurpose,
    pub tenant: TenantId,
    pub epoch: Epoch,
    /// Set for a request with detached events. Nodes reject those at limits that must not affect other requests.
    pub sole_request: Option<RequestId>,
}

/// Tells the receiving nodes how to store a message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum WritePurpose {
    /// Store the spans as a replica.
    Replica,
    /// Store the spans as a hint for `target`, whose stale marker has this generation.
    Hint { target: NodeId, generation: u64 },
    /// Like `Hint`, on both holders of a slow node's bypass.
    MirroredHint { target: NodeId, generation: u64 },
}

/// The part of one request that goes into a message.
pub(super) struct QueuedPart {
    pub id: RequestId,
    pub slots: SlotSet,
    pub bytes: Bytes,
    /// Gets the results of the message. The part is sent even if the receiver is dropped.
    pub waiter: oneshot::Sender<NodeWriteResults>,
}

/// The result of writing a message, for each destination node.
pub(super) type NodeWriteResults = Arc<[(NodeId, Result<(), WriteError>)]>;

/// A batch of parts that will be sent as one message.
#[derive(Default)]
pub(super) struct PartBatch {
    pub parts: Vec<RequestPart>,
    pub bytes: Vec<Bytes>,
    size: usize,
    waiters: Vec<oneshot::Sender<NodeWriteResults>>,
}

/// Batches request parts by destination and sends each batch as one message.
pub(super) struct WriteCoalescer {
    peers: Arc<StoragePeers>,
    /// A round ends when no request has arrived for this long.
    delay: Duration,
    /// The maximum duration of a round.
    max_delay: Duration,
    flush_bytes: usize,
    open_batches: Mutex<OpenBatches>,
    requests_in_progress: AtomicUsize,
    round_filled: Notify,
}

/// Counts a request as in progress until it is dropped.
pub(super) struct RequestInProgress<'a>(&'a AtomicUsize);

impl Drop for RequestInProgress<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct OpenBatches {
    by_key: HashMap<CoalesceKey, PartBatch>,
    round: Option<Round>,
    /// The most requests that were in progress at once since the end of the last round. `None` unless that round was
    /// busy: a few requests at a time may be a steady flow from many clients, which shares more by waiting.
    expected_requests: Option<usize>,
}

impl OpenBatches {
    fn is_round_full(&self) -> bool {
        let counts = self.round.as_ref().zip(self.expected_requests);
        counts.is_some_and(|(round, expected)| round.requests >= expected)
    }
}

/// The requests that have parts waiting.
struct Round {
    requests: usize,
    last_arrival: Instant,
}

impl WriteCoalescer {
    pub(super) fn new(peers: Arc<StoragePeers>, config: &ReplicationConfig) -> Arc<Self> {
        let delay = config.insert_coalesce_duration.as_duration();
        Arc::new(Self {
            peers,
            delay,
            max_delay: config.insert_max_coalesce_duration.as_duration().max(delay),
            // The threshold plus the largest part must stay below the maximum message size.
            flush_bytes: config.insert_coalesce_bytes.as_usize().clamp(1, MAX_PART_BYTES / 5),
            open_batches: Mutex::default(),
            requests_in_progress: AtomicUsize::new(0),
            round_filled: Notify::new(),
        })
    }

    pub(super) fn begin_request(&self) -> RequestInProgress<'_> {
        self.requests_in_progress.fetch_add(1, Ordering::Relaxed);
        RequestInProgress(&self.requests_in_progress)
    }

    fn requests_in_progress(&self) -> usize {
        self.requests_in_progress.load(Ordering::Relaxed)
    }

    /// Queues the parts of one request for sending.
    pub(super) fn push(self: &Arc<Self>, parts: Vec<(CoalesceKey, QueuedPart)>) {
        // Held for all parts, so that no round ends between two of them.
        let mut open = self.open_batches.lock();
        let mut waits_for_round = false;
        for (key, part) in parts {
            let batch = open.by_key.entry(key.clone()).or_default();
            batch.add(part);
            if batch.size >= self.flush_bytes || self.delay.is_zero() {
                self.send(Vec::from_iter(open.by_key.remove_entry(&key)));
            } else if key.purpose == WritePurpose::Replica {
                waits_for_round = true;
            } else if batch.parts.len() == 1 {
                tokio::spawn(self.clone().send_hint(key));
            }
        }
        if waits_for_round {
            self.join_round(&mut open);
        }
    }

    /// Records that another request is waiting, and starts a round if there is none.
    fn join_round(self: &Arc<Self>, open: &mut OpenBatches) {
        let now = Instant::now();
        let requests = open.round.as_ref().map_or(0, |round| round.requests) + 1;
        open.round = Some(Round {
            requests,
            last_arrival: now,
        });
        let in_progress = self.requests_in_progress();
        open.expected_requests = open.expected_requests.map(|expected| expected.max(in_progress));
        if requests == 1 {
            tokio::spawn(self.clone().run_round(now));
        } else if open.is_round_full() {
            self.round_filled.notify_one();
        }
    }

    /// Waits for the end of the round, and sends all batches.
    async fn run_round(self: Arc<Self>, started_at: Instant) {
        let deadline = started_at + self.max_delay;
        while Instant::now() < deadline {
            let Some(time) = self.expects_requests_until() else {
                break;
            };
            // Either outcome only means that the round must be checked again.
            let _ = tokio::time::timeout_at(time.min(deadline), self.round_filled.notified()).await;
        }
        let next = OpenBatches {
            expected_requests: Some(self.requests_in_progress()).filter(|count| *count >= BUSY_ROUND_REQUESTS),
            ..OpenBatches::default()
        };
        let ended = std::mem::replace(&mut *self.open_batches.lock(), next);
        let mut by_nodes: BTreeMap<NodeGroup, Vec<(CoalesceKey, PartBatch)>> = BTreeMap::new();
        for (key, batch) in ended.by_key {
            by_nodes.entry(key.nodes.clone()).or_default().push((key, batch));
        }
        for batches in by_nodes.into_values() {
            self.send(batches);
        }
    }

    /// Returns the time until which further requests are likely to join the round, or `None` if that has passed.
    fn expects_requests_until(&self) -> Option<Instant> {
        let open = self.open_batches.lock();
        let round = open.round.as_ref().filter(|_| !open.is_round_full())?;
        let now = Instant::now();
        let quiet_at = round.last_arrival + self.delay;
        if now < quiet_at {
            return Some(quiet_at);
        }
        let is_busy = round.requests >= BUSY_ROUND_REQUESTS && self.requests_in_progress() > round.requests;
        is_busy.then_some(now + self.delay)
    }

    /// Sends a batch of hints without waiting for a round. Its requests have already waited once, and all requests of
    /// one message arrive here together. Waiting again would cost synchronous clients 40% of their throughput for as
    /// long as a node is down or full.
    async fn send_hint(self: Arc<Self>, key: CoalesceKey) {
        tokio::task::yield_now().await;
        let batch = self.open_batches.lock().by_key.remove_entry(&key);
        if let Some(batch) = batch {
            self.send(vec![batch]);
        }
    }

    /// Sends batches concurrently from one task, so that all are queued before a write stream takes the first.
    fn send(&self, batches: Vec<(CoalesceKey, PartBatch)>) {
        let mut sends = Vec::with_capacity(batches.len());
        for (key, batch) in batches {
            sends.push(batch.send(self.peers.clone(), key));
        }
        tokio::spawn(join_all(sends));
    }
}

impl PartBatch {
    fn add(&mut self, part: QueuedPart) {
        self.size += part.bytes.len();
        self.parts.push(RequestPart {
            id: part.id,
            slots: part.slots,
            bytes: u32::try_from(part.bytes.len()).unwrap_or(u32::MAX),
        });
        self.bytes.push(part.bytes);
        self.waiters.push(part.waiter);
    }

    async fn send(self, peers: Arc<StoragePeers>, key: CoalesceKey) {
        let outcomes = peers.send(&key, self.parts, self.bytes).await;
        for waiter in self.waiters {
            // The receiver may have been dropped.
            let _ = waiter.send(outcomes.clone());
        }
    }
}
