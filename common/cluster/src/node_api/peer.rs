//! The calls that storage nodes make to each other, for hints, transfers and quotas.

use crate::{Extent, NodeId, ReplicaWrite, Slot, SlotDigest, StorageNode, UsageByDay};
use async_trait::async_trait;
use common_model::date::Date;
use common_model::ids::TenantId;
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
    /// True if the node only holds data that it is a replica of, and no spans need to be moved to or from it.
    pub is_settled: bool,
}

/// Selects the spans of an extent that a node fetches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PullScope {
    /// All spans, because the node is becoming a replica.
    All,
    /// The spans of one day, because the node is a replica and has lost some of them.
    Day(Date),
    /// At least the spans received within this duration before now, because the node's WAL has lost some of them.
    ReceivedWithin(Duration),
}

/// A request to fetch spans from a replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SpanPullRequest {
    /// The data to fetch. Its epochs must be sealed.
    pub extent: Extent,
    /// Only the response for [`PullScope::All`] ends with digests.
    pub scope: PullScope,
    /// A state version in which the epochs are sealed. The source must apply it before it sends anything.
    pub version: u64,
}

/// An item of a pull response: any number of writes, followed by `End`.
#[derive(Clone, PartialEq, Debug)]
pub enum PullItem {
    /// A batch of spans. Its only part has no request id.
    Write(ReplicaWrite),
    /// The last item: the digests of all non-empty slots in the extent.
    End(BTreeMap<Slot, SlotDigest>),
}

/// The response to a pull. A stream that ends without [`PullItem::End`] is broken.
pub type PullItemStream = BoxStream<'static, Result<PullItem, WriteError>>;

/// The interface of a storage node for other storage nodes.
#[async_trait]
pub trait PeerNode: StorageNode {
    /// Stores the spans of a hint addressed to this node, regardless of their epoch. Idempotent like
    /// [`StorageNode::write`].
    ///
    /// # Errors
    /// As for [`StorageNode::write`], except that the epoch is never rejected.
    async fn deliver_hint(&self, write: ReplicaWrite) -> Result<(), WriteError>;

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
