//! Why commands are refused, and the look-up of members, which refuses those that name nobody.

use crate::cluster::{ClusterState, Level, Member, NodeId};
use crate::ids::Epoch;
use serde::{Deserialize, Serialize};

/// Why a command was not accepted.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum Refused {
    #[error("there is a cluster already")]
    AlreadyInitialised,
    #[error("there is no cluster yet")]
    NotInitialised,
    #[error("node {0} is no member")]
    NoMember(NodeId),
    #[error("node {0} is a member already")]
    IsMember(NodeId),
    /// The node has no mark of this generation, or it is not closing where it must
    #[error("node {node} has no fitting mark of generation {generation}")]
    NoSuchMark { node: NodeId, generation: u64 },
    /// The placement was computed from another epoch
    #[error("the placement was made for epoch {0:?}")]
    StalePlacement(Epoch),
    #[error("bad placement: {0}")]
    BadPlacement(String),
    #[error("bad settings: {0}")]
    BadSettings(String),
    /// It lies beyond tomorrow
    #[error("{day} is no day that spans can be of: the storage nodes agree that it is {today}")]
    WrongDay { day: String, today: String },
    /// It still holds slots, or is not draining
    #[error("node {0} cannot be removed: it still holds slots or is not draining")]
    InUse(NodeId),
    #[error("epoch {0:?} is not over")]
    NotOver(Epoch),
    #[error("transfers are paused")]
    Paused,
    /// There is none of this id, or it was begun anew
    #[error("there is no transfer {0}, or it was begun anew")]
    NoTransfer(u64),
    #[error("bad move: {0}")]
    BadMove(String),
    #[error("{0}")]
    BadErasure(String),
    #[error("{0}")]
    BadKeeping(String),
    #[error("{0}")]
    BadBucket(String),
    /// Some member may run a release that does not know the command
    #[error("not all storage nodes know this yet: upgrade all of them, and start or remove those that are away")]
    NotAllKnow(Level),
    /// A node was to be drained, and its spans would have nowhere to go
    #[error("{}", too_few(*remaining, *copies))]
    TooFewRemain { remaining: usize, copies: u8 },
    /// By a leader of a later release
    #[error("refused for a reason that this release does not know: {0}")]
    #[serde(untagged)]
    Newer(serde_json::Value),
}

fn too_few(remaining: usize, copies: u8) -> String {
    let way_out = match remaining {
        0 => "start another one first".to_owned(),
        _ => format!(
            "start more nodes first, or lower the number of copies: vtctl settings replication_factor={remaining}"
        ),
    };
    let remain = match remaining {
        0 => "no storage node would remain".to_owned(),
        1 => "one storage node would remain".to_owned(),
        _ => format!("{remaining} storage nodes would remain"),
    };
    format!("{remain} that takes new spans, and each span has {copies} copies: {way_out}")
}

pub(crate) fn known(state: &ClusterState, node: NodeId) -> Result<&Member, Refused> {
    state.member(node).ok_or(Refused::NoMember(node))
}

pub(crate) fn member_mut(state: &mut ClusterState, node: NodeId) -> Result<&mut Member, Refused> {
    state.members.get_mut(&node).ok_or(Refused::NoMember(node))
}
