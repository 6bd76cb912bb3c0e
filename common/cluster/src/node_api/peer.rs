//! The calls that storage nodes make to each other, for hints, transfers and quotas.

use crate::{Extent, NodeId, ReplicaWrite, Slot, SlotDigest, StorageNode, UsageByDay};
use bytes::Bytes;
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::WriteError;
use futures::stream::BoxStream;
use std::collections::BTreeMap;
use std::time::Duration;

/// The amount of hints that one node stores for another.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HintCount {
    /// Number of writes.
    pub hints: u64,
    /// Total size of their payloads.
    pub bytes: u64,
}

/// The storage usage of some tenants on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeTenantUsage {
    pub tenants: BTreeMap<TenantId, UsageByDay>,
    /// True if the usage has only data that the node is a replica of, and no spans need to be moved to or from it.
    pub is_settled: bool,
}

/// Selects the spans of an extent that a node fetches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PullScope {
    /// The spans of one day, because the node is a replica and has lost some of them.
    Day(Date),
    /// At least the spans received within this duration before now, because the node's WAL has lost some of them.
    ReceivedWithin(Duration),
    /// No spans, but the description of the step of a transfer that begins at the start time `from`.
    NextStep { from: UnixNanos, max_bytes: u64 },
    /// The spans that start within the range of such a step. The source may send them as blocks.
    Step(TimeRange),
    /// No spans, but a [`TransferStep`] with digests.
    Digests(DigestKind, TimeRange),
}

/// The digests that a replica computes for the beginning of a range of start times. Each row counts, whatever its epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DigestKind {
    /// Identities and durations, up to the end of the first partition with spans. The range must consist of whole
    /// days. These digests are stored, so that unchanged blocks are read once.
    Partition,
    /// Identities and durations, of as many spans as a node can compare in memory.
    Step,
    /// The complete contents of all spans in the range.
    Contents,
}

/// A part of a transfer that is copied and verified on its own: the spans within a range of start times.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TransferStep {
    /// The end of the range, inclusive. [`UnixNanos::MAX`] in the last step.
    pub end: UnixNanos,
    /// The digests of the non-empty slots.
    pub digests: BTreeMap<Slot, SlotDigest>,
    /// The estimated stored size of this step, and of all later steps.
    pub bytes: u64,
    pub later_bytes: u64,
}

/// A request to fetch spans from a replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SpanPullRequest {
    /// The data to fetch. Its epochs must be sealed.
    pub extent: Extent,
    pub scope: PullScope,
    /// A state version in which the epochs are sealed. The source must apply it before it sends anything.
    pub version: u64,
    /// True if the caller knows that the source is not a replica of the whole extent, and wants whatever it still has.
    pub accepts_partial: bool,
}

/// An item of a pull response: any number of writes and blocks, followed by `End`.
#[derive(Clone, PartialEq, Debug)]
pub enum PullItem {
    /// A batch of spans. Its only part has no request id.
    Write(ReplicaWrite),
    /// A block in the storage format.
    Block(Bytes),
    /// The only item of the response to [`PullScope::NextStep`] and [`PullScope::Digests`].
    Step(TransferStep),
    /// The last item of a response with spans.
    End,
}

/// The response to a pull. A stream of spans that ends without [`PullItem::End`] is broken.
pub type PullItemStream = BoxStream<'static, Result<PullItem, WriteError>>;

/// The interface of a storage node for other storage nodes.
#[boxed_async]
pub trait PeerNode: StorageNode {
    /// Stores the spans of a hint addressed to this node, regardless of their epoch. Idempotent like
    /// [`StorageNode::write`].
    ///
    /// # Errors
    /// As for [`StorageNode::write`], except that the epoch is never rejected.
    async fn deliver_hint(&self, write: ReplicaWrite) -> Result<(), WriteError>;

    /// Stores a hint for `target`, whose spans count as lost, under the epoch of a new write. The limits on detached
    /// events do not apply, because they are already acknowledged.
    ///
    /// # Errors
    /// As for [`StorageNode::write`]. The epoch must be open, so that no transfer can miss the spans.
    async fn redirect_hint(&self, _target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        self.write(write).await
    }

    /// Returns the amount of hints that the node stores for `target`.
    async fn hints_for(&self, target: NodeId) -> Result<HintCount, WriteError>;

    /// True if the node has no hints for `target` and accepts none for the stale marker of `generation`. Before
    /// checking, the node applies state `version`, which closes that marker.
    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, WriteError>;

    /// Streams all of the node's spans in an extent, once no writes under its epochs are in flight.
    ///
    /// # Errors
    /// If the node is not a replica of the whole extent, is stale, or cannot read the data.
    async fn pull(&self, pull: SpanPullRequest) -> Result<PullItemStream, WriteError>;

    /// Returns the storage usage of these tenants on the node, including their trash.
    ///
    /// # Errors
    /// If the usage cannot be determined.
    async fn tenant_usage(&self, _tenants: Vec<TenantId>) -> Result<NodeTenantUsage, WriteError> {
        Err(WriteError::Unavailable(
            "the node does not track storage usage by tenant".into(),
        ))
    }
}
