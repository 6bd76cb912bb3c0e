//! What insert and select nodes ask of storage nodes. A remote client implements it over the network, the node's own
//! server in its process, and tests over memory.

pub(super) mod digest;
pub(super) mod eraser;
pub(super) mod figures;
pub(super) mod keeper;
pub(super) mod peer;

use crate::cluster::{ClusterState, Duty, Eraser, Keeper, NodeId, Slot, SlotSet};
use crate::contract::{QueryContext, QueryError, WriteError};
use crate::ids::{Epoch, RequestId, TenantId};
use crate::query::{Answer, Plan};
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use std::sync::Arc;

/// What one insert node has for the others, which it does not know. Storage nodes do not look into it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notice {
    /// Names a process
    pub sender: u64,
    pub text: Bytes,
}

/// The part of one client request in a [`ReplicaWrite`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestPart {
    /// Of the client's request. A slot of a request is stored once.
    pub id: RequestId,
    /// Slots of the spans in this part
    pub slots: SlotSet,
    /// Its share of the message's bytes, in the order of the parts
    pub bytes: u32,
}

/// Spans of one tenant for one node, cut from one or more client requests and put into one message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaWrite {
    pub tenant: TenantId,
    /// The placement epoch that the spans were placed under
    pub epoch: Epoch,
    pub parts: Vec<RequestPart>,
    /// Bytes of the message, not compressed: the sum over the parts
    pub length: u32,
    /// OTLP `TracesData` messages, one for each part, one after the other (which is one `TracesData` again), compressed
    /// as one zstd frame, or several that follow each other; raw where `compressed` is false
    pub payload: Bytes,
    pub compressed: bool,
}

impl ReplicaWrite {
    /// Those of its spans; one may come several times.
    pub fn slots(&self) -> impl Iterator<Item = Slot> + '_ {
        self.parts.iter().flat_map(|part| part.slots.iter())
    }
}

/// Some epochs of some slots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExtentRange {
    /// First and last epoch, both included
    pub epochs: (Epoch, Epoch),
    pub slots: SlotSet,
}

/// Some slots under some epochs: what a node is asked about, gives to another one, or drops. The ranges do not overlap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Extent {
    /// The cluster's number of slots
    pub slots: u16,
    pub ranges: Vec<ExtentRange>,
}

/// A query to one node.
#[derive(Clone, Debug)]
pub struct NodeQuery {
    pub plan: Plan,
    /// Version of the cluster state that the extent was made from. A node that is behind waits for it, or refuses.
    pub version: u64,
    /// For [`crate::query::Shape::Catalogue`] of no meaning: a node's catalogue is not cut by slots
    pub extent: Extent,
    /// No node is sure to have everything: the answer counts although it may be short. The node waits neither for a read
    /// lease nor for a newer state, since without a majority of the storage nodes there are none
    pub last_resort: bool,
}

/// What a node sends back, in order: any number of parts, then the end.
#[derive(Clone, PartialEq, Debug)]
pub enum NodePart {
    Part(Answer),
    /// A part as [`crate::wire::decode_answer`] reads it
    Encoded(Vec<u8>),
    /// The last: everything in the extent was looked at. `in_sync`: when the node began, it had no mark, held a read lease,
    /// and nothing in the extent was damaged; otherwise what it sent may be short.
    End {
        in_sync: bool,
    },
}

/// A node's answer. A stream that ends without [`NodePart::End`] is broken: nothing of it may be used.
pub type NodeAnswers = BoxStream<'static, Result<NodePart, QueryError>>;

/// A storage node, seen from outside.
#[async_trait]
pub trait StorageNode: Send + Sync + 'static {
    /// Stores spans durably. Idempotent by (request, slot).
    ///
    /// # Errors
    /// [`WriteError::StaleEpoch`] where the epoch is closed; [`WriteError::Overloaded`] and [`WriteError::ReadOnly`] are
    /// back-pressure; anything else means that it is not known whether the spans are stored.
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError>;

    /// Keeps spans durably for `target`, which missed them, until that node takes them. Refused unless the node still
    /// has the mark of `generation` and that is not closing.
    async fn hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError>;

    /// Passes a write on to `target`, for a writer that does not reach it itself: what that node answers is the answer.
    ///
    /// # Errors
    /// As [`Self::write`]; [`WriteError::Unavailable`] also where this node does not reach the other one, or runs a release that
    /// passes nothing on.
    async fn relay(&self, _target: NodeId, _write: ReplicaWrite) -> Result<(), WriteError> {
        Err(WriteError::Unavailable("this node does not relay writes".to_owned()))
    }

    /// Marks `target` as out of sync, by consensus; any node passes the call on to the leader. Returns the generation of
    /// its mark.
    async fn mark(&self, target: NodeId) -> Result<u64, WriteError>;

    /// Takes a duty or keeps it, by consensus, if the beat is the last one; any node passes the call on to the leader. Returns the duty
    /// as it is then.
    async fn take_duty(&self, _: Duty) -> Result<Duty, WriteError> {
        Err(WriteError::Unavailable("this node does not support leases".to_owned()))
    }

    /// Keeps a notice until its sender comes with the next one, or for an hour, and answers with those of others.
    async fn exchange(&self, _: Notice) -> Result<Vec<Notice>, WriteError> {
        Err(WriteError::Unavailable(
            "this node does not relay messages between nodes".to_owned(),
        ))
    }

    /// The same node, to be asked about erasures; `None` where its store cannot erase.
    fn eraser(&self) -> Option<Arc<dyn Eraser>> {
        None
    }

    /// The same node, to be asked about keep rules; `None` where its store cannot thin days.
    fn keeper(&self) -> Option<Arc<dyn Keeper>> {
        None
    }

    /// Starts a query. Dropping the answer cancels it.
    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeAnswers, QueryError>;

    /// Whether the node's process has surely ended, though it may start again; false where that cannot be told.
    async fn has_ended(&self) -> bool {
        false
    }
}

/// The cluster as an insert or select node sees it: the last state it got, and its nodes.
pub trait ClusterView: Send + Sync + 'static {
    /// `None` until a first state has come.
    fn state(&self) -> Option<Arc<ClusterState>>;

    /// A member. The connection is made when it is first needed.
    fn node(&self, id: NodeId) -> Option<Arc<dyn StorageNode>>;

    /// Asks for a newer state than `version` soon: called when a node refused because of it.
    fn refresh(&self, version: u64);
}
