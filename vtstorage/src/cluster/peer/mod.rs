//! What storage nodes ask of each other to be a cluster, as a contract: the network implements it for remote nodes, the
//! node itself for its callers, and tests over memory.

use async_trait::async_trait;
use common::cluster::{ClusterId, Command, Incarnation, Level, NewMember, NodeId, Report, Reports};
use std::sync::Arc;
use std::time::Duration;

use super::backup::Backup;
use super::raft::Reply;
use super::witnesses::Remembered;

/// Who a node is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Introduction {
    pub member: NewMember,
    /// `None` until it has come into a cluster
    pub cluster: Option<ClusterId>,
    /// The nodes without a cluster that it has seen, itself included
    pub seen: Vec<NodeId>,
    /// It holds spans from when it was a node of its own
    pub standalone: bool,
    /// Of the newest state of the cluster that it knows; 0 where it has none, and from earlier releases
    pub version: u64,
    /// How far members had come, itself perhaps among them
    pub remembered: Vec<Remembered>,
    /// What messages of the consensus must name; `None` from earlier releases, and before it has a cluster
    pub consensus: Option<ClusterId>,
    /// Most of the voters follow its leader, and have done so for a while
    pub goes_on: bool,
    /// `None` if it was not restored from a backup, and from earlier releases
    pub restored_from: Option<Backup>,
}

impl Introduction {
    /// True if both nodes belong to one cluster. Two backups without a backup id can lead to the same cluster id.
    pub(super) fn shares_cluster_with(&self, other: &Self) -> bool {
        let backups = self.restored_from.as_ref().zip(other.restored_from.as_ref());
        self.cluster == other.cluster && backups.is_none_or(|(own, other)| own.matches(other))
    }
}

/// Which message of the consensus a body is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConsensusCall {
    Append,
    Vote,
    Snapshot,
    /// The leader is about to stop, and asks the node to stand for election; the body is empty
    TakeOver,
    /// A node whose disk was put back to an earlier state asks for all that the other one knows; the body is empty
    Recall,
}

/// A message of the consensus, in the encoding of its library. It is for one node of one cluster only, whoever has the
/// address now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsensusMessage {
    /// The cluster's id, unless the consensus was begun anew
    pub consensus: ClusterId,
    pub target: NodeId,
    pub call: ConsensusCall,
    pub body: Vec<u8>,
}

impl ConsensusMessage {
    /// So many bytes of changes are sent at a time: an answer must come within the deadline of one message. A single change may
    /// be larger.
    pub const MAX_BODY: usize = 512 << 10;
}

/// A node asks the leader for a read lease. It is also the sign that the node lives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseRequest {
    pub node: NodeId,
    pub incarnation: Incarnation,
    /// Of the state that it has applied
    pub version: u64,
    /// Its storage works, and it holds all that it was given
    pub healthy: bool,
    /// The newest level of commands that it understands
    pub level: Level,
    pub calendar: Calendar,
    /// What it says of itself, for all to know
    pub report: Report,
}

/// What a node's clock says, and what its spans say to that. Days count from 1970-01-01, UTC.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Calendar {
    /// By its clock; 0 where it does not say
    pub today: u32,
    /// The newest day that it has spans of; 0 where it has none
    pub newest_day: u32,
    /// It has spans that started on `today`
    pub has_spans_of_today: bool,
}

/// Whether a lease is granted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseOutcome {
    /// For so long from when the request was sent
    Granted(Duration),
    /// The node has a mark, or other data than the cluster knows
    Denied,
    /// The cluster does not know the node: it was removed, perhaps while it was away
    NoMember,
    /// Only the leader grants, while it is sure to be the leader
    NotLeader,
}

/// The answer to a [`LeaseRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaseReply {
    pub outcome: LeaseOutcome,
    /// The nodes that the leader has heard of lately; none if the node that asks is behind the leader's state
    pub live: Reports,
}

/// The answer to a command for the leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Forwarded {
    Done(Reply),
    /// The leader's address, where it is known and another node
    NotLeader(Option<String>),
}

/// The answer to a node that would like to become a member, and is one now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Joined {
    pub cluster: ClusterId,
}

/// Why a node did not answer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PeerError {
    /// It cannot be reached, or gives no answer
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// It does not want to, or cannot now
    #[error("rejected: {0}")]
    Refused(String),
}

/// A storage node, as other storage nodes see it. Who calls sets the deadline.
#[async_trait]
pub trait Peer: Send + Sync + 'static {
    async fn introduce(&self) -> Result<Introduction, PeerError>;

    async fn consensus(&self, message: ConsensusMessage) -> Result<Vec<u8>, PeerError>;

    async fn lease(&self, request: LeaseRequest) -> Result<LeaseReply, PeerError>;

    /// Only a leader carries it out; the node does not pass it on.
    async fn forward(&self, command: Command) -> Result<Forwarded, PeerError>;

    /// The node passes it on to the leader.
    async fn join(&self, member: NewMember) -> Result<Joined, PeerError>;

    /// How many hints it keeps for `target`, those that are being stored included.
    async fn hints_for(&self, target: NodeId) -> Result<u64, PeerError>;

    /// Whether it keeps no hint for `target` and takes none for the mark of `generation`: it has applied the state
    /// `version`, which closes that mark, before it looks.
    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, PeerError>;
}

/// The way to nodes, by their address (`host:port`). Connections are made when they are first needed, and kept.
pub trait Peers: Send + Sync + 'static {
    fn at(&self, addr: &str) -> Arc<dyn Peer>;
}
