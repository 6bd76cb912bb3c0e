//! A bounded channel that carries result parts from the query threads to the consumer.

use common_plan::contract::{CancelOnDrop, QueryContext, QueryError, QueryWaitReason};
use common_plan::query::QueryResult;
use common_plan::schedule::while_blocked;
use futures::stream::{self, BoxStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

/// One part of a query result.
#[derive(Debug)]
pub(super) enum LeafResultPart {
    Decoded(QueryResult),
    /// In the wire format that is sent to other nodes.
    Encoded(Vec<u8>),
}

/// The parts of a result as they become ready. Dropping the stream cancels the query.
pub(super) type LeafResultStream = BoxStream<'static, Result<LeafResultPart, QueryError>>;

enum LeafResultMessage {
    /// A part, and the bytes of reserved memory that it occupies.
    Part(LeafResultPart, usize),
    /// The last message. A result without it is incomplete.
    End(Result<(), QueryError>),
}

/// The sending side of a result channel.
pub(super) struct LeafResultSender {
    sender: mpsc::Sender<LeafResultMessage>,
    context: QueryContext,
    /// Total size of the queued parts.
    queued_bytes: Arc<AtomicUsize>,
}

/// Maximum number of queued parts.
const MAX_QUEUED_PARTS: usize = 64;

const MIN_QUEUED_BYTES: usize = 1 << 20;
const MAX_QUEUED_BYTES: usize = 16 << 20;

/// Returns the maximum total size of the queued parts. A single part may exceed it.
pub(super) fn max_queued_bytes(context: &QueryContext) -> usize {
    (context.memory_limit() / 8).clamp(MIN_QUEUED_BYTES, MAX_QUEUED_BYTES)
}

/// Polling interval of a sender while the queue is full.
const SEND_RETRY_INTERVAL: Duration = Duration::from_millis(2);

/// Creates a result channel. Dropping the stream cancels the query.
pub(super) fn channel(context: QueryContext) -> (LeafResultSender, LeafResultStream) {
    let (sender, receiver) = mpsc::channel(MAX_QUEUED_PARTS);
    let queued_bytes = Arc::new(AtomicUsize::new(0));
    let result_receiver = LeafResultReceiver {
        receiver,
        queued_bytes: queued_bytes.clone(),
        _guard: context.cancel_on_drop(),
        context: context.clone(),
        ended: false,
    };
    let result_sender = LeafResultSender {
        sender,
        context,
        queued_bytes,
    };
    (
        result_sender,
        Box::pin(stream::unfold(result_receiver, LeafResultReceiver::next)),
    )
}

impl LeafResultSender {
    /// Sends a part that occupies `bytes` of the query's reserved memory. Blocks while the consumer is behind, up to
    /// the query's deadline. Must not be called on an async runtime thread.
    pub(super) fn send(&self, part: QueryResult, bytes: usize) -> Result<(), QueryError> {
        self.enqueue(LeafResultMessage::Part(LeafResultPart::Decoded(part), bytes))
    }

    /// Like `send`, for an encoded part, whose length is its reserved size.
    pub(super) fn send_encoded(&self, part: Vec<u8>) -> Result<(), QueryError> {
        let bytes = part.len();
        self.enqueue(LeafResultMessage::Part(LeafResultPart::Encoded(part), bytes))
    }

    /// Ends the result. The consumer may already be gone.
    pub(super) fn end(&self, outcome: Result<(), QueryError>) {
        let _ = self.enqueue(LeafResultMessage::End(outcome));
    }

    fn enqueue(&self, message: LeafResultMessage) -> Result<(), QueryError> {
        let bytes = message.bytes();
        if !self.try_admit(bytes) {
            self.wait_until(|| self.sender.is_closed() || self.try_admit(bytes))?;
        }
        let mut unsent = Some(message);
        let mut send = || match unsent.take().map(|message| self.sender.try_send(message)) {
            Some(Err(TrySendError::Full(rejected))) => {
                unsent = Some(rejected);
                false
            }
            // Sent, or the receiver is gone.
            _ => true,
        };
        if !send() {
            self.wait_until(send)?;
        }
        if self.sender.is_closed() {
            Err(QueryError::Cancelled)
        } else {
            Ok(())
        }
    }

    /// Polls `ready` until it returns true or the deadline passes. Other queries can use this thread's concurrency slot
    /// meanwhile.
    fn wait_until(&self, mut ready: impl FnMut() -> bool) -> Result<(), QueryError> {
        let since = Instant::now();
        let outcome = while_blocked(|| {
            while !ready() {
                self.context.check()?;
                std::thread::sleep(SEND_RETRY_INTERVAL);
            }
            Ok(())
        });
        self.context.usage().add_wait(QueryWaitReason::Client, since.elapsed());
        outcome
    }

    /// Adds `bytes` to the queued size. Returns false, and adds nothing, if that would exceed the limit.
    fn try_admit(&self, bytes: usize) -> bool {
        let add_if_fits = |queued_bytes: usize| {
            let total = queued_bytes.saturating_add(bytes);
            (queued_bytes == 0 || bytes == 0 || total <= max_queued_bytes(&self.context)).then_some(total)
        };
        self.queued_bytes
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, add_if_fits)
            .is_ok()
    }
}

impl LeafResultMessage {
    fn bytes(&self) -> usize {
        match self {
            Self::Part(_, bytes) => *bytes,
            Self::End(_) => 0,
        }
    }
}

struct LeafResultReceiver {
    receiver: mpsc::Receiver<LeafResultMessage>,
    queued_bytes: Arc<AtomicUsize>,
    _guard: CancelOnDrop,
    context: QueryContext,
    ended: bool,
}

impl LeafResultReceiver {
    async fn next(mut self) -> Option<(Result<LeafResultPart, QueryError>, Self)> {
        if self.ended {
            return None;
        }
        let part = match self.receiver.recv().await {
            Some(LeafResultMessage::Part(part, bytes)) => {
                self.context.release(bytes);
                self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
                return Some((Ok(part), self));
            }
            Some(LeafResultMessage::End(Ok(()))) => return None,
            Some(LeafResultMessage::End(Err(error))) => Err(error),
            // The deadline passed while the channel was full, or the worker is gone.
            None => Err(self
                .context
                .check()
                .err()
                .unwrap_or_else(|| QueryError::Unavailable("shutting down".into()))),
        };
        self.ended = true;
        Some((part, self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_plan::query::ScanStats;
    use futures::StreamExt;
    use futures::executor::block_on;

    fn part() -> QueryResult {
        QueryResult::Rows {
            parts: Vec::new(),
            stats: ScanStats::default(),
        }
    }

    #[test]
    fn queued_bytes_are_bounded_but_an_oversized_part_passes() {
        let context = QueryContext::unlimited();
        let (parts, mut results) = channel(context);
        parts.send(part(), 2 * MAX_QUEUED_BYTES).unwrap();
        assert!(!parts.try_admit(1), "the oversized part fills the queue");
        assert!(parts.try_admit(0));
        assert!(block_on(results.next()).unwrap().is_ok());
        let sender = std::thread::spawn(move || {
            for _ in 0..100 {
                parts.send(part(), MAX_QUEUED_BYTES / 3).unwrap();
                assert!(parts.queued_bytes.load(Ordering::Relaxed) <= MAX_QUEUED_BYTES);
            }
            parts.end(Ok(()));
        });
        assert_eq!(block_on(results.count()), 100);
        sender.join().unwrap();
    }

    #[test]
    fn blocked_sender_fails_when_the_receiver_is_dropped() {
        let (parts, results) = channel(QueryContext::unlimited());
        parts.send(part(), MAX_QUEUED_BYTES).unwrap();
        drop(results);
        assert!(matches!(parts.send(part(), 1), Err(QueryError::Cancelled)));
    }
}
