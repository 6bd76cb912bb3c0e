//! The API that insert and select nodes use to call storage nodes. It is implemented by a remote client over the
//! network, by the node's own server in process, and by in-memory fakes in tests.

pub(super) mod digest;
pub(super) mod downsampling;
pub(super) mod erasure;
pub(super) mod peer;
pub(super) mod stats;

use crate::{
    ClusterState, DownsamplingAdmin, ErasureAdmin, NodeId, NodeOperation, RemoteWriteLease, SessionRevocations, Slot,
    SlotSet,
};
use bytes::Bytes;
use common_macros::boxed_async;
use common_model::ids::{Epoch, RequestId, TenantId};
use common_plan::contract::{QueryContext, QueryError, WriteError};
use common_plan::query::{QueryPlan, QueryResult};
use futures::stream::BoxStream;
use std::sync::Arc;

/// A message from one insert node to the others, which it cannot address directly. Storage nodes relay it without
/// interpreting it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InsertNodeNotice {
    /// Identifies the sending process.
    pub sender: u64,
    /// Identifies the feature that the payload belongs to.
    pub topic: u32,
    pub payload: Bytes,
}

/// The portion of one client request within a [`ReplicaWrite`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestPart {
    /// The id of the client request. Each slot of a request is stored only once.
    pub id: RequestId,
    /// The slots of the spans in this part.
    pub slots: SlotSet,
    /// Length of this part in the message. Parts are laid out in order.
    pub bytes: u32,
}

/// Spans of one tenant for one node, split out of one or more client requests and combined into one message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaWrite {
    pub tenant: TenantId,
    /// The placement epoch that the spans were routed under.
    pub epoch: Epoch,
    pub parts: Vec<RequestPart>,
    /// Uncompressed size of the message in bytes: the sum over all parts.
    pub length: u32,
    /// One OTLP `TracesData` message per part, concatenated (which is again a valid `TracesData`). Compressed as one or
    /// more consecutive zstd frames, or raw if `compressed` is false.
    pub payload: Bytes,
    pub compressed: bool,
}

impl ReplicaWrite {
    /// Returns the slots of the spans. A slot may be returned more than once.
    pub fn slots(&self) -> impl Iterator<Item = Slot> + '_ {
        self.parts.iter().flat_map(|part| part.slots.iter())
    }
}

/// How a new write stream compresses.
#[derive(Clone, Copy, Debug)]
pub struct WriteStreamOptions {
    /// The memory that the stream may take, in bytes.
    pub memory: usize,
    /// True if no write is compressed against those of another tenant. Otherwise, the size of the traffic can confirm
    /// one tenant's guess of another's values.
    pub separates_tenants: bool,
}

/// A range of epochs for a set of slots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExtentRange {
    /// First and last epoch, inclusive.
    pub epochs: (Epoch, Epoch),
    pub slots: SlotSet,
}

/// A set of (slot, epoch) pairs: the data that a node is queried for, sends to another node, or drops. The ranges do
/// not overlap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Extent {
    /// The number of slots in the cluster.
    pub slots: u16,
    pub ranges: Vec<ExtentRange>,
}

/// A query sent to one storage node.
#[derive(Clone, Debug)]
pub struct NodeQuery {
    pub plan: QueryPlan,
    /// Version of the cluster state that the extent was computed from. A node that is behind waits for that version or
    /// rejects the query.
    pub version: u64,
    /// The node must hold it. A [`common_plan::query::QueryShape::Catalog`] also returns the names in other slots.
    pub extent: Extent,
    /// True if no node is known to have all the data, so a possibly incomplete result is acceptable. The node waits
    /// neither for a read lease nor for a newer state, because neither is available without a quorum of storage nodes.
    pub last_resort: bool,
}

/// An item of a node's response stream: any number of partial results, followed by `End`.
#[derive(Clone, PartialEq, Debug)]
pub enum NodeResponsePart {
    Part(QueryResult),
    /// An encoded partial result, to be read with [`common_plan::wire::decode_result`].
    Encoded(Vec<u8>),
    /// The last item: the whole extent was scanned. `in_sync` is true if, when the query started, the node was not
    /// stale, held a read lease, and had no corrupt data in the extent. Otherwise the result may be incomplete.
    End {
        in_sync: bool,
    },
}

/// A node's response to a query. A stream that ends without [`NodeResponsePart::End`] is broken, and none of its items
/// may be used. Over the network, a response with groups starts with an empty part, which only says that data is ready.
pub type NodeResponseStream = BoxStream<'static, Result<NodeResponsePart, QueryError>>;

/// The client interface of a storage node.
#[boxed_async]
pub trait StorageNode: Send + Sync + 'static {
    /// Stores spans durably. Idempotent per (request, slot).
    ///
    /// # Errors
    /// [`WriteError::StaleEpoch`] if the epoch no longer accepts writes. [`WriteError::Overloaded`] and
    /// [`WriteError::ReadOnly`] signal backpressure. After any other error it is unknown whether the spans were stored.
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError>;

    /// Like [`Self::write`], through a stream that compresses the write together with earlier ones.
    ///
    /// Returns `None` if there is no stream for this write, or if it ended before the outcome. The spans may have been
    /// stored, and the caller continues with [`Self::write`].
    async fn write_streamed(&self, _write: &ReplicaWrite, _: WriteStreamOptions) -> Option<Result<(), WriteError>> {
        None
    }

    /// Durably stores a write that `target` missed, until that node accepts it. Rejected unless `target` still has the
    /// stale marker of `generation` and the marker is not closing.
    async fn hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError>;

    /// Like [`Self::hint`], for a write that is acknowledged only if both holders of the target's
    /// [`crate::WriteBypass`] store it. Also rejected if that bypass has ended, or if the target is far behind.
    async fn mirrored_hint(&self, _target: NodeId, _generation: u64, _write: ReplicaWrite) -> Result<(), WriteError> {
        Err(WriteError::Unavailable(
            "this node does not store mirrored hints".to_owned(),
        ))
    }

    /// Records through Raft that `target` is a latency outlier. The report expires unless it is renewed.
    async fn report_slow(&self, _target: NodeId, _operation: NodeOperation) -> Result<(), WriteError> {
        Err(WriteError::Unavailable(
            "this node does not track slow nodes".to_owned(),
        ))
    }

    /// Forwards a write to `target` for a writer that cannot reach it directly, and returns that node's response.
    ///
    /// # Errors
    /// As for [`Self::write`]. Also [`WriteError::Unavailable`] if this node cannot reach the target.
    async fn relay(&self, _target: NodeId, _write: ReplicaWrite) -> Result<(), WriteError> {
        Err(WriteError::Unavailable("this node does not relay writes".to_owned()))
    }

    /// Marks `target` as stale through Raft and returns the generation of its marker. Any node forwards the call to the
    /// leader.
    async fn mark_stale(&self, target: NodeId) -> Result<u64, WriteError>;

    /// Acquires or renews the remote write lease through Raft, provided that `beat` is current, and returns the
    /// resulting lease. Any node forwards the call to the leader.
    async fn acquire_remote_write_lease(&self, _: RemoteWriteLease) -> Result<RemoteWriteLease, WriteError> {
        Err(WriteError::Unavailable("this node does not support leases".to_owned()))
    }

    /// Durably replaces this node's copy of the remote write checkpoint, from which the next lease holder continues.
    async fn store_checkpoint(&self, _: Bytes) -> Result<(), WriteError> {
        Ok(())
    }

    /// Returns this node's copy of the remote write checkpoint. It is empty if the node has none, or keeps none.
    async fn load_checkpoint(&self) -> Result<Bytes, WriteError> {
        Ok(Bytes::new())
    }

    /// Records through Raft that browser sessions have ended. Any node forwards the call to the leader.
    async fn revoke_sessions(&self, _: SessionRevocations) -> Result<(), WriteError> {
        Err(WriteError::Unavailable("this node does not record sessions".to_owned()))
    }

    /// Returns the name that `tenant` is bound to, including all changes that were committed before the call. A
    /// `proposed` name is first bound through Raft, unless the tenant already has one.
    async fn tenant_name(&self, _tenant: TenantId, _proposed: Option<String>) -> Result<Option<String>, WriteError> {
        Err(WriteError::Unavailable(
            "this node does not record tenant names".to_owned(),
        ))
    }

    /// Stores a notice until its sender replaces it, or for an hour, and returns the notices of the other senders
    /// on the same topic.
    async fn exchange_notices(&self, _: InsertNodeNotice) -> Result<Vec<InsertNodeNotice>, WriteError> {
        Err(WriteError::Unavailable(
            "this node does not relay messages between nodes".to_owned(),
        ))
    }

    /// Returns the node's erasure API; `None` if its store does not support erasure.
    fn erasure_admin(&self) -> Option<Arc<dyn ErasureAdmin>> {
        None
    }

    /// Returns the node's downsampling API; `None` if its store does not support downsampling.
    fn downsampling_admin(&self) -> Option<Arc<dyn DownsamplingAdmin>> {
        None
    }

    /// Starts a query. Dropping the response stream cancels it.
    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError>;

    /// True if the node's process has definitely exited, although it may be restarted. False if that cannot be
    /// determined.
    async fn has_exited(&self) -> bool {
        false
    }
}

/// The cluster as seen by an insert or select node: the latest known state, and clients for its members.
pub trait ClusterView: Send + Sync + 'static {
    /// Returns `None` until the first state has been received.
    fn state(&self) -> Option<Arc<ClusterState>>;

    /// Returns a client for a member. The connection is established on first use.
    fn node(&self, id: NodeId) -> Option<Arc<dyn StorageNode>>;

    /// Schedules a fetch of a state newer than `version`. Called when a node has rejected a request because that
    /// version is outdated.
    fn refresh(&self, version: u64);

    /// True if some of the configured storage nodes belong to another cluster, which this view does not include.
    fn omits_other_clusters(&self) -> bool {
        false
    }
}
