//! Why commands are refused, and the look-up of members, which refuses those that name nobody.

use crate::cluster::{ClusterState, Level, Member, NodeId};
use crate::ids::Epoch;
use serde::{Deserialize, Serialize};

/// Why a command was not accepted.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum Refused {
    #[error("the cluster is already initialized")]
    AlreadyInitialised,
    #[error("the cluster is not initialized yet")]
    NotInitialised,
    #[error("node {0} is not a cluster member")]
    NoMember(NodeId),
    #[error("node {0} is already a cluster member")]
    IsMember(NodeId),
    /// The node has no mark of this generation, or it is not closing where it must
    #[error("node {node} has no matching stale mark of generation {generation}")]
    NoSuchMark { node: NodeId, generation: u64 },
    /// The placement was computed from another epoch
    #[error("the placement is outdated: it was computed for epoch {0:?}")]
    StalePlacement(Epoch),
    #[error("invalid placement: {0}")]
    BadPlacement(String),
    #[error("invalid settings: {0}")]
    BadSettings(String),
    /// It lies beyond tomorrow
    #[error("{day} is too far in the future: the storage nodes agree that today is {today}")]
    WrongDay { day: String, today: String },
    /// It still holds slots, or is not draining
    #[error("node {0} cannot be removed: it still holds slots or is not draining")]
    InUse(NodeId),
    #[error("epoch {0:?} has not ended")]
    NotOver(Epoch),
    #[error("rebalancing is paused")]
    Paused,
    /// There is none of this id, or it was begun anew
    #[error("transfer {0} does not exist, or was restarted")]
    NoTransfer(u64),
    #[error("invalid transfer: {0}")]
    BadMove(String),
    #[error("{0}")]
    BadErasure(String),
    #[error("{0}")]
    BadKeeping(String),
    #[error("{0}")]
    BadBucket(String),
    /// Some member may run a release that does not know the command
    #[error("not all storage nodes support this yet: upgrade all of them, and start or remove those that are down")]
    NotAllKnow(Level),
    /// A node was to be drained, and its spans would have nowhere to go
    #[error("{}", too_few(*remaining, *copies))]
    TooFewRemain { remaining: usize, copies: u8 },
    /// By a leader of a later release
    #[error("rejected for a reason that this release does not know: {0}")]
    #[serde(untagged)]
    Newer(serde_json::Value),
}

fn too_few(remaining: usize, copies: u8) -> String {
    let way_out = match remaining {
        0 => "start another storage node first".to_owned(),
        _ => format!(
            "start more nodes first, or lower the replication factor: vtctl settings replication_factor={remaining}"
        ),
    };
    let remain = match remaining {
        0 => "no storage node would remain".to_owned(),
        1 => "one storage node would remain".to_owned(),
        _ => format!("{remaining} storage nodes would remain"),
    };
    format!("{remain} to accept new spans, and the replication factor is {copies}: {way_out}")
}

pub(crate) fn known(state: &ClusterState, node: NodeId) -> Result<&Member, Refused> {
    state.member(node).ok_or(Refused::NoMember(node))
}

pub(crate) fn member_mut(state: &mut ClusterState, node: NodeId) -> Result<&mut Member, Refused> {
    state.members.get_mut(&node).ok_or(Refused::NoMember(node))
}
