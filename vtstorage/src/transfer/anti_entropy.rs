//! Anti-entropy sync: fetches from another replica the spans of a partition that this node lacks. Used for block
//! repair, and wherever replicas must be identical.

use super::attempt::{SOURCE_IDLE_TIMEOUT, TransferError, check_within_extent};
use super::block_repair::extent_portion;
use super::context::TransferContext;
use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use crate::leaf::Leaf;
use common::cluster::{Extent, NodeId, PullItem, PullScope, SlotSet, SpanPullRequest, plan_peer_sync};
use common::contract::WriteError;
use common::time::UnixNanos;
use futures::StreamExt as _;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tokio::time::timeout;

/// Fetches the spans of a partition that other replicas have and this node lacks.
pub struct AntiEntropySync {
    context: Arc<TransferContext>,
    engine: Arc<Engine>,
}

impl AntiEntropySync {
    pub(super) fn new(context: Arc<TransferContext>, engine: Arc<Engine>) -> Self {
        Self { context, engine }
    }

    /// Stores the spans in `slots` of complete partitions that any other replica has and this node lacks, and returns
    /// their number. Replicas can differ without any fault if a write reached only one of them, was not acknowledged,
    /// and was never retried.
    ///
    /// # Errors
    /// Fails if a replica cannot send all its spans, or they cannot be stored.
    pub async fn sync_from_replicas(&self, days: RangeInclusive<u32>, slots: &SlotSet) -> Result<u64, WriteError> {
        let fetched = self.fetch_from_all(days, slots).await;
        fetched.map_err(|error| WriteError::Unavailable(format!("cannot fetch spans from other replicas: {error}")))
    }

    async fn fetch_from_all(&self, days: RangeInclusive<u32>, slots: &SlotSet) -> Result<u64, TransferError> {
        let state = self.context.cluster.newest_state().await?;
        let mut spans = 0;
        if state.transfers.paused {
            return Err(TransferError::Other("transfers are paused"));
        }
        for (other, mut shared) in plan_peer_sync(&state, self.context.cluster.id(), state.sealed) {
            for range in &mut shared.ranges {
                range.slots = range.slots.intersection(slots);
            }
            for day in days.clone() {
                spans += self.fetch_day(other, day, &shared, state.version).await?;
            }
        }
        Ok(spans)
    }

    /// Fetches a replica's spans of one partition within an extent, a few slots at a time. Returns the number of spans
    /// that were missing.
    pub(super) async fn fetch_day(
        &self,
        from: NodeId,
        day: u32,
        extent: &Extent,
        version: u64,
    ) -> Result<u64, TransferError> {
        let portions = Leaf(&self.engine).repair_pass_count(day, extent.slots);
        let mut spans = 0;
        for portion in 0..portions {
            let extent = extent_portion(extent, portion, portions);
            if !extent.is_empty() {
                spans += self.fetch(from, day, extent, version).await?;
            }
        }
        self.context.metrics.repaired_spans.increment(spans);
        Ok(spans)
    }

    async fn fetch(&self, from: NodeId, day: u32, extent: Extent, version: u64) -> Result<u64, TransferError> {
        let _guard = self.context.extents_lock.read().await;
        let source = (self.context.find_peer)(from).ok_or(TransferError::Other("the source node is unknown"))?;
        let mut known = Leaf(&self.engine).known_spans(day, extent.clone()).await?;
        let pull = SpanPullRequest {
            extent: extent.clone(),
            scope: PullScope::Day(day),
            version,
        };
        let repair_id = UnixNanos::now().0;
        let mut spans = 0;
        let mut pulls = source.pull(pull).await.map_err(TransferError::Source)?;
        loop {
            let timed_out = |_| TransferError::Other("the source node is not responding");
            let pulled = timeout(SOURCE_IDLE_TIMEOUT, pulls.next()).await.map_err(timed_out)?;
            self.context.wait_while_paused().await;
            match pulled
                .ok_or(TransferError::Other("the source node ended the stream early"))?
                .map_err(TransferError::Source)?
            {
                PullItem::End(_) => break,
                PullItem::Write(write) => {
                    check_within_extent(&write, &extent)?;
                    self.context.rate_limiter.wait(write.payload.len()).await;
                    let stored = Leaf(&self.engine)
                        .store_missing(write, extent.slots, repair_id, &mut known)
                        .await;
                    spans += stored.map_err(TransferError::Store)?;
                }
            }
        }
        if Leaf(&self.engine).known_spans(day, extent).await?.contains_all(&known) {
            Ok(spans)
        } else {
            Err(TransferError::Storage(StorageError::corrupt(
                "repair",
                "some of the stored spans are missing",
            )))
        }
    }
}
