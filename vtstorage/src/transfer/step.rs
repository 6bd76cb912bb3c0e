//! One step of a transfer. The source chooses a range of start times and sends its digests. This node drops and fetches
//! the slots whose digests differ, syncs, and compares again. A step can therefore be repeated from any source,
//! whatever an earlier attempt has left behind.

use super::context::TransferContext;
use super::error::TransferError;
use super::pull::ReplicaPull;
use super::throttle::TransferThrottle;
use common_cluster::{
    DigestKind, Extent, NodeId, PullItem, PullScope, ReplicaWrite, Slot, SlotDigest, SlotSet, SpanPullRequest,
    TransferStep, differing_slots,
};
use common_model::ids::RequestId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::WriteError;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_128;

#[cfg(test)]
mod tests;

/// A step takes about this long at the rate limit, within the following bounds on its size.
const STEP_SECONDS: u64 = 4;
const MIN_STEP_BYTES: u64 = 64 << 10;
const MAX_STEP_BYTES: u64 = 64 << 20;
/// A step needs this multiple of its size in free space, which covers the trace index and RocksDB's log.
const SPACE_PER_STEP_BYTE: u64 = 2;
/// A step takes at most this fraction of the free space, because other transfers may run at the same time.
const FREE_BYTES_PER_STEP_BYTE: u64 = 8;
/// The throttles compare transfers with the OTLP that clients write. A byte of a block counts as this many bytes of
/// OTLP: it holds many more spans, but they need neither parsing nor the WAL.
pub(super) const BLOCK_BYTE_WEIGHT: usize = 4;

/// Copies one step. This node must not be a replica of the extent, and nothing else may write to the step's part of it.
pub(super) struct StepCopier<'c> {
    pub(super) context: &'c TransferContext,
    pub(super) source: NodeId,
    pub(super) extent: Extent,
    /// The state version that the source must have applied.
    pub(super) version: u64,
    /// The numbers of the transfer, the attempt and the step. Never reused.
    pub(super) step_id: [u64; 3],
    /// True if this node has spans of the extent from former ownership.
    pub(super) has_leftovers: bool,
    pub(super) throttle: &'c TransferThrottle,
    /// Ends the step early, which releases the source's view.
    pub(super) interruption: BoxFuture<'c, TransferError>,
}

impl StepCopier<'_> {
    /// Returns ranges that cover all start times, about one per partition of the source, and the size of its spans.
    /// This asks for a step of one span in each partition.
    pub(super) async fn list_partitions(&mut self) -> Result<(Vec<TimeRange>, u64), TransferError> {
        let mut step = self.describe_step(UnixNanos(0), 1).await?;
        let bytes = step.bytes.saturating_add(step.later_bytes);
        let mut partitions = Vec::new();
        let mut start = UnixNanos(0);
        while let Some(next) = step.end.day().end().0.checked_add(1).map(UnixNanos) {
            let end = step.end.day().end();
            step = self.describe_step(next, 1).await?;
            if !step.digests.is_empty() {
                partitions.push(TimeRange::new(start, end));
                start = next;
            }
        }
        partitions.push(TimeRange::new(start, UnixNanos::MAX));
        Ok((partitions, bytes))
    }

    /// Copies the step that begins at `from`, and returns once it is durable and verified.
    pub(super) async fn copy_step(&mut self, from: UnixNanos, step: &TransferStep) -> Result<(), TransferError> {
        let context = self.context;
        let starts = TimeRange::new(from, step.end);
        let mut stored = self.stored_digests(starts).await?;
        let mut differing = differing_slots(&stored, &step.digests);
        if self.has_leftovers {
            let matching = stored
                .keys()
                .copied()
                .filter(|slot| !differing.contains(*slot))
                .collect();
            differing.extend(&self.compare_contents(matching, starts).await?);
        }
        if !differing.is_empty() {
            let differing = self.extent.within(&differing);
            context.replicas.discard_range(differing.clone(), starts).await?;
            context
                .require_space(step.bytes.saturating_mul(SPACE_PER_STEP_BYTE))
                .await?;
            self.fetch(differing, starts).await?;
            stored = self.stored_digests(starts).await?;
        }
        // This also happens if spans expire or are erased during the step. The next attempt gets new digests.
        if stored != step.digests {
            return Err(TransferError::DigestMismatch);
        }
        // Even if nothing was fetched: an interrupted step may have stored all its spans without syncing them.
        Ok(context.replicas.sync().await?)
    }

    pub(super) async fn stored_digests(
        &mut self,
        starts: TimeRange,
    ) -> Result<BTreeMap<Slot, SlotDigest>, TransferError> {
        Ok(self.context.replicas.step_digest(self.extent.clone(), starts).await?)
    }

    /// Has the source choose the step that begins at `from`. It shares the free space and the rate limit with the other
    /// steps of its batch.
    pub(super) async fn request_step(
        &mut self,
        from: UnixNanos,
        batch_steps: usize,
    ) -> Result<TransferStep, TransferError> {
        let context = self.context;
        let by_space = context.replicas.transfer_space().await? / FREE_BYTES_PER_STEP_BYTE;
        let by_rate = context
            .rate_limit()
            .map_or(u64::MAX, |rate| rate.saturating_mul(STEP_SECONDS));
        let max_bytes = by_space.min(by_rate) / batch_steps as u64;
        self.describe_step(from, max_bytes.clamp(MIN_STEP_BYTES, MAX_STEP_BYTES))
            .await
    }

    async fn describe_step(&mut self, from: UnixNanos, max_bytes: u64) -> Result<TransferStep, TransferError> {
        let context = self.context;
        let request = SpanPullRequest {
            extent: self.extent.clone(),
            scope: PullScope::NextStep { from, max_bytes },
            version: self.version,
            accepts_partial: false,
        };
        let remaining = TimeRange::new(from, UnixNanos::MAX);
        self.interruptible(ReplicaPull::describe_step(context, self.source, request, remaining))
            .await?
    }

    /// Returns those of the `slots` in which a span differs from the source's, for example by events that came later.
    async fn compare_contents(&mut self, slots: SlotSet, starts: TimeRange) -> Result<SlotSet, TransferError> {
        if slots.is_empty() {
            return Ok(slots);
        }
        let context = self.context;
        let extent = self.extent.within(&slots);
        let request = SpanPullRequest {
            extent: extent.clone(),
            scope: PullScope::Digests(DigestKind::Contents, starts),
            version: self.version,
            accepts_partial: false,
        };
        let theirs = ReplicaPull::describe_step(context, self.source, request, starts);
        let ours = context
            .replicas
            .comparison_digests(DigestKind::Contents, extent, starts);
        let (theirs, ours) = self.interruptible(futures::future::join(theirs, ours)).await?;
        Ok(differing_slots(&theirs?.digests, &ours?.digests))
    }

    /// Stores all spans that the source sends.
    async fn fetch(&mut self, extent: Extent, starts: TimeRange) -> Result<(), TransferError> {
        let context = self.context;
        let request = SpanPullRequest {
            extent: extent.clone(),
            scope: PullScope::Step(starts),
            version: self.version,
            accepts_partial: false,
        };
        let mut pull = self
            .interruptible(ReplicaPull::open(context, self.source, request))
            .await??;
        let mut write_number = 0;
        loop {
            match self.interruptible(pull.next()).await?? {
                PullItem::Block(block) => {
                    self.admit(block.len(), block.len() * BLOCK_BYTE_WEIGHT).await?;
                    context.replicas.install_block(block, extent.clone(), starts).await?;
                }
                PullItem::Write(write) => {
                    self.admit(write.payload.len(), write.length as usize).await?;
                    write_number += 1;
                    self.store_write(write, write_number).await?;
                }
                PullItem::End => return Ok(()),
                PullItem::Step(_) => return Err(TransferError::OutsideExtent),
            }
        }
    }

    /// Waits until a message of `bytes` may be stored. The throttle counts it as `otlp_bytes`.
    async fn admit(&mut self, bytes: usize, otlp_bytes: usize) -> Result<(), TransferError> {
        let context = self.context;
        let throttle = self.throttle;
        context.metrics.bytes.increment(bytes as u64);
        self.interruptible(context.wait_for_throttle(throttle, otlp_bytes))
            .await?;
        // Clients and other transfers have used space since the step began.
        context.require_space(bytes as u64).await
    }

    /// Stores a write. Waits and retries while the node is overloaded, so that clients take precedence.
    async fn store_write(&mut self, mut write: ReplicaWrite, write_number: u64) -> Result<(), TransferError> {
        // With the request ids of an earlier step, whose spans were dropped, the write would count as a duplicate.
        let mut id = self.step_id.map(u64::to_be_bytes).concat();
        id.extend(write_number.to_be_bytes());
        for part in &mut write.parts {
            part.id = RequestId(xxh3_128(&id));
        }
        let replicas = &self.context.replicas;
        loop {
            match replicas.write_transferred(write.clone(), self.extent.slots).await {
                Err(WriteError::Overloaded { retry_after, .. }) => self.interruptible(sleep(retry_after)).await?,
                outcome => return outcome.map_err(TransferError::Store),
            }
        }
    }

    /// Awaits `wait`, unless the step is interrupted. Never pass a change of the store: it would continue on its thread
    /// after the step has released its locks.
    async fn interruptible<T>(&mut self, wait: impl Future<Output = T>) -> Result<T, TransferError> {
        tokio::select! {
            biased;
            reason = &mut self.interruption => Err(reason),
            outcome = wait => Ok(outcome),
        }
    }
}
