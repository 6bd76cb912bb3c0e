//! Reasons for rejecting a command, and member lookups that reject unknown nodes.
//!
//! Only [`CommandRejection`] is sent between nodes. It carries the more specific reasons as message strings, so those
//! enums can change without affecting the wire format.

use crate::{ClusterMember, ClusterState, FeatureLevel, NodeId};
use common_model::date::Date;
use common_model::ids::Epoch;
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
    /// A drain relies on a node that has been drained, declared down or removed since the drain was checked.
    #[error("node {0} is no longer active")]
    NoLongerActive(NodeId),
    /// A rejection from a leader of a later release that this release does not know.
    #[error("rejected for a reason that this release does not know: {0}")]
    #[serde(untagged)]
    Newer(serde_json::Value),
}

/// The reason why some node may not have all data of its slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UnsettledReplicas {
    #[error("rebalancing is in progress, or replicas are missing")]
    Rebalancing,
    #[error("node {0} is a stale replica")]
    Stale(NodeId),
    #[error("erasure request {0} is not complete on all nodes")]
    Erasing(u64),
    /// Reported only if there is no other reason.
    #[error("transfers are running")]
    Transferring,
}

/// The reason why a tenant's policy was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TenantRejection {
    #[error("the retention must be at least one day")]
    ZeroRetention,
    #[error("a quota of 0 bytes would allow no data; use max_bytes=none to remove the quota")]
    ZeroQuota,
    #[error("the limit of {0} tenants with their own retention or quota is reached")]
    TooManyTenants(usize),
}

/// The reason why a change to the erasure requests was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ErasureRejection {
    #[error("the limit of {0} active erasure requests is reached: withdraw some that are complete")]
    TooManyRequests(usize),
    #[error("the erasure request does not exist")]
    NotFound,
    #[error("the erasure request can be withdrawn only after all storage nodes have completed it")]
    Incomplete,
}

/// The reason why a change to read-only or downsampled partitions was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DownsamplingRejection {
    #[error(transparent)]
    Unsettled(#[from] UnsettledReplicas),
    #[error("{0}: the partition was not downsampled, or is past its retention")]
    NotDownsampled(Date),
    #[error("{0}: the undo period is over, and the spans that were not kept are deleted")]
    UndoPeriodOver(Date),
    #[error("{0}: the partition is downsampled: it can be downsampled again only after an undo")]
    NotUndone(Date),
    #[error("{0}: downsampling was undone, and the partition has all its spans")]
    Undone(Date),
    #[error("{0}: downsampling can still be undone, or has been undone")]
    CannotFinalize(Date),
    #[error("partitions before {0} may still change")]
    NotFinal(Date),
    #[error("a partition must stay writable for one day after its end")]
    TooRecentToClose,
    #[error("making partitions read-only is paused until {0}")]
    ClosingPaused(Date),
    #[error("partition {0} is not due for downsampling")]
    NotDue(Date),
    #[error("the attempt was aborted")]
    Aborted,
    #[error("the cluster has already started downsampling its own partitions")]
    TooLateToImport,
}

/// The reason why a change to the cold partitions was rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TieringRejection {
    #[error(transparent)]
    Unsettled(#[from] UnsettledReplicas),
    #[error("the attempt was aborted")]
    Aborted,
    #[error("another job has started writing to the bucket")]
    WrongGeneration,
    #[error("partition {0} is not in the bucket")]
    NotInBucket(Date),
    #[error("partition {0} is not due to be moved to the bucket")]
    NotDueForUpload(Date),
    #[error("partition {0} is not due for downsampling")]
    NotDueForDownsampling(Date),
    #[error("partition {0} is not both in the bucket and on local disks")]
    NoLocalCopy(Date),
    #[error("partitions before {0} are still read from local disks")]
    StillReadLocally(Date),
    #[error("partition {0} has not been moved to the bucket yet")]
    NotUploadedYet(Date),
    #[error("there is nothing to adopt from the folder {0}")]
    NothingToAdopt(String),
    #[error("some partitions have not been adopted yet")]
    AdoptionIncomplete,
    #[error("the cluster has already started moving its own partitions to the bucket")]
    TooLateToImport,
    #[error("partitions are not deleted to free disk space while the bucket holds partitions")]
    EvictionWithColdPartitions,
}

impl From<TenantRejection> for CommandRejection {
    fn from(reason: TenantRejection) -> Self {
        Self::BadSettings(reason.to_string())
    }
}

impl From<ErasureRejection> for CommandRejection {
    fn from(reason: ErasureRejection) -> Self {
        Self::BadErasure(reason.to_string())
    }
}

impl From<DownsamplingRejection> for CommandRejection {
    fn from(reason: DownsamplingRejection) -> Self {
        Self::BadDownsampling(reason.to_string())
    }
}

impl From<TieringRejection> for CommandRejection {
    fn from(reason: TieringRejection) -> Self {
        Self::BadTiering(reason.to_string())
    }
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
