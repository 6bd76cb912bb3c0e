//! The interface for membership traffic between storage nodes. It is implemented by the gRPC client for remote nodes,
//! by the node itself for incoming requests, and in memory for tests.

use common_cluster::{
    ClusterCommand, ClusterId, FeatureLevel, HeartbeatReport, HeartbeatReports, Incarnation, NewMember, NodeId,
    NodeWeight,
};
use common_macros::boxed_async;
use common_model::date::Date;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::backup::BackupIdentity;
use super::log_positions::LogPositionReport;
use super::raft::CommandReply;
use super::restore::provisional_id;

/// A node's identity and cluster status, as reported to its peers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeIntroduction {
    pub member: NewMember,
    /// `None` until the node has joined a cluster.
    pub cluster: Option<ClusterId>,
    /// The nodes without a cluster that this node has discovered, including itself.
    pub discovered: Vec<NodeId>,
    /// True if the node holds spans from earlier standalone use.
    pub standalone: bool,
    /// Version of the newest cluster state that the node knows. 0 if it has none.
    pub version: u64,
    /// The log positions that the node has recorded for the members, possibly including itself.
    pub log_positions: Vec<LogPositionReport>,
    /// The group id that Raft messages must carry. `None` if the node has no cluster yet.
    pub raft_group: Option<ClusterId>,
    /// True if a quorum follows the node's leader, and has done so for a while.
    pub has_stable_quorum: bool,
    /// `None` if the node was not restored from a backup.
    pub restored_from: Option<BackupIdentity>,
    /// The cluster id with which the node's restore began. `None` if it was not restored, or its stored
    /// identity has no such id.
    pub provisional_cluster: Option<ClusterId>,
    /// Random for each start of the node.
    pub process: u64,
    /// The members' addresses in the node's cluster state.
    pub member_addrs: BTreeMap<NodeId, String>,
    /// True while the node asks for, or has, the permission to stop.
    pub plans_to_stop: bool,
}

impl NodeIntroduction {
    /// True if both nodes belong to one cluster. Two backups without a backup id can lead to the same cluster id.
    pub(super) fn shares_cluster_with(&self, other: &Self) -> bool {
        self.cluster == other.cluster && self.has_matching_backup(other)
    }

    /// Like [`Self::shares_cluster_with`], but also true if one of the nodes can still adopt the other's cluster id.
    pub(super) fn may_share_cluster_with(&self, other: &Self) -> bool {
        let can_adopt = |late: &Self, formed: &Self| {
            late.is_provisional() && late.cluster.is_some_and(|id| formed.is_restore_of(id))
        };
        let ids_match = self.cluster == other.cluster || can_adopt(self, other) || can_adopt(other, self);
        ids_match && self.has_matching_backup(other)
    }

    /// True if the node was restored, and does not know the final id of its cluster yet.
    pub fn is_provisional(&self) -> bool {
        self.cluster.is_some() && self.cluster == self.provisional_cluster
    }

    /// True if the node belongs to any restore of the backup that has this `provisional` id.
    pub(super) fn is_restore_of(&self, provisional: ClusterId) -> bool {
        self.provisional_cluster.or(self.cluster.map(provisional_id)) == Some(provisional)
    }

    fn has_matching_backup(&self, other: &Self) -> bool {
        let backups = self.restored_from.as_ref().zip(other.restored_from.as_ref());
        backups.is_none_or(|(own_backup, other)| own_backup.matches(other))
    }
}

/// The type of a Raft message, which determines the format of its body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RaftMessageKind {
    Append,
    Vote,
    Snapshot,
    /// The leader is about to stop and asks the node to start an election. The body is empty.
    TransferLeadership,
    /// A node whose disk was rolled back requests the target's Raft state. The body is empty.
    FetchState,
}

/// A Raft message in openraft's encoding. It is addressed to one node of one Raft group, regardless of which node
/// currently has the network address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsensusMessage {
    /// Id of the Raft group. Equal to the cluster id unless there was a forced recovery.
    pub raft_group: ClusterId,
    pub target: NodeId,
    pub kind: RaftMessageKind,
    pub body: Vec<u8>,
}

impl ConsensusMessage {
    /// Maximum bytes of log entries per message, so that the response arrives within the RPC timeout. A single entry
    /// may be larger.
    pub const MAX_BODY_BYTES: usize = 512 << 10;
}

/// A request to the leader for a read lease. It also serves as the node's heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseRequest {
    pub node: NodeId,
    pub incarnation: Incarnation,
    /// Version of the cluster state that the node has applied.
    pub version: u64,
    /// True if the node's store is working and holds all data that it has accepted.
    pub healthy: bool,
    /// The highest feature level that the node supports.
    pub level: FeatureLevel,
    /// The weight that the node was started with.
    pub weight: NodeWeight,
    /// The last generation of the cluster's readers for which the node has no rollups left to build.
    pub prepared_readers: u64,
    pub dates: NodeDates,
    /// The node's status, which the leader passes on to all nodes.
    pub report: HeartbeatReport,
}

/// The current date according to a node's clock and according to its spans.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NodeDates {
    /// The current day according to the node's clock.
    pub today: Date,
    /// The newest day that has spans on the node, or 0 if there are none.
    pub newest_day: Date,
    /// True if the node has spans that started on `today`.
    pub has_spans_of_today: bool,
}

/// Whether a lease is granted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseOutcome {
    /// Granted for this duration, counted from when the request was sent.
    Granted(Duration),
    /// The node is stale, or its data is not the data that the cluster knows.
    Denied,
    /// The node is not a member: it was removed, possibly while it was down.
    NotMember,
    /// The responding node is not the leader, has not confirmed its leadership recently, or has no state yet.
    NotLeader,
}

/// The response to a [`LeaseRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaseReply {
    pub outcome: LeaseOutcome,
    /// The nodes that the leader has recently heard from. Empty if the requesting node is behind the leader's state.
    pub live: HeartbeatReports,
}

/// The response to a command that was forwarded to the leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ForwardOutcome {
    Done(CommandReply),
    /// The node is not the leader. Contains the leader's address if it is known and is another node.
    NotLeader(Option<String>),
}

/// The response to a successful join request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JoinAccepted {
    pub cluster: ClusterId,
}

/// The failure of a request to a peer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PeerError {
    /// The peer is unreachable or did not respond.
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// The peer rejected the request, or cannot serve it now.
    #[error("rejected: {0}")]
    Rejected(String),
}

/// A storage node as seen by other storage nodes. Callers are responsible for timeouts.
#[boxed_async]
pub trait Peer: Send + Sync + 'static {
    async fn introduce(&self) -> Result<NodeIntroduction, PeerError>;

    async fn consensus(&self, message: ConsensusMessage) -> Result<Vec<u8>, PeerError>;

    async fn lease(&self, request: LeaseRequest) -> Result<LeaseReply, PeerError>;

    /// Proposes a command if this peer is the leader. The peer does not forward it any further.
    async fn forward(&self, command: ClusterCommand) -> Result<ForwardOutcome, PeerError>;

    /// Adds `member` to the cluster. The peer forwards the request to the leader.
    async fn join(&self, member: NewMember) -> Result<JoinAccepted, PeerError>;

    /// Returns the number of hints that the peer holds for `target`, including those being stored.
    async fn hints_for(&self, target: NodeId) -> Result<u64, PeerError>;

    /// True if the peer holds no hints for `target` and accepts none for the stale marker of `generation`. The peer
    /// first applies the state `version`, which closes that marker.
    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, PeerError>;
}

/// Provides connections to nodes by address (`host:port`). Each is created on first use and then cached.
pub trait PeerConnector: Send + Sync + 'static {
    fn peer_at(&self, addr: &str) -> Arc<dyn Peer>;
}
