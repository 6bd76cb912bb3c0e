//! Runs one task per node that has hints here. The task reads the oldest hints, sends them, and deletes those that the
//! node has accepted. While the node is down, it keeps retrying.

use super::combine::{CombinedHints, MAX_UNCOMPRESSED_BYTES, combine};
use super::queue::HintQueue;
use super::rate_limiter::ByteRateLimiter;
use common_base::backoff::Backoff;
use common_cluster::{HintAction, HintActionFn, NodeId, ReplicaWrite};
use common_macros::boxed_async;
use common_plan::contract::WriteError;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::Hint;

/// Maximum payload bytes that are read per round.
const MAX_BYTES_PER_ROUND: u64 = 16 << 20;
/// Maximum number of full-sized messages in flight to one node.
const MAX_LARGE_MESSAGES_IN_FLIGHT: usize = 4;
/// The same for small messages. Each tenant needs its own, and delivery must keep up with a node that responds late.
const MAX_SMALL_MESSAGES_IN_FLIGHT: usize = 64;
/// Timeout for delivering one message, after which it is retried.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Backoff between delivery attempts.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), MAX_RETRY_DELAY);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Poll interval while all remaining hints are still being stored or cannot be delivered.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Receives the hints that were stored for a node.
#[boxed_async]
pub trait HintRecipient: Send + Sync {
    /// See [`common_cluster::PeerNode::deliver_hint`].
    async fn deliver(&self, write: ReplicaWrite) -> Result<(), WriteError>;
}

/// Returns the recipient of the hints for a node, or `None` while none is known.
pub type HintRecipientLookup = Arc<dyn Fn(NodeId) -> Option<Arc<dyn HintRecipient>> + Send + Sync>;

/// Delivers the hints of a store until this handle is dropped.
#[derive(Debug)]
pub struct HintDelivery(JoinHandle<()>);

impl HintDelivery {
    /// Starts delivery, limited to a total of `bytes_per_second` of payload; 0 means unlimited. `action_for` decides
    /// whether a hint is still needed. Must be called within a Tokio runtime.
    pub fn start(
        store: impl HintQueue,
        recipients: HintRecipientLookup,
        action_for: HintActionFn,
        bytes_per_second: u64,
    ) -> Self {
        let worker = Arc::new(HintDeliveryWorker {
            store: Box::new(store),
            recipients,
            action_for,
            rate_limiter: ByteRateLimiter::new(bytes_per_second),
        });
        Self(tokio::spawn(worker.run()))
    }
}

impl Drop for HintDelivery {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// State shared by the delivery tasks of all targets.
struct HintDeliveryWorker {
    store: Box<dyn HintQueue>,
    recipients: HintRecipientLookup,
    action_for: HintActionFn,
    rate_limiter: ByteRateLimiter,
}

/// The hints that one target has rejected as invalid.
#[derive(Default)]
struct RejectedHints {
    /// Hints from a combined message that was rejected for its content. Each is retried separately.
    send_separately: BTreeSet<u64>,
    /// Hints that were rejected individually. They are kept, so that the target is not considered in sync.
    rejected: BTreeSet<u64>,
}

/// The result of one delivery round.
enum DeliveryRoundOutcome {
    Sent,
    /// No hint can be sent right now.
    Idle,
    Failed(WriteError),
}

impl HintDeliveryWorker {
    async fn run(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        let mut active_targets = BTreeSet::new();
        let mut stored = self.store.stored();
        loop {
            stored.borrow_and_update();
            for target in self.store.targets() {
                if active_targets.insert(target) {
                    let worker = self.clone();
                    tasks.spawn(async move {
                        worker.deliver_all(target).await;
                        target
                    });
                }
            }
            tokio::select! {
                Some(finished) = tasks.join_next(), if !tasks.is_empty() => match finished {
                    Ok(target) => drop(active_targets.remove(&target)),
                    Err(error) => {
                        // The error does not say which target's task failed, so restart all of them.
                        tracing::error!(%error, "hint delivery failed; restarting it");
                        tasks.shutdown().await;
                        active_targets.clear();
                    }
                },
                changed = stored.changed() => if changed.is_err() {
                    return;
                },
            }
        }
    }

    /// Delivers hints to `target` until none are left. This is not a background job, because it ends, and several run
    /// at once.
    async fn deliver_all(&self, target: NodeId) {
        let mut backoff = RETRY_BACKOFF;
        let mut rejections = RejectedHints::default();
        while self.store.count(target).hints > 0 {
            match self.deliver_round(target, &mut rejections).await {
                Ok(DeliveryRoundOutcome::Sent) => backoff.reset(),
                Ok(DeliveryRoundOutcome::Idle) => self.wait_for_hints().await,
                Ok(DeliveryRoundOutcome::Failed(error)) => {
                    tracing::debug!(%error, %target, "the target node does not accept its hints yet; retrying");
                    sleep(backoff.next_delay()).await;
                }
                Err(error) => {
                    tracing::error!(%error, %target, "cannot read or delete hints; trying again");
                    sleep(MAX_RETRY_DELAY).await;
                }
            }
        }
        // For a bypassed node, this can happen after every write.
        tracing::debug!(%target, "all hints are delivered");
    }

    /// Waits until another hint is stored, or for a short time.
    async fn wait_for_hints(&self) {
        let mut stored = self.store.stored();
        // A hint may have been stored since the last check, so the wait needs a timeout.
        let _ = timeout(IDLE_POLL_INTERVAL, stored.changed()).await;
    }

    /// Sends some of the oldest hints.
    async fn deliver_round(
        &self,
        target: NodeId,
        rejections: &mut RejectedHints,
    ) -> Result<DeliveryRoundOutcome, StorageError> {
        let Some(recipient) = (self.recipients)(target) else {
            self.delete_obsolete(target).await?;
            return Ok(DeliveryRoundOutcome::Failed(WriteError::Unavailable(
                "no such member".into(),
            )));
        };
        let hints = self.oldest(target, &rejections.rejected).await?;
        if hints.is_empty() {
            return Ok(DeliveryRoundOutcome::Idle);
        }
        let hints = self.filter_needed(target, hints).await?;
        if hints
            .iter()
            .any(|hint| (self.action_for)(target, &hint.write) == HintAction::Wait)
        {
            let reason = "cannot determine yet whether the hints are still needed";
            return Ok(DeliveryRoundOutcome::Failed(WriteError::Unavailable(reason.into())));
        }
        let messages = combine(hints, &rejections.send_separately);
        let concurrency = max_in_flight(&messages);
        let failed = AtomicBool::new(false);
        let sending = messages
            .into_iter()
            .map(|message| self.send(target, &*recipient, message, &failed));
        let mut outcomes = stream::iter(sending).buffer_unordered(concurrency);
        let mut round = DeliveryRoundOutcome::Sent;
        while let Some((numbers, response)) = outcomes.try_next().await? {
            match response {
                Ok(()) => {}
                Err(WriteError::Invalid(reason)) => rejections.record_rejection(target, numbers, &reason),
                Err(error) => round = DeliveryRoundOutcome::Failed(error),
            }
        }
        Ok(round)
    }

    /// Deletes those of `hints` that are no longer needed, and returns the rest.
    async fn filter_needed(&self, target: NodeId, hints: Vec<Hint>) -> Result<Vec<Hint>, StorageError> {
        let is_obsolete = |hint: &Hint| (self.action_for)(target, &hint.write) == HintAction::Drop;
        let (obsolete, needed): (Vec<Hint>, Vec<Hint>) = hints.into_iter().partition(is_obsolete);
        if !obsolete.is_empty() {
            tracing::info!(%target, hints = obsolete.len(), "the hints for the node are no longer needed");
            let obsolete = obsolete.iter().map(|hint| hint.number).collect();
            self.store.remove(target, obsolete).await?;
        }
        Ok(needed)
    }

    /// Deletes the hints that are no longer needed, for a node that is not a member.
    async fn delete_obsolete(&self, target: NodeId) -> Result<(), StorageError> {
        let mut after = 0;
        loop {
            let hints = self.store.oldest(target, after, MAX_BYTES_PER_ROUND).await?;
            let Some(last) = hints.last() else { return Ok(()) };
            after = last.number;
            self.filter_needed(target, hints).await?;
        }
    }

    /// Returns some of the oldest hints that were not rejected.
    async fn oldest(&self, target: NodeId, rejected: &BTreeSet<u64>) -> Result<Vec<Hint>, StorageError> {
        let mut after = 0;
        loop {
            let mut hints = self.store.oldest(target, after, MAX_BYTES_PER_ROUND).await?;
            let Some(last) = hints.last() else {
                return Ok(hints);
            };
            after = last.number;
            hints.retain(|hint| !rejected.contains(&hint.number));
            if !hints.is_empty() {
                return Ok(hints);
            }
        }
    }

    /// Sends one message, unless an earlier one of this round has failed, and deletes its hints if the target accepts
    /// it. Returns the numbers of the hints and the target's response.
    async fn send(
        &self,
        target: NodeId,
        recipient: &dyn HintRecipient,
        message: CombinedHints,
        failed: &AtomicBool,
    ) -> Result<(Vec<u64>, Result<(), WriteError>), StorageError> {
        let CombinedHints { numbers, write } = message;
        self.rate_limiter.wait(write.payload.len()).await;
        if failed.load(Ordering::Relaxed) {
            let not_tried = WriteError::Unavailable("an earlier message failed".into());
            return Ok((numbers, Err(not_tried)));
        }
        let response = timeout(DELIVERY_TIMEOUT, recipient.deliver(write)).await;
        let response = response.unwrap_or_else(|_| Err(WriteError::Unavailable("no response".into())));
        match &response {
            Ok(()) => self.store.remove(target, numbers.clone()).await?,
            // Only this message is at fault, so the others are still sent.
            Err(WriteError::Invalid(_)) => {}
            Err(_) => failed.store(true, Ordering::Relaxed),
        }
        Ok((numbers, response))
    }
}

/// Returns how many of these messages need no more memory on the target than the allowed number of full-sized ones.
fn max_in_flight(messages: &[CombinedHints]) -> usize {
    let largest = messages.iter().map(|message| message.write.length).fold(1, u32::max);
    let per_large_message = (MAX_UNCOMPRESSED_BYTES / largest).max(1) as usize;
    MAX_SMALL_MESSAGES_IN_FLIGHT.min(MAX_LARGE_MESSAGES_IN_FLIGHT * per_large_message)
}

impl RejectedHints {
    fn record_rejection(&mut self, target: NodeId, numbers: Vec<u64>, reason: &str) {
        if let [number] = numbers.as_slice() {
            tracing::error!(%target, number, why = reason, "a hint was rejected; its target node stays out of sync");
            self.rejected.insert(*number);
        } else {
            self.send_separately.extend(numbers);
        }
    }
}
