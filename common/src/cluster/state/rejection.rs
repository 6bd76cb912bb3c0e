//! Reasons for rejecting a command, and member lookups that reject unknown nodes.

use crate::cluster::{ClusterMember, ClusterState, FeatureLevel, NodeId};
use crate::ids::Epoch;
use serde::{Deserialize, Serialize};

/// The reason why a command was rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum CommandRejection {
    #[error("the cluster is already initialized")]
    AlreadyInitialised,
    #[error("the cluster is not initialized yet")]
    NotInitialised,
    #[error("node {0} is not a cluster member")]
    NoMember(NodeId),
    #[error("node {0} is already a cluster member")]
    IsMember(NodeId),
    /// The node has no stale marker of this generation, or the marker is not closing when it must be.
    #[error("node {node} has no matching stale mark of generation {generation}")]
    #[serde(rename = "NoSuchMark")]
    NoSuchStaleMarker { node: NodeId, generation: u64 },
    /// The placement was computed from a different epoch.
    #[error("the placement is outdated: it was computed for epoch {0:?}")]
    StalePlacement(Epoch),
    #[error("invalid placement: {0}")]
    BadPlacement(String),
    #[error("invalid settings: {0}")]
    BadSettings(String),
    /// The day is later than tomorrow.
    #[error("{day} is too far in the future: the storage nodes agree that today is {today}")]
    WrongDay { day: String, today: String },
    /// The node still holds slots, or is not draining.
    #[error("node {0} cannot be removed: it still holds slots or is not draining")]
    InUse(NodeId),
    #[error("epoch {0:?} has not ended")]
    #[serde(rename = "NotOver")]
    EpochNotEnded(Epoch),
    #[error("rebalancing is paused")]
    Paused,
    /// There is no transfer with this id, or it was restarted.
    #[error("transfer {0} does not exist, or was restarted")]
    NoTransfer(u64),
    #[error("invalid transfer: {0}")]
    #[serde(rename = "BadMove")]
    BadTransfer(String),
    #[error("{0}")]
    BadErasure(String),
    #[error("{0}")]
    #[serde(rename = "BadKeeping")]
    BadDownsampling(String),
    #[error("{0}")]
    #[serde(rename = "BadBucket")]
    BadTiering(String),
    /// Some member may run a release that does not support the command.
    #[error("not all storage nodes support this yet: upgrade all of them, and start or remove those that are down")]
    #[serde(rename = "NotAllKnow")]
    UnsupportedLevel(FeatureLevel),
    /// Draining the node would leave too few nodes to hold its spans.
    #[error("{}", too_few(*remaining, *copies))]
    TooFewRemain { remaining: usize, copies: u8 },
    /// A rejection from a leader of a later release that this release does not know.
    #[error("rejected for a reason that this release does not know: {0}")]
    #[serde(untagged)]
    Newer(serde_json::Value),
}

fn too_few(remaining: usize, replication_factor: u8) -> String {
    let remedy = match remaining {
        0 => "start another storage node first".to_owned(),
        _ => format!(
            "start more nodes first, or lower the replication factor: vtctl settings replication_factor={remaining}"
        ),
    };
    let problem = match remaining {
        0 => "no storage node would remain".to_owned(),
        1 => "one storage node would remain".to_owned(),
        _ => format!("{remaining} storage nodes would remain"),
    };
    format!("{problem} to accept new spans, and the replication factor is {replication_factor}: {remedy}")
}

pub(crate) fn require_member(state: &ClusterState, node: NodeId) -> Result<&ClusterMember, CommandRejection> {
    state.member(node).ok_or(CommandRejection::NoMember(node))
}

pub(crate) fn member_mut(state: &mut ClusterState, node: NodeId) -> Result<&mut ClusterMember, CommandRejection> {
    state.members.get_mut(&node).ok_or(CommandRejection::NoMember(node))
}
