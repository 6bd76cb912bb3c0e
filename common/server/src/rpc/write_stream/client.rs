//! The sender's side of a write stream. A stream is opened on demand, and one task sends its batches and receives their
//! outcomes.

use super::codec::{BatchEncoder, CompressionWindow, MAX_STREAMED_BYTES, MAX_WRITES_PER_BATCH};
use super::{STREAM_LIFETIME, outcomes_from_proto};
use crate::rpc::node::StorageNodeClient;
use crate::rpc::proto::{WriteBatch, WriteFrame, WriteOutcomes};
use crate::rpc::write_frames;
use common_base::memory::MemoryConsumer;
use common_cluster::{ReplicaWrite, WriteStreamOptions};
use common_plan::contract::WriteError;
use futures::channel::mpsc as body;
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::HashMap;
use std::future::{pending, poll_fn};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tonic::{Request, Status, Streaming};

/// How long no stream is opened after one has failed.
const REOPEN_DELAY: Duration = Duration::from_secs(10);

/// A stream is abandoned at this age, even if outcomes are missing.
const MAX_STREAM_AGE: Duration = STREAM_LIFETIME.saturating_mul(2);

/// A stream ends after this many compressed bytes, well below the size limit of a request body.
const MAX_STREAM_BYTES: usize = 128 << 20;

/// Receives the result of a write.
type Response = oneshot::Sender<Result<(), WriteError>>;

/// The writes that were sent and have no outcome yet, by id.
type Outstanding = Mutex<HashMap<u64, Response>>;

struct QueuedWrite {
    /// Owned by the caller, so that a stalled stream does not keep the payloads of writes that have timed out.
    frame: Weak<WriteFrame>,
    response: Response,
}

/// The current write stream to one node. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct WriteStreamClient(Arc<Mutex<StreamState>>);

#[derive(Default)]
struct StreamState {
    /// Closed once the stream accepts no more writes.
    queue: Option<mpsc::Sender<QueuedWrite>>,
    failed_at: Option<Instant>,
}

impl WriteStreamClient {
    /// Implements [`common_cluster::StorageNode::write_streamed`].
    pub(crate) async fn write(
        &self,
        node: &StorageNodeClient,
        write: &ReplicaWrite,
        options: WriteStreamOptions,
    ) -> Option<Result<(), WriteError>> {
        let queue = self.queue(node, options)?;
        let frame = write_frames::frames(write.clone(), None).ok()?.into_iter().next()?;
        if frame.encoded_len() > MAX_STREAMED_BYTES {
            return None;
        }
        let frame = Arc::new(frame);
        let (response, result) = oneshot::channel();
        let queued = QueuedWrite {
            frame: Arc::downgrade(&frame),
            response,
        };
        queue.send(queued).await.ok()?;
        result.await.ok()
    }

    /// Returns the queue of the current stream, and opens one if necessary.
    fn queue(&self, node: &StorageNodeClient, options: WriteStreamOptions) -> Option<mpsc::Sender<QueuedWrite>> {
        let mut state = self.0.lock();
        if let Some(queue) = state.queue.as_ref().filter(|queue| !queue.is_closed()) {
            return Some(queue.clone());
        }
        if state.failed_at.is_some_and(|time| time.elapsed() < REOPEN_DELAY) {
            return None;
        }
        let window = CompressionWindow::largest_within(options.memory)?;
        let encoder = BatchEncoder::new(window, options.separates_tenants).ok()?;
        let (queue, writes) = mpsc::channel(MAX_WRITES_PER_BATCH);
        tokio::spawn(self.clone().run(node.clone(), encoder, writes));
        state.queue = Some(queue.clone());
        Some(queue)
    }

    async fn run(self, node: StorageNodeClient, encoder: BatchEncoder, mut writes: mpsc::Receiver<QueuedWrite>) {
        let window = encoder.window();
        let memory = MemoryConsumer::WriteStreams.usage_gauge();
        memory.increment(window.sender_bytes() as f64);
        let ended = timeout(MAX_STREAM_AGE, exchange(&node, encoder, &mut writes)).await;
        memory.decrement(window.sender_bytes() as f64);
        if let Ok(Err(status)) = ended {
            tracing::debug!(addr = node.addr(), %status, "the write stream failed: sending writes one by one");
            self.0.lock().failed_at = Some(Instant::now());
        }
        close_queue(&mut writes).await;
    }
}

/// Leaves the queued writes without an outcome. Merely dropping the queue could strand one that is just being added.
async fn close_queue(writes: &mut mpsc::Receiver<QueuedWrite>) {
    writes.close();
    while writes.recv().await.is_some() {}
}

/// Runs one stream until the node ends it.
async fn exchange(
    node: &StorageNodeClient,
    encoder: BatchEncoder,
    writes: &mut mpsc::Receiver<QueuedWrite>,
) -> Result<(), Status> {
    let (batches, request_body) = body::channel(0);
    let mut request = Request::new(request_body);
    encoder.window().add_to_metadata(request.metadata_mut());
    let outcomes = node.open_write_stream(request).await?;
    let outstanding = Outstanding::default();
    let is_request_complete = AtomicBool::new(false);
    let send = async {
        let sent = timeout(STREAM_LIFETIME, send_batches(encoder, writes, batches, &outstanding)).await;
        if let Ok(Err(error)) = sent {
            return Status::internal(error.to_string());
        }
        is_request_complete.store(true, Ordering::Relaxed);
        close_queue(writes).await;
        // The request has ended. The node ends its response after the last outcome.
        pending::<Status>().await
    };
    tokio::select! {
        status = send => return Err(status),
        ended = receive_outcomes(outcomes, &outstanding) => ended?,
    }
    if is_request_complete.load(Ordering::Relaxed) {
        Ok(())
    } else {
        // A node that drains or rejects the caller would end the next stream too.
        Err(Status::unavailable("the node has ended the stream"))
    }
}

/// Sends the queued writes. While the connection is busy they accumulate, and the next batch is larger.
async fn send_batches(
    encoder: BatchEncoder,
    writes: &mut mpsc::Receiver<QueuedWrite>,
    mut batches: body::Sender<WriteBatch>,
    outstanding: &Outstanding,
) -> io::Result<()> {
    let mut sender = BatchSender { encoder, next_id: 0 };
    let mut sent_bytes = 0;
    while sent_bytes < MAX_STREAM_BYTES {
        let Some(first) = writes.recv().await else { break };
        if poll_fn(|context| batches.poll_ready(context)).await.is_err() {
            break;
        }
        let batch = sender.next_batch(first, writes, outstanding)?;
        sent_bytes += batch.data.len();
        if batches.start_send(batch).is_err() {
            break;
        }
    }
    Ok(())
}

/// Numbers the writes of a stream and combines them into batches.
struct BatchSender {
    encoder: BatchEncoder,
    next_id: u64,
}

impl BatchSender {
    /// Encodes `first` and the writes that are queued behind it, and records them as outstanding.
    fn next_batch(
        &mut self,
        first: QueuedWrite,
        queue: &mut mpsc::Receiver<QueuedWrite>,
        outstanding: &Outstanding,
    ) -> io::Result<WriteBatch> {
        let mut writes = Vec::new();
        let mut total_bytes = 0;
        for queued in std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok())) {
            let Some(frame) = queued.frame.upgrade() else { continue };
            total_bytes += frame.encoded_len();
            writes.push((self.next_id, frame));
            outstanding.lock().insert(self.next_id, queued.response);
            self.next_id += 1;
            if total_bytes >= MAX_STREAMED_BYTES || writes.len() == MAX_WRITES_PER_BATCH {
                break;
            }
        }
        self.encoder.encode(writes)
    }
}

async fn receive_outcomes(mut outcomes: Streaming<WriteOutcomes>, outstanding: &Outstanding) -> Result<(), Status> {
    while let Some(message) = outcomes.message().await? {
        let mut outstanding = outstanding.lock();
        for (id, result) in outcomes_from_proto(message) {
            if let Some(response) = outstanding.remove(&id) {
                // The caller may have timed out.
                let _ = response.send(result);
            }
        }
    }
    Ok(())
}
