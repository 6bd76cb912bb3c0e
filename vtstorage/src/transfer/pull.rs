//! Pulls spans from another replica, for transfers and all kinds of repair. The caller decides which spans to store.

use super::context::TransferContext;
use super::error::TransferError;
use common_cluster::{
    Extent, NodeId, PullItem, PullItemStream, PullScope, ReplicaWrite, SpanPullRequest, TransferStep,
};
use common_model::time::TimeRange;
use common_plan::contract::WriteError;
use futures::StreamExt as _;
use std::time::Duration;
use tokio::time::timeout;

/// A source node that sends nothing for this long has failed.
const SOURCE_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The same for the steps of transfers. If spans arrived in random order, the source reads a whole partition at low
/// priority before it responds. The leader cancels a transfer much sooner if its source is down.
const STEP_IDLE_TIMEOUT: Duration = Duration::from_secs(900);

/// A stream of checked, rate-limited spans from another replica.
pub(super) struct ReplicaPull<'c> {
    context: &'c TransferContext,
    extent: Extent,
    items: PullItemStream,
    idle_timeout: Duration,
}

impl<'c> ReplicaPull<'c> {
    pub(super) async fn open(
        context: &'c TransferContext,
        from: NodeId,
        request: SpanPullRequest,
    ) -> Result<Self, TransferError> {
        let source = (context.find_peer)(from).ok_or(TransferError::UnknownSource)?;
        let extent = request.extent.clone();
        let idle_timeout = match request.scope {
            PullScope::NextStep { .. } | PullScope::Step(_) | PullScope::Digests(..) => STEP_IDLE_TIMEOUT,
            PullScope::Day(_) | PullScope::ReceivedWithin(_) => SOURCE_IDLE_TIMEOUT,
        };
        let items = source.pull(request).await.map_err(TransferError::Source)?;
        Ok(Self {
            context,
            extent,
            items,
            idle_timeout,
        })
    }

    /// Returns the next item, or [`PullItem::End`] once all have arrived. Waits while an operator has paused
    /// transfers, and for the rate limit.
    pub(super) async fn next(&mut self) -> Result<PullItem, TransferError> {
        let item = self.receive().await?;
        self.context.wait_while_paused().await;
        let item = item.map_err(TransferError::Source)?;
        if let PullItem::Write(write) = &item {
            // Spans of other slots would escape the caller's checks for duplicates and completeness, and the next
            // attempt at a transfer would not drop them.
            let requested = self.extent.slots_at(write.epoch);
            if write
                .parts
                .iter()
                .any(|part| !part.slots.without(&requested).is_empty())
            {
                return Err(TransferError::OutsideExtent);
            }
            self.context.wait_for_rate(write.payload.len()).await;
        }
        // The store checks the slots of a block when it decodes it.
        if let PullItem::Block(block) = &item {
            self.context.wait_for_rate(block.len()).await;
        }
        Ok(item)
    }

    /// Like [`Self::next`], for a scope that has only writes. Returns `None` once all have arrived.
    pub(super) async fn next_write(&mut self) -> Result<Option<ReplicaWrite>, TransferError> {
        match self.next().await? {
            PullItem::Write(write) => Ok(Some(write)),
            PullItem::End => Ok(None),
            PullItem::Block(_) | PullItem::Step(_) => Err(TransferError::OutsideExtent),
        }
    }

    /// Returns the response to a request for digests, which must end within `starts`.
    pub(super) async fn describe_step(
        context: &'c TransferContext,
        from: NodeId,
        request: SpanPullRequest,
        starts: TimeRange,
    ) -> Result<TransferStep, TransferError> {
        match Self::open(context, from, request).await?.next().await? {
            PullItem::Step(step) if starts.contains(step.end) => Ok(step),
            _ => Err(TransferError::OutsideExtent),
        }
    }

    /// Fails unless the source can read all requested data. One that cannot reports that in its first message, so the
    /// rest is not fetched.
    pub(super) async fn probe(
        context: &'c TransferContext,
        from: NodeId,
        request: SpanPullRequest,
    ) -> Result<(), TransferError> {
        let mut pull = Self::open(context, from, request).await?;
        pull.receive().await?.map(drop).map_err(TransferError::Source)
    }

    /// Waits for the source's next message, which may be an error that it reports.
    async fn receive(&mut self) -> Result<Result<PullItem, WriteError>, TransferError> {
        let received = timeout(self.idle_timeout, self.items.next()).await;
        let item = received.map_err(|_| TransferError::SourceTimeout)?;
        item.ok_or(TransferError::TruncatedStream)
    }
}
